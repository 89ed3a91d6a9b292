package openapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"go/ast"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/internal/source"
)

var update = flag.Bool("update", false, "write openapi.json and ui/src/api/services.ts")

// TestDescription checks that openapi.json agrees with the Go types and with operations_test.go.
func TestDescription(t *testing.T) {
	var want bytes.Buffer
	encoder := json.NewEncoder(&want)
	encoder.SetIndent("", " ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(newSchemas(t).document()); err != nil {
		t.Fatal(err)
	}
	if !*update && Description != want.String() {
		t.Fatal("openapi.json is stale: run go test ./api/mezzo/openapi -update")
	}
	if *update {
		if err := os.WriteFile("openapi.json", want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAllPathsAreDescribed checks the paths that a master's /help does not list, because a component serves them.
func TestAllPathsAreDescribed(t *testing.T) {
	s := newSchemas(t)
	paths := s.document()["paths"].(object)
	var served []string
	for name := range s.viewParameters() {
		served = append(served, "/views/"+name)
	}
	for _, dir := range []string{"services", "backup", "repository", "webhooks", "sites"} {
		for _, c := range s.read("api/mezzo/" + dir).Constants {
			if strings.HasSuffix(c.Name, "Path") && strings.HasPrefix(c.Value, "/") {
				served = append(served, c.Value)
			}
		}
	}
	if !slices.Contains(served, "/views/tasks") || !slices.Contains(served, "/services/plan") {
		t.Fatalf("the source has changed its form, and this test finds only %v", served)
	}
	for _, path := range served {
		if paths[path] == nil {
			t.Errorf("%s is served: add it to operations_test.go", path)
		}
	}
}

func newSchemas(t *testing.T) *schemas {
	return &schemas{t: t, packages: map[string]*source.Package{}, named: object{}, origins: map[string]string{}}
}

// view returns the operation for a path below /views.
func view(name, summary, answer string) operation {
	id := "view_" + strings.NewReplacer("/", "_", "-", "_").Replace(name) // it names a method in Python
	return operation{id: id, route: "GET /views/" + name, summary: summary, answer: answer}
}

// viewParameters returns the parameters of each view, from the switch in gateway/views that accepts them.
func (s *schemas) viewParameters() map[string]string {
	all, server := map[string]string{}, s.read("gateway/views")
	ofLists := slices.IndexFunc(server.Constants, func(c source.Constant) bool { return c.Name == "listParameters" })
	implied := map[string]string{"list": server.Constants[ofLists].Value, "detail": "id", "needsID": "id"}
	for _, f := range server.Files {
		for _, d := range f.Decls {
			if function, ok := d.(*ast.FuncDecl); !ok || function.Name.Name != "endpointAt" {
				continue
			}
			for n := range ast.Preorder(d) {
				if clause, ok := n.(*ast.CaseClause); ok {
					name, _ := source.String(clause.List[0])
					all[name] = parametersIn(&ast.BlockStmt{List: clause.Body}, implied)
				}
			}
		}
	}
	return all
}

// parametersIn returns the words of the strings in one case of that switch, and those that its identifiers imply.
func parametersIn(body ast.Node, implied map[string]string) string {
	var names []string
	needsID := false
	for n := range ast.Preorder(body) {
		text, _ := source.String(n)
		if ident, ok := n.(*ast.Ident); ok {
			text = implied[ident.Name]
			needsID = needsID || text == "id"
		}
		names = append(names, strings.Fields(text)...)
	}
	names = slices.Compact(slices.Sorted(slices.Values(append(names, "current"))))
	if needsID {
		names[slices.Index(names, "id")] += "!"
	}
	return strings.Join(names, " ")
}

// document returns the whole description.
func (s *schemas) document() object {
	paths, ofViews := object{}, s.viewParameters()
	add := func(tag string, op operation) {
		method, path, _ := strings.Cut(op.route, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path].(object)[strings.ToLower(method)] = s.operation(tag, path, op)
	}
	for tag, list := range operations {
		for _, op := range list {
			op.parameters += ofViews[strings.TrimPrefix(op.route, "GET /views/")]
			if op.flags&relayed != 0 {
				through := op
				through.route = strings.Replace(op.route, " ", " /relay/{agent}", 1)
				through.flags &^= atAgent
				add(tag, through)
				op.id += "_at_agent"
			}
			add(tag, op)
		}
	}
	var security []object
	for _, name := range slices.Sorted(maps.Keys(securitySchemes)) {
		security = append(security, object{name: []string{}})
	}
	return object{
		"openapi": "3.1.0", "info": object{"title": "mezzo", "version": "1", "description": introduction},
		"servers": server("a master", "master:5050"), "security": security, "paths": paths,
		"components": object{"schemas": s.named, "securitySchemes": securitySchemes, "responses": object{
			"Redirect": object{
				"description": "This master does not lead. Repeat the request at the leader.",
				"headers":     object{"Location": object{"schema": object{"type": "string"}}},
			},
			"Refusal":         object{"description": "The request is refused.", "content": s.content("refusal.Refusal")},
			"RegistryRefusal": object{"description": "The request is refused.", "content": s.content("uploads.Errors | text/plain")},
		}},
	}
}

func server(what, example string) []object {
	return []object{{"url": "https://{address}", "description": what, "variables": object{"address": object{"default": example}}}}
}

var pathParameter = regexp.MustCompile(`{(\w+)}`)

func (s *schemas) operation(tag, path string, op operation) object {
	success, refused := "200", object{"$ref": "#/components/responses/Refusal"}
	switch {
	case op.flags&accepted != 0:
		success = "202"
	case op.flags&noContent != 0:
		success = "204"
	case op.flags&webSocket != 0:
		success = "101"
	}
	if op.flags&oci != 0 {
		refused = object{"$ref": "#/components/responses/RegistryRefusal"}
	}
	answer := object{"description": "Success."}
	if op.answer != "" {
		answer["content"] = s.content(op.answer)
	}
	if strings.Contains(op.answer, "lines ") {
		answer["description"] = "Success. A stream has one JSON value on each line, which the schema describes."
	}
	responses := object{success: answer, "default": refused}
	out := object{"operationId": op.id, "tags": []string{tag}, "summary": op.summary, "responses": responses}
	if op.flags&atAgent != 0 {
		out["servers"] = server("an agent", "agent:5051")
	} else {
		responses["307"] = object{"$ref": "#/components/responses/Redirect"}
	}
	if op.flags&public != 0 {
		out["security"] = []object{}
	}
	if op.request != "" {
		out["requestBody"] = object{"required": true, "content": s.content(op.request)}
	}
	var list []object
	for _, match := range pathParameter.FindAllStringSubmatch(path, -1) {
		list = append(list, s.parameter(match[1]+"!", "path"))
	}
	for _, key := range strings.Fields(op.parameters) {
		if key == "Scope" {
			list = append(list, s.fieldsAsParameters("services", key)...)
		} else {
			list = append(list, s.parameter(key, "query"))
		}
	}
	if tag == "services" || tag == "uploads" || path == "/whoami" {
		list = append(list, object{
			"name": "Mezzo-Team", "in": "header", "schema": plain["string"],
			"description": "the team, unless the request names one itself; the default is the caller's default team",
		})
	}
	if list != nil {
		out["parameters"] = list
	}
	return out
}

func (s *schemas) parameter(key, in string) object {
	key, required := strings.CutSuffix(key, "!")
	p, known := parameters[key]
	if !known {
		s.t.Fatalf("add the parameter %s to operations_test.go", key)
	}
	var schema object
	switch values := strings.Split(p.typ, " | "); {
	case len(values) > 1:
		schema = object{"type": "string", "enum": values}
	case p.typ == "time":
		schema = plain["time.Time"]
	default:
		schema = s.parse(p.typ)
	}
	return object{"name": key[strings.Index(key, ".")+1:], "in": in, "required": required, "description": p.text, "schema": schema}
}

// fieldsAsParameters returns an optional parameter for each field of a struct.
func (s *schemas) fieldsAsParameters(pkg, name string) (list []object) {
	t, at := s.find(&ast.SelectorExpr{X: ast.NewIdent(pkg), Sel: ast.NewIdent(name)}, scope{})
	for _, f := range t.Type.(*ast.StructType).Fields.List {
		name, _ := source.JSONName(f)
		list = append(list, object{"name": name, "in": "query", "description": comment(f.Doc, f.Comment), "schema": s.of(f.Type, at)})
	}
	return list
}

// content returns the media types for the forms of a body; see operation.request.
func (s *schemas) content(forms string) object {
	content := object{}
	for form := range strings.SplitSeq(forms, " | ") {
		switch kind, rest, _ := strings.Cut(form, " "); {
		case kind == "lines":
			content["application/x-ndjson"] = object{"schema": s.parse(rest)}
		case kind == "form":
			content["application/x-www-form-urlencoded"] = object{"schema": object{
				"type": "object", "properties": object{rest: plain["string"]}, "required": []string{rest},
			}}
		case form == "text/plain":
			content[form] = object{"schema": plain["string"]}
		case strings.Contains(form, "/"):
			content[form] = object{"schema": object{"type": "string", "format": "binary"}}
		default:
			content["application/json"] = object{"schema": s.parse(form)}
		}
	}
	return content
}
