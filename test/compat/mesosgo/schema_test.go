package mesosgo

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// schema is the result of comparing mezzo's protobuf definitions ("ours") with those of mesos-go
// ("theirs"). TestWire round-trips the common part and checks diff against testdata/differences.txt.
//
// The comparison deletes entries from theirMessages and theirEnums as it matches them, so the
// remaining entries exist only in mesos-go.
type schema struct {
	messages      []protoreflect.MessageType                          // common top-level messages, sorted by name
	fields        map[protoreflect.FullName]bool                      // common fields; true if mesos-go always encodes the field
	values        map[protoreflect.FullName][]protoreflect.EnumNumber // common values of each enum
	theirMessages map[string]*descriptorpb.DescriptorProto            // by shortName
	theirEnums    map[string]map[string]protoreflect.EnumNumber       // by shortName, then by value name
	diff          []string                                            // one line per difference, sorted
}

// shortName strips the package prefix in which the two sides differ: mezzo's
// "mesos.v1.scheduler.Call" and mesos-go's "mesos.scheduler.Call" both become "scheduler.Call".
func shortName(name string) string {
	name = strings.TrimPrefix(name, ".")
	return strings.TrimPrefix(strings.TrimPrefix(name, "mesos."), "v1.")
}

// compare compares mesos-go's descriptors with the mesos.v1 files in the global protobuf registry.
func compare(theirs []*descriptorpb.FileDescriptorProto) *schema {
	s := &schema{
		fields:        map[protoreflect.FullName]bool{},
		values:        map[protoreflect.FullName][]protoreflect.EnumNumber{},
		theirMessages: map[string]*descriptorpb.DescriptorProto{},
		theirEnums:    map[string]map[string]protoreflect.EnumNumber{},
	}
	for _, f := range theirs {
		s.collect(f.GetPackage(), f.GetMessageType(), f.GetEnumType())
	}
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		if strings.HasPrefix(string(f.Package()), "mesos.v1") {
			s.compareEnums(f.Enums())
			s.compareMessages(f.Messages())
		}
		return true
	})
	for name := range s.theirMessages {
		s.diff = append(s.diff, "mesos-go alone: message "+name)
	}
	for name := range s.theirEnums {
		s.diff = append(s.diff, "mesos-go alone: enum "+name)
	}
	slices.Sort(s.diff)
	slices.SortFunc(s.messages, func(a, b protoreflect.MessageType) int {
		return strings.Compare(string(a.Descriptor().FullName()), string(b.Descriptor().FullName()))
	})
	return s
}

// collect adds mesos-go's messages and enums, including nested ones, to theirMessages and
// theirEnums.
func (s *schema) collect(parent string, messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) {
	for _, m := range messages {
		name := parent + "." + m.GetName()
		s.theirMessages[shortName(name)] = m
		s.collect(name, m.GetNestedType(), m.GetEnumType())
	}
	for _, e := range enums {
		values := map[string]protoreflect.EnumNumber{}
		for _, v := range e.GetValue() {
			values[v.GetName()] = protoreflect.EnumNumber(v.GetNumber())
		}
		s.theirEnums[shortName(parent+"."+e.GetName())] = values
	}
}

// compareMessages compares our messages, and the types nested in them, with mesos-go's. It adds the
// common top-level messages to s.messages.
func (s *schema) compareMessages(ours protoreflect.MessageDescriptors) {
	for i := range ours.Len() {
		m := ours.Get(i)
		name := shortName(string(m.FullName()))
		theirs, ok := s.theirMessages[name]
		delete(s.theirMessages, name)
		switch {
		case m.IsMapEntry(): // covered by the comparison of the map field
			continue
		case !ok: // one line also stands for the message's fields and nested types
			s.diff = append(s.diff, "mezzo alone: message "+name)
			continue
		}
		s.compareFields(m, theirs)
		if _, nested := m.Parent().(protoreflect.MessageDescriptor); !nested {
			mt, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
			if err != nil {
				panic(err) // a file and its Go types are registered together
			}
			s.messages = append(s.messages, mt)
		}
		s.compareEnums(m.Enums())
		s.compareMessages(m.Messages())
	}
}

// compareFields matches the fields of one message by name, and adds the common ones to s.fields.
func (s *schema) compareFields(ours protoreflect.MessageDescriptor, theirs *descriptorpb.DescriptorProto) {
	theirUnmatched := map[string]*descriptorpb.FieldDescriptorProto{}
	for _, f := range theirs.GetField() {
		theirUnmatched[f.GetName()] = f
	}
	for i := range ours.Fields().Len() {
		fd := ours.Fields().Get(i)
		f, ok := theirUnmatched[string(fd.Name())]
		delete(theirUnmatched, string(fd.Name()))
		if !ok {
			s.diff = append(s.diff, "mezzo alone: field "+shortName(string(fd.FullName())))
			continue
		}
		if a, b := describe(protodesc.ToFieldDescriptorProto(fd)), describe(f); a != b {
			s.diff = append(s.diff, fmt.Sprintf("differs: field %s: %s, mesos-go %s", shortName(string(fd.FullName())), a, b))
		}
		// mesos-go always encodes a field that is required, or that its Go type cannot leave unset.
		s.fields[fd.FullName()] = !nullable(f) || f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REQUIRED
	}
	for _, f := range theirUnmatched {
		s.diff = append(s.diff, "mesos-go alone: field "+shortName(string(ours.FullName()))+"."+f.GetName())
	}
}

// describe formats the properties of a field that affect its encoding, such as "optional bool = 1
// default false".
func describe(f *descriptorpb.FieldDescriptorProto) string {
	typ := shortName(f.GetTypeName())
	if typ == "" {
		typ = strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_"))
	}
	d := fmt.Sprintf("%s %s = %d", strings.ToLower(strings.TrimPrefix(f.GetLabel().String(), "LABEL_")), typ, f.GetNumber())
	if f.DefaultValue != nil {
		d += " default " + f.GetDefaultValue()
	}
	return d
}

// nullable reports whether mesos-go's Go type can leave the field unset. It reads the option
// gogoproto.nullable, extension 65001 of FieldOptions. That extension is not registered in this
// program, so it has to be parsed from the unknown fields.
func nullable(f *descriptorpb.FieldDescriptorProto) bool {
	raw := f.GetOptions().ProtoReflect().GetUnknown()
	for len(raw) > 0 {
		num, typ, n := protowire.ConsumeTag(raw)
		if n < 0 {
			break
		}
		raw = raw[n:]
		if num == 65001 && typ == protowire.VarintType {
			v, _ := protowire.ConsumeVarint(raw)
			return protowire.DecodeBool(v)
		}
		n = protowire.ConsumeFieldValue(num, typ, raw)
		if n < 0 {
			break
		}
		raw = raw[n:]
	}
	return true
}

// compareEnums matches enum values by name, and adds those with equal numbers to s.values.
func (s *schema) compareEnums(ours protoreflect.EnumDescriptors) {
	for i := range ours.Len() {
		e := ours.Get(i)
		name := shortName(string(e.FullName()))
		theirs, ok := s.theirEnums[name]
		delete(s.theirEnums, name)
		if !ok {
			s.diff = append(s.diff, "mezzo alone: enum "+name)
			continue
		}
		for j := range e.Values().Len() {
			v := e.Values().Get(j)
			n, ok := theirs[string(v.Name())]
			delete(theirs, string(v.Name()))
			switch {
			case !ok:
				s.diff = append(s.diff, fmt.Sprintf("mezzo alone: value %s.%s", name, v.Name()))
			case n != v.Number():
				s.diff = append(s.diff, fmt.Sprintf("differs: value %s.%s: %d, mesos-go %d", name, v.Name(), v.Number(), n))
			default:
				s.values[e.FullName()] = append(s.values[e.FullName()], n)
			}
		}
		for v := range theirs {
			s.diff = append(s.diff, fmt.Sprintf("mesos-go alone: value %s.%s", name, v))
		}
	}
}
