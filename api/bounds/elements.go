package bounds

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Elements returns the number of nested messages, strings, byte strings, and list or map items in m.
// The count is a proxy for the memory that m occupies. Elements stops early once the count exceeds
// limit, so a result above limit is only a lower bound.
func Elements(m proto.Message, limit int) int {
	return elements(m.ProtoReflect(), limit)
}

func elements(m protoreflect.Message, limit int) int {
	n := 0
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				n++
				if f.MapValue().Message() != nil {
					n += elements(v.Message(), limit-n)
				}
				return n <= limit
			})
		case f.IsList() && f.Message() != nil:
			for i := 0; i < v.List().Len() && n <= limit; i++ {
				n += 1 + elements(v.List().Get(i).Message(), limit-n)
			}
		case f.IsList():
			n += v.List().Len()
		case f.Message() != nil:
			n += 1 + elements(v.Message(), limit-n)
		case f.Kind() == protoreflect.StringKind, f.Kind() == protoreflect.BytesKind:
			n++
		}
		return n <= limit
	})
	return n
}
