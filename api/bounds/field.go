package bounds

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/errs"
)

// Text is the bound of one kind of string.
type Text struct {
	Name  string // such as "a role", for errors and docs/reference/limits.md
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
func CheckFields(m proto.Message) error { return checkMessage(m.ProtoReflect(), MaxNesting).err() }

func checkMessage(m protoreflect.Message, nesting int) (found *excess) {
	if nesting == 0 {
		return &excess{why: fmt.Sprintf("is nested in more than %d messages", MaxNesting)}
	}
	// Range has no fixed order. The same message must always get the same error, so the lowest field number wins.
	var first protoreflect.FieldDescriptor
	m.Range(func(d protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if first != nil && first.Number() < d.Number() {
			return true
		}
		if e := checkField(d, v, nesting); e != nil {
			first, found = d, e.within("."+string(d.Name()))
		}
		return true
	})
	return found
}

func checkField(d protoreflect.FieldDescriptor, v protoreflect.Value, nesting int) *excess {
	if kind := d.Kind(); !d.IsList() && kind != protoreflect.MessageKind && kind != protoreflect.StringKind && kind != protoreflect.BytesKind {
		return nil
	}
	f, _ := FieldOf(string(d.FullName()))
	switch {
	case d.IsMap():
		return f.checkMap(d, v.Map(), nesting)
	case d.IsList():
		list := v.List()
		if e := f.checkCount(list.Len()); e != nil {
			return e
		}
		for i := range list.Len() {
			if e := f.checkValue(d, list.Get(i), nesting); e != nil {
				return e.at(i)
			}
		}
		return nil
	}
	return f.checkValue(d, v, nesting)
}

func (f *Field) checkMap(d protoreflect.FieldDescriptor, m protoreflect.Map, nesting int) *excess {
	if e := f.checkCount(m.Len()); e != nil {
		return e
	}
	var first firstKey
	m.Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
		first.note(f, key.String(), f.checkValue(d.MapValue(), v, nesting))
		return true
	})
	return first.found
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

func (f *Field) checkValue(d protoreflect.FieldDescriptor, v protoreflect.Value, nesting int) *excess {
	switch kind := d.Kind(); {
	case kind == protoreflect.StringKind:
		return excessIf(f.Text.excess(v.String()))
	case kind == protoreflect.BytesKind:
		return f.Text.checkBytes(len(v.Bytes()))
	case kind == protoreflect.MessageKind && !f.Apart:
		return checkMessage(v.Message(), nesting-1)
	}
	return nil
}
