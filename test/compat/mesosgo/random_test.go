package mesosgo

import (
	"math/rand/v2"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"mezzo/internal/randproto"
)

// newGenerator returns a generator of random messages for TestWire. It uses only the fields and enum
// values that both mezzo and mesos-go define. It avoids values that mesos-go cannot round-trip: NaN
// and infinities, which its JSON cannot represent, and empty bytes, which it treats as unset.
func newGenerator(seed uint64, s *schema) *randproto.Generator {
	return &randproto.Generator{
		Rand: rand.New(rand.NewPCG(seed, 0)),
		Keep: func(fd protoreflect.FieldDescriptor) (maySet, mustSet bool) {
			// s.fields has an entry for each field that both sides define. Its value is true if
			// mesos-go always encodes the field, which must then be set to survive a round trip
			// unchanged.
			mustSet, maySet = s.fields[fd.FullName()]
			return maySet, mustSet
		},
		Enum: func(e protoreflect.EnumDescriptor) []protoreflect.EnumNumber { return s.values[e.FullName()] },
	}
}

// setDefaults recursively sets the unset fields of m to their declared defaults, as mezzo's JSON
// encoding does. It skips deprecated fields and fields that mesos-go lacks. The result is the
// message to expect after a round trip through JSON.
func (s *schema) setDefaults(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		fd := fields.Get(i)
		if _, known := s.fields[fd.FullName()]; !known {
			continue
		}
		opts, _ := fd.Options().(*descriptorpb.FieldOptions)
		switch {
		case !m.Has(fd) && fd.HasDefault() && !opts.GetDeprecated():
			m.Set(fd, m.Get(fd)) // Get returns the default of an unset field
		case !m.Has(fd) || fd.Message() == nil: // no nested message to descend into
		case fd.IsMap():
			m.Get(fd).Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				if fd.MapValue().Message() != nil {
					s.setDefaults(v.Message())
				}
				return true
			})
		case fd.IsList():
			for j := range m.Get(fd).List().Len() {
				s.setDefaults(m.Get(fd).List().Get(j).Message())
			}
		default:
			s.setDefaults(m.Get(fd).Message())
		}
	}
}
