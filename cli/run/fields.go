package run

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/internal/spell"
)

// This file checks the file of `mezzo run --group` for unknown fields. The API's JSON decoder
// ignores them, as Mesos does, and programs rely on that. In a hand-written file, however, it would
// hide mistakes: a task with "image" in the wrong place would run without an image.

// fieldHints maps field names that users know from other tools to their equivalent in a TaskInfo.
var fieldHints = map[string]string{
	"image":       imageField,
	"cpus":        `"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.5}}]`,
	"mem":         `"resources": [{"name": "mem", "type": "SCALAR", "scalar": {"value": 64}}] (MiB)`,
	"disk":        `"resources": [{"name": "disk", "type": "SCALAR", "scalar": {"value": 100}}] (MiB)`,
	"env":         `"command": {"environment": {"variables": [{"name": "KEY", "value": "VALUE"}]}}`,
	"environment": `"command": {"environment": {"variables": [{"name": "KEY", "value": "VALUE"}]}}`,
	"args":        `"command": {"shell": false, "value": "ls", "arguments": ["ls", "-l"]}`,
}

// checkFields recursively compares value, a JSON object or an array of objects, with the message
// descriptor, and returns an error for the first unknown field. path is the location of value in the
// file, such as "tasks[0].command".
func checkFields(path string, value json.RawMessage, message protoreflect.MessageDescriptor) error {
	var elements []json.RawMessage
	if json.Unmarshal(value, &elements) == nil {
		for i, v := range elements {
			if err := checkFields(fmt.Sprintf("%s[%d]", path, i), v, message); err != nil {
				return err
			}
		}
		return nil
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil {
		return nil // the value has the wrong type, which the decoder reports
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		f := message.Fields().ByName(protoreflect.Name(name))
		switch {
		case f == nil:
			return unknownField(path, name, message)
		case f.IsMap() || f.Message() == nil: // map keys are arbitrary, and scalars have no fields
		default:
			if err := checkFields(strings.TrimPrefix(path+"."+name, "."), fields[name], f.Message()); err != nil {
				return err
			}
		}
	}
	return nil
}

// unknownField returns the error for an unknown field, with the most specific help available: an
// entry of fieldHints, a similarly spelled field, or the list of all fields.
func unknownField(path, name string, message protoreflect.MessageDescriptor) error {
	where := path
	if path == "" {
		where = "the file"
	}
	if hint := fieldHints[name]; hint != "" && message.Name() == "TaskInfo" {
		return fmt.Errorf("%s has no field %q; write %s", where, name, hint)
	}
	var known []string
	for i := range message.Fields().Len() {
		known = append(known, string(message.Fields().Get(i).Name()))
	}
	if guess := spell.Closest(name, known); guess != "" {
		return fmt.Errorf("%s has no field %q; did you mean %q?", where, name, guess)
	}
	return fmt.Errorf("%s has no field %q; valid fields are %s", where, name, strings.Join(known, ", "))
}
