package bounds

import (
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// EscapeBytes returns by how many bytes the strings of m can grow when they are written as JSON. A control character takes six
// bytes there. size is that of m's encoding. A message of up to 1 KiB is not searched, and counts as 0.
func EscapeBytes(m proto.Message, size int) int {
	if size <= KiB {
		return 0
	}
	return escapesIn(m.ProtoReflect())
}

func escapesIn(m protoreflect.Message) (n int) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
			v.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
				n += escapesOf(f.MapKey(), key.Value()) + escapesOf(f.MapValue(), v)
				return true
			})
		case f.IsList():
			for i := range v.List().Len() {
				n += escapesOf(f, v.List().Get(i))
			}
		default:
			n += escapesOf(f, v)
		}
		return true
	})
	return n
}

// escapesOf is EscapeBytes for one value of a field. It assumes encoding/json, which escapes the most.
func escapesOf(f protoreflect.FieldDescriptor, v protoreflect.Value) (n int) {
	if f.Message() != nil {
		return escapesIn(v.Message())
	}
	if f.Kind() != protoreflect.StringKind {
		return 0
	}
	for _, c := range v.String() {
		switch {
		case c == '"', c == '\\', c == '\n', c == '\r', c == '\t':
			n++
		case c < ' ', c == '<', c == '>', c == '&', c == utf8.RuneError, c == '\u2028', c == '\u2029':
			n += len(`\u0000`) - 1
		}
	}
	return n
}
