package bounds

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/errs"
)

// Text is the bound of one kind of string.
type Text struct {
	Name  string // such as "a role", for errors and docs/design/limits.md
	Bytes int    // the maximum length
	Depth int    // the maximum number of parts between slashes; 0 if the text is no path
}

// Check returns an error if s exceeds the bound.
//
// Errors: errs.Invalid.
func (t Text) Check(s string) error {
	if why := t.excess(s); why != "" {
		return fmt.Errorf("%.40q… %s: %w", s, why, errs.Invalid)
	}
	return nil
}

// excess says how s exceeds the bound, or returns "". It does not quote s, which may be a secret.
func (t Text) excess(s string) string {
	if len(s) > t.Bytes {
		return t.tooLong(len(s))
	}
	if t.Depth == 0 {
		return ""
	}
	if depth := 1 + strings.Count(strings.TrimPrefix(s, "/"), "/"); depth > t.Depth {
		return fmt.Sprintf("is too deep: %s may have %d parts, and this has %d", t.Name, t.Depth, depth)
	}
	return ""
}

func (t Text) checkBytes(n int) *excess {
	if n <= t.Bytes {
		return nil
	}
	return &excess{why: t.tooLong(n)}
}

func (t Text) tooLong(n int) string {
	return fmt.Sprintf("is too long: %s may have %d bytes, and this has %d", t.Name, t.Bytes, n)
}

// Field is the bound of one field of a call. A part that does not apply to the field is zero.
type Field struct {
	Text  Text // of the string, or of each string in the list or among the map's values
	Key   Text // of each key of the map
	Count int  // the maximum number of entries in the list or map
	// Apart is set if CheckFields skips the messages in this field. A comment in the table names the code that checks them.
	Apart bool
}

// FieldOf returns the bound of a field. name is the full name of a protobuf field, or PACKAGE.TYPE.FIELD for Go's structs.
// A field that the table lacks has a small default.
func FieldOf(name string) (_ Field, listed bool) {
	if f, ok := table[name]; ok {
		return f, true
	}
	return unlisted, false
}

var unlisted = Field{Text: Name, Key: Word, Count: 100}

// MaxNesting is how deeply the messages of a call may be nested. Only a ContainerID, with its parents, can be that deep.
const MaxNesting = 32

// excess describes a field that exceeds its bound.
type excess struct {
	path []string // from the field outward, such as "[3]", ".labels"
	why  string
}

// excessIf returns nil if why is empty.
func excessIf(why string) *excess {
	if why == "" {
		return nil
	}
	return &excess{why: why}
}

func (e *excess) within(step string) *excess {
	e.path = append(e.path, step)
	return e
}

func (e *excess) at(index int) *excess { return e.within("[" + strconv.Itoa(index) + "]") }

func (e *excess) err() error {
	if e == nil {
		return nil
	}
	slices.Reverse(e.path)
	return fmt.Errorf("%s %s: %w", strings.TrimPrefix(strings.Join(e.path, ""), "."), e.why, errs.Invalid)
}

func (f *Field) checkCount(n int) *excess {
	if n <= f.Count {
		return nil
	}
	return &excess{why: fmt.Sprintf("has too many entries: it may have %d, and has %d", f.Count, n)}
}

// CheckFields returns an error if a string, list or map in m exceeds its bound. Its time is linear in the size of m.
//
// Errors: errs.Invalid, with the path of the field.
func CheckFields(m proto.Message) error {
	v := reflect.ValueOf(m)
	return checkMessage(layouts(v.Type()), v, MaxNesting).err()
}

func checkMessage(l layout, m reflect.Value, nesting int) *excess {
	if nesting == 0 {
		return &excess{why: fmt.Sprintf("is nested in more than %d messages", MaxNesting)}
	}
	if m.IsNil() {
		return nil
	}
	fields := m.Elem()
	for i := range l {
		p := &l[i]
		if v, isSet := p.in(fields); isSet {
			if e := p.check(v, nesting); e != nil {
				return e.within("." + string(p.descriptor.Name()))
			}
		}
	}
	return nil
}

func (p *place) check(v reflect.Value, nesting int) *excess {
	if p.form == single {
		return p.checkValue(v, nesting)
	}
	if e := p.checkCount(v.Len()); e != nil {
		return e
	}
	if p.form == inMap {
		var first firstKey
		for entries := v.MapRange(); entries.Next(); {
			first.note(&p.Field, entries.Key().String(), p.checkValue(entries.Value(), nesting))
		}
		return first.found
	}
	for i := range v.Len() {
		if e := p.checkValue(v.Index(i), nesting); e != nil {
			return e.at(i)
		}
	}
	return nil
}

// firstKey finds the excess with the lowest key in a map, which has no order of its own.
type firstKey struct {
	key   string
	found *excess
}

// note checks a key of field f. inValue is the excess of its value, if any.
func (k *firstKey) note(f *Field, key string, inValue *excess) {
	e := inValue
	if why := f.Key.excess(key); why != "" {
		e = &excess{why: why}
	}
	if e != nil && (k.found == nil || key < k.key) {
		k.key, k.found = key, e.within(fmt.Sprintf("[%.40q]", key))
	}
}

// checkValue checks the value of a field, or one of its entries.
func (p *place) checkValue(v reflect.Value, nesting int) *excess {
	switch {
	case p.kind == protoreflect.StringKind:
		return excessIf(p.Text.excess(reflect.Indirect(v).String()))
	case p.kind == protoreflect.BytesKind:
		return p.Text.checkBytes(v.Len())
	case p.kind == protoreflect.MessageKind && !p.Apart:
		return checkMessage(p.inner(), v, nesting-1)
	}
	return nil
}
