// Package randproto fills protobuf messages with random values, for tests.
package randproto

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Generator fills messages. Only Rand is required.
type Generator struct {
	*rand.Rand
	// Keep reports whether a field may be set, and whether it must be. If Keep is nil, any field may
	// be set.
	Keep func(protoreflect.FieldDescriptor) (may, always bool)
	// Enum returns the values to pick from for an enum. If Enum is nil, all declared values are
	// used.
	Enum func(protoreflect.EnumDescriptor) []protoreflect.EnumNumber
	// Words lists strings that are meaningful to the code under test. About half of the generated
	// strings are picked from it.
	Words []string
	// Letters is the alphabet for the other strings. If nil, it defaults to characters that often
	// cause trouble, such as quotes and control characters.
	Letters []rune
	// Wild allows infinite numbers, NaN and empty bytes.
	Wild bool
}

// depthScale controls how quickly optional fields and list elements become rarer in nested messages.
// A larger value gives deeper messages.
const depthScale = 6

// Fill sets fields of m, which must be empty. All required fields are set.
func (g *Generator) Fill(m protoreflect.Message) { g.fill(m, 0) }

func (g *Generator) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		fd := fields.Get(i)
		may, always := true, false
		if g.Keep != nil {
			may, always = g.Keep(fd)
		}
		switch {
		case !may:
		case fd.IsMap():
			for range g.IntN(3) {
				entries := m.Mutable(fd).Map()
				entries.Set(g.scalar(fd.MapKey()).MapKey(), g.value(fd.MapValue(), entries.NewValue, depth))
			}
		case fd.IsList():
			for range g.size(depth) {
				list := m.Mutable(fd).List()
				list.Append(g.value(fd, list.NewElement, depth))
			}
		case fd.Cardinality() == protoreflect.Required || always || g.size(depth) > 0:
			m.Set(fd, g.value(fd, func() protoreflect.Value { return m.NewField(fd) }, depth))
		}
	}
}

// FillCall fills an API call: a message with a "type" enum and fields named after the enum's values.
// Three times out of four, it picks a type, makes sure that the matching field is set, and returns
// the type's name. Otherwise it leaves the call fully random and returns "".
func (g *Generator) FillCall(m protoreflect.Message) (chosen protoreflect.Name) {
	g.Fill(m)
	if g.IntN(4) == 0 {
		return ""
	}
	fields := m.Descriptor().Fields()
	kind := fields.ByName("type")
	values := kind.Enum().Values()
	value := values.Get(1 + g.IntN(values.Len()-1)) // the first means UNKNOWN
	m.Set(kind, protoreflect.ValueOfEnum(value.Number()))
	if f := fields.ByName(protoreflect.Name(strings.ToLower(string(value.Name())))); f != nil && f.Message() != nil && !m.Has(f) {
		part := m.NewField(f)
		if f.IsList() {
			g.Fill(part.List().AppendMutable().Message())
		} else {
			g.Fill(part.Message())
		}
		m.Set(f, part)
	}
	return value.Name()
}

// size returns a random element count from 0 to 2 that tends to be smaller at greater depth.
func (g *Generator) size(depth int) int {
	// The subtracted term is 0 at depths 0 to 2, at most 1 at depths 3 to 5, and so on.
	return max(0, g.IntN(3)-g.IntN(depth+1)*2/depthScale)
}

func (g *Generator) value(fd protoreflect.FieldDescriptor, newValue func() protoreflect.Value, depth int) protoreflect.Value {
	if fd.Message() == nil {
		return g.scalar(fd)
	}
	v := newValue()
	g.fill(v.Message(), min(depth+1, depthScale*2))
	return v
}

func (g *Generator) scalar(fd protoreflect.FieldDescriptor) protoreflect.Value {
	switch fd.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(g.IntN(2) == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(g.enum(fd.Enum()))
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(g.text())
	case protoreflect.BytesKind:
		b := make([]byte, g.IntN(20))
		if len(b) == 0 && !g.Wild {
			b = make([]byte, 1)
		}
		for i := range b {
			b[i] = byte(g.Uint32())
		}
		return protoreflect.ValueOfBytes(b)
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(g.float())
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(g.integer(math.MaxInt32)))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOfUint32(uint32(g.integer(math.MaxUint32)))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(int64(g.integer(math.MaxInt64)))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(g.integer(math.MaxUint64))
	default:
		panic(fmt.Sprintf("field %s has a kind that the generator lacks: %v", fd.FullName(), fd.Kind()))
	}
}

func (g *Generator) enum(e protoreflect.EnumDescriptor) protoreflect.EnumNumber {
	if g.Enum != nil {
		values := g.Enum(e)
		return values[g.IntN(len(values))]
	}
	return e.Values().Get(g.IntN(e.Values().Len())).Number()
}

var defaultLetters = []rune("aZ09-_./:* \"\\\n\r\t\b\x01\x7f<>&'äß€𝄞\u2028")

func (g *Generator) text() string {
	if len(g.Words) > 0 && g.IntN(2) == 0 {
		return g.Words[g.IntN(len(g.Words))]
	}
	alphabet := g.Letters
	if alphabet == nil {
		alphabet = defaultLetters
	}
	s := make([]rune, g.IntN(12))
	for i := range s {
		s[i] = alphabet[g.IntN(len(alphabet))]
	}
	return string(s)
}

// integer returns a small or large number, or an extreme. Converted to a signed type it
// may be negative.
func (g *Generator) integer(largest uint64) uint64 {
	switch g.IntN(4) {
	case 0:
		return uint64(g.IntN(100))
	case 1:
		return largest
	case 2:
		return largest + 1 // wraps to the type's minimum
	default:
		return g.Uint64()
	}
}

func (g *Generator) float() float64 {
	switch g.IntN(4) {
	case 0:
		return float64(g.IntN(100000)) / 1000
	case 1:
		return float64(g.IntN(1000))
	case 2:
		return math.MaxFloat64
	default:
		for {
			f := math.Float64frombits(g.Uint64())
			if g.Wild || !math.IsNaN(f) && !math.IsInf(f, 0) {
				return f
			}
		}
	}
}
