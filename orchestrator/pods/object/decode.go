package object

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"mezzo/api/limits/bounds"
	"mezzo/internal/sorted"
	"mezzo/internal/spell"
)

// MaxBytes limits the JSON of an object or a patch.
const MaxBytes = 512 << 10

// checkSize refuses JSON that would take too much memory or time to decode.
func checkSize(text []byte) error {
	limit := bounds.JSON{Depth: 16, List: 2000, Elements: 10_000}
	if len(text) > MaxBytes || limit.Exceeded(text) {
		return Refuse(413, "an object can have %d KiB, %d elements, %d in one list, and %d levels; move data into the image",
			MaxBytes>>10, limit.Elements, limit.List, limit.Depth)
	}
	return nil
}

// Decode reads an object of a kind that a client has sent. It drops the status. It refuses each field that the types of this
// package lack, unless the field is null or empty.
//
// Errors: *Status.
func Decode(kind Kind, text []byte) (*Object, error) {
	if err := checkSize(text); err != nil {
		return nil, err
	}
	var tree map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := cmp.Or(json.Unmarshal(text, new(struct{})), decoder.Decode(&tree)); err != nil {
		return nil, Refuse(400, "the body is not a JSON object: %.200s", err.Error())
	}
	delete(tree, "status")
	// The object comes from the tree, and not from the text. Otherwise it would keep the earlier values of a repeated key, which
	// the walker does not see, and for which no team pays.
	o := &Object{}
	if err := json.Unmarshal(Encode(tree), o); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = describeMismatch(wrong)
		}
		return nil, Refuse(400, "the body is not a %s: %.300s", kind, err.Error())
	}
	if cmp.Or(o.Kind, kind) != kind || cmp.Or(o.APIVersion, "v1") != "v1" {
		return nil, Refuse(400, "the body is a %.70s of %.70s, but the path is that of a %s of v1", o.Kind, o.APIVersion, kind)
	}
	o.Kind, o.APIVersion = kind, "v1"
	w := walker{kind: kind}
	w.walk("", tree, reflect.TypeFor[Object]())
	return o, w.Err(o.Key())
}

// describeMismatch returns the error for a value of the wrong type, without the names of Go's types.
func describeMismatch(e *json.UnmarshalTypeError) error {
	want := map[reflect.Kind]string{
		reflect.String: "text in quotes", reflect.Bool: "true or false", reflect.Slice: "a list",
		reflect.Map: "an object", reflect.Struct: "an object",
	}[e.Type.Kind()]
	return fmt.Errorf("%s: want %s; found: %s", e.Field, cmp.Or(want, "a whole number"), e.Value)
}

// walker finds the fields of decoded JSON that a type lacks. Package json would name only the first, and without its path.
type walker struct {
	kind Kind
	Problems
}

func (w *walker) walk(path string, value any, t reflect.Type) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch value := value.(type) {
	case []any:
		for i := 0; i < len(value) && t.Kind() == reflect.Slice; i++ {
			w.walk(fmt.Sprintf("%s[%d]", path, i), value[i], t.Elem())
		}
	case map[string]any:
		if t.Kind() != reflect.Struct {
			return
		}
		fields := w.fields(t)
		for _, name := range sorted.Keys(value) {
			at := strings.TrimPrefix(fmt.Sprintf("%s.%.70s", path, name), ".")
			if field, known := fields[name]; known {
				only, isFixed := field.Tag.Lookup("default")
				w.Require(!isFixed || isEmpty(value[name]) || fmt.Sprint(value[name]) == only, at, "mezzo supports only %q; remove the field", only)
				w.walk(at, value[name], field.Type)
			} else {
				isSource := t == reflect.TypeFor[Volume]() && value[name] != nil // an empty one still says what kind the volume is
				if (!isEmpty(value[name]) || isSource) && len(w.Problems) < maxProblems {
					w.Require(false, at, "mezzo does not support this field; %s", adviceFor(name, fields))
				}
			}
		}
	}
}

// adviceFor returns what to do about a field that is not among the known ones.
func adviceFor(name string, known map[string]reflect.StructField) string {
	const longest = 40 // of the known names; the comparison takes time
	if guess := spell.OneTypo(name[:min(len(name), longest)], sorted.Keys(known)); guess != "" {
		return "did you mean " + guess + "?"
	}
	return "remove it"
}

// fields returns the fields of a struct, by their names in JSON.
func (w *walker) fields(t reflect.Type) map[string]reflect.StructField {
	all := map[string]reflect.StructField{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case cmp.Or(Kind(f.Tag.Get("only")), w.kind) != w.kind:
		case f.Anonymous:
			maps.Copy(all, w.fields(f.Type))
		default:
			all[name] = f
		}
	}
	return all
}

func isEmpty(value any) bool {
	switch value := value.(type) {
	case []any:
		return len(value) == 0
	case map[string]any:
		return len(value) == 0
	}
	return value == nil || value == ""
}
