package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/internal/spell"
)

// Readers of the API's JSON skip unknown fields, as in Mesos: programs rely on it. In a
// file that a person wrote that is dangerous: a task with "image" at the wrong place
// would run without an image.

// elsewhere maps field names of other tools to the way the API writes them.
var elsewhere = map[string]string{
	"image":       imageField,
	"cpus":        `"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.5}}]`,
	"mem":         `"resources": [{"name": "mem", "type": "SCALAR", "scalar": {"value": 64}}] (MiB)`,
	"disk":        `"resources": [{"name": "disk", "type": "SCALAR", "scalar": {"value": 100}}] (MiB)`,
	"env":         `"command": {"environment": {"variables": [{"name": "KEY", "value": "VALUE"}]}}`,
	"environment": `"command": {"environment": {"variables": [{"name": "KEY", "value": "VALUE"}]}}`,
	"args":        `"command": {"shell": false, "value": "ls", "arguments": ["ls", "-l"]}`,
}

// checkFields returns an error for the first field of value, the JSON of a message,
// that the message does not have. path is where value stands in the file.
func checkFields(path string, value json.RawMessage, message protoreflect.MessageDescriptor) error {
	var many []json.RawMessage
	if json.Unmarshal(value, &many) == nil {
		for i, v := range many {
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
		case f.IsMap() || f.Message() == nil:
		default:
			if err := checkFields(strings.TrimPrefix(path+"."+name, "."), fields[name], f.Message()); err != nil {
				return err
			}
		}
	}
	return nil
}

func unknownField(path, name string, message protoreflect.MessageDescriptor) error {
	where := path
	if path == "" {
		where = "the file"
	}
	if right := elsewhere[name]; right != "" && message.Name() == "TaskInfo" {
		return fmt.Errorf("%s has no field %q; write %s", where, name, right)
	}
	var known []string
	for i := range message.Fields().Len() {
		known = append(known, string(message.Fields().Get(i).Name()))
	}
	if guess := spell.Closest(name, known); guess != "" {
		return fmt.Errorf("%s has no field %q; did you mean %q?", where, name, guess)
	}
	return fmt.Errorf("%s has no field %q; it has %s", where, name, strings.Join(known, ", "))
}
