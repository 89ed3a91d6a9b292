package required

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/errs"
)

// Check returns nil if m and all nested messages have their required fields.
//
// Errors: errs.Invalid with the path of the first one missing, in field order:
// "accept.offer_ids[2].value is missing".
func Check(m proto.Message) error {
	if proto.CheckInitialized(m) == nil {
		return nil
	}
	return fmt.Errorf("%s is missing: %w", findMissing(m.ProtoReflect()), errs.Invalid)
}

// findMissing returns the path of the first missing field, "" if there is none.
func findMissing(m protoreflect.Message) string {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		fd := fields.Get(i)
		name := string(fd.Name())
		if !m.Has(fd) {
			if fd.Cardinality() == protoreflect.Required {
				return name
			}
			continue
		}
		if rest := findMissingInField(fd, m.Get(fd)); rest != "" {
			return name + rest
		}
	}
	return ""
}

// findMissingInField searches the messages in v, the value of field fd. It returns the path of the
// first missing field relative to fd, such as "[2].value", or "" if there is none.
func findMissingInField(fd protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch {
	case fd.IsMap():
		if fd.MapValue().Message() == nil {
			return ""
		}
		var found []string
		v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
			if rest := findMissing(v.Message()); rest != "" {
				found = append(found, fmt.Sprintf("[%.64q].%s", k.String(), rest))
			}
			return true
		})
		if len(found) > 0 {
			return slices.MinFunc(found, strings.Compare) // map order is random; keep the error deterministic
		}
	case fd.Message() == nil: // scalars have no fields
	case fd.IsList():
		for i := range v.List().Len() {
			if rest := findMissing(v.List().Get(i).Message()); rest != "" {
				return fmt.Sprintf("[%d].%s", i, rest)
			}
		}
	default:
		if rest := findMissing(v.Message()); rest != "" {
			return "." + rest
		}
	}
	return ""
}
