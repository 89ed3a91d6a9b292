package openapi

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const typeScriptPath = "../../../ui/src/api/services.ts"

// webTypes lists the types of package services that the web UI sends or receives. The types that they contain are generated too.
var webTypes = []string{
	"ArrayEnds", "Commands", "KillPlan", "Queues",
	"Catalogue", "Command", "DrainPlan", "Event", "Failure", "JobHistory", "NextSteps", "Plan", "Queue", "Release", "Run", "Status",
	"Version",
}

// webNames has the web UI's names for some schemas, whose own names would be ambiguous there. Others only lose the prefix "Services".
var webNames = map[string]string{
	"ServicesEvent": "ServiceEvent", "ServicesTask": "Replica", "SitesSite": "Site", "SpecService": "Spec", "SpecUpdate": "UpdatePolicy",
}

// TestTypeScript checks that the web UI has the current types of the API for services.
func TestTypeScript(t *testing.T) {
	s := newSchemas(t)
	for _, name := range webTypes {
		s.parse("services." + name)
	}
	want := "// Code generated from api/mezzo/services by `go test ./api/mezzo/openapi -update`. DO NOT EDIT.\n" +
		"// The Go types explain the fields.\n"
	for _, name := range slices.Sorted(maps.Keys(s.named)) {
		schema, format := s.named[name].(object), "\n/** %s */\nexport type %s = %s;\n"
		if schema["properties"] != nil {
			format = "\n/** %s */\nexport interface %s %s\n"
		}
		want += fmt.Sprintf(format, s.origins[name], webName(name), typeScriptOf(schema))
	}
	if *update {
		if err := os.WriteFile(typeScriptPath, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(typeScriptPath); err != nil || string(got) != want {
		t.Errorf("%s is stale (%v): run go test ./api/mezzo/openapi -update, and then make ui", typeScriptPath, err)
	}
}

func webName(schema string) string {
	return cmp.Or(webNames[schema], strings.TrimPrefix(schema, "Services"))
}

// typeScriptOf translates a result of schemas.of.
func typeScriptOf(schema object) string {
	if ref, ok := schema["$ref"].(string); ok {
		return webName(strings.TrimPrefix(ref, schemaPrefix))
	}
	var union []string
	values, _ := schema["enum"].([]string)
	for _, value := range values {
		union = append(union, strconv.Quote(value))
	}
	choices, _ := schema["anyOf"].([]object)
	for _, choice := range choices {
		union = append(union, typeScriptOf(choice))
	}
	if union != nil {
		return strings.Join(union, " | ")
	}
	switch kind, _ := schema["type"].(string); kind {
	case "array":
		item := typeScriptOf(schema["items"].(object))
		if strings.Contains(item, " | ") {
			item = "(" + item + ")"
		}
		return item + "[]"
	case "object":
		return typeScriptOfObject(schema)
	case "integer":
		return "number"
	default:
		return cmp.Or(kind, "unknown")
	}
}

// typeScriptOfObject translates the schema of a map or a struct.
func typeScriptOfObject(schema object) string {
	if value, isMap := schema["additionalProperties"].(object); isMap {
		return "Record<string, " + typeScriptOf(value) + ">"
	}
	text, properties := "{\n", schema["properties"].(object)
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		field := typeScriptOf(properties[name].(object))
		if !slices.Contains(schema["required"].([]string), name) && !strings.HasSuffix(field, " | null") { // Go writes the null.
			name += "?"
		}
		text += fmt.Sprintf("  %s: %s;\n", name, field)
	}
	return text + "}"
}
