package compose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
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
	t.refuseAt(e.InstanceLocation, mismatchText(e, wanted))
}

// durationKeys are the keys whose value is a duration. The schema only says that it is a string.
var durationKeys = []string{"interval", "timeout", "start_period", "start_interval", "stop_grace_period", "delay", "monitor", "window"}

// mismatchText says what the value must be. wanted lists the types that it may have, if its type is wrong.
func mismatchText(e *jsonschema.ValidationError, wanted []string) string {
	switch k := e.ErrorKind.(type) {
	case *kind.Maximum:
		return "must be at most " + k.Want.RatString()
	case *kind.Minimum:
		return "must be at least " + k.Want.RatString()
	}
	path := e.InstanceLocation
	switch {
	case len(wanted) == 0:
		return e.ErrorKind.LocalizedString(message.NewPrinter(language.English))
	case len(path) > 2 && slices.Equal(wanted, []string{"string"}) && slices.Contains(durationKeys, path[len(path)-1]):
		return "must be " + wantDuration
	}
	return "must be " + strings.NewReplacer("array", "a list", "object", "a mapping", "null", "empty", "string", "a string",
		"integer", wantWhole, "number", wantNumber, "boolean", wantBoolean).Replace(strings.Join(wanted, " or "))
}
