package compose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/interpolation"
	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"go.yaml.in/yaml/v4"
	"golang.org/x/text/language"
	"golang.org/x/text/message"
)

var composeSchema = sync.OnceValue(func() *jsonschema.Schema {
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(schema.Schema))
	c := jsonschema.NewCompiler()
	if err := cmp.Or(err, c.AddResource("compose.json", document)); err != nil {
		panic("compose: read the embedded schema: " + err.Error())
	}
	return c.MustCompile("compose.json")
})

// refuseMismatches refuses each value of a file that has the wrong type or range. compose-go reports only one. Unknown
// keys are left to reportKeys, and a file that can't be parsed to compose-go.
func (t *translator) refuseMismatches(content []byte, variables interpolation.Options) {
	var model map[string]any
	if yaml.Unmarshal(content, &model) != nil {
		return
	}
	model, err := interpolation.Interpolate(model, variables)
	if err != nil {
		return
	}
	data, _ := json.Marshal(model) // after an error, the next line fails too
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(data))
	if err != nil {
		return
	}
	if e, ok := composeSchema().Validate(document).(*jsonschema.ValidationError); ok { //nolint:errorlint // it is never wrapped
		t.refuseMismatch(e)
	}
}

// refuseMismatch adds notes for the innermost causes of e.
func (t *translator) refuseMismatch(e *jsonschema.ValidationError) {
	causes, wanted := e.Causes, []string(nil)
	switch k := e.ErrorKind.(type) {
	case *kind.AdditionalProperties, *kind.FalseSchema:
		return
	case *kind.Type:
		wanted = k.Want
	case *kind.OneOf: // Only the alternatives that have the value's type say what is wrong with it.
		causes = slices.DeleteFunc(slices.Clone(causes), func(c *jsonschema.ValidationError) bool {
			for len(c.Causes) == 1 {
				c = c.Causes[0]
			}
			other, isType := c.ErrorKind.(*kind.Type)
			if isType && len(c.InstanceLocation) == len(e.InstanceLocation) {
				wanted = append(wanted, other.Want...)
				return true
			}
			return false
		})
	}
	for _, c := range causes {
		t.refuseMismatch(c)
	}
	if len(causes) > 0 {
		return
	}
	r, path := t.reporter, slices.Clone(e.InstanceLocation)
	if len(path) > 2 && (path[0] == "services" || path[0] == "jobs") {
		r.service = path[1]
		path = path[2:]
	}
	path = slices.DeleteFunc(path, func(part string) bool {
		_, err := strconv.Atoi(part)
		return err == nil // a position in a list
	})
	text := e.ErrorKind.LocalizedString(message.NewPrinter(language.English))
	if len(wanted) > 0 {
		text = "must be " + strings.NewReplacer("array", "a list", "object", "a mapping", "null", "empty", "string", "a string",
			"integer", "a whole number", "number", "a number", "boolean", "true or false").Replace(strings.Join(wanted, " or "))
	}
	r.refuse(cmp.Or(strings.Join(path, "."), "file"), "%s", text)
}
