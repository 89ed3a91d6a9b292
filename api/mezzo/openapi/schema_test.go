package openapi

import (
	"go/ast"
	"go/parser"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/internal/source"
)

// object is a JSON object.
type object = map[string]any

// schemas translates Go types to JSON Schema. It reads their source, so it compiles none of them.
type schemas struct {
	t        *testing.T
	packages map[string]*source.Package // by directory
	named    object                     // the result, by name
	origins  map[string]string          // the Go type that has taken each name
}

// scope is the place of a type expression.
type scope struct {
	dir      string    // of its package, from the root of the module
	file     *ast.File // nil for an expression in operations_test.go
	argument object    // what T stands for in a generic type
}

// folders has the packages that operations_test.go names, unless they are directly below api.
var folders = map[string]string{
	"doctor": "doctor", "export": "orchestrator/export", "masterlog": "cli/masterlog", "openid": "access/openid",
	"ledger": "api/limits/ledger", "routes": "api/wire/routes",
}

// plain has the types whose JSON does not follow from a declaration in this module.
var plain = map[string]object{
	"string": {"type": "string"}, "bool": {"type": "boolean"}, "float64": {"type": "number"}, "any": {}, "json.RawMessage": {},
	"int": {"type": "integer"}, "int32": {"type": "integer"}, "int64": {"type": "integer", "format": "int64"},
	"uint16": {"type": "integer", "minimum": 0, "maximum": 65535}, "uint32": {"type": "integer", "minimum": 0},
	"uint64": {"type": "integer", "minimum": 0},
	"[]byte": {"type": "string", "contentEncoding": "base64"},

	"time.Time":     {"type": "string", "format": "date-time"},
	"time.Duration": {"type": "integer", "format": "int64", "description": "nanoseconds"},
	"netip.Addr":    {"type": "string", "description": "an IP address"},
	"netip.Prefix":  {"type": "string", "description": "a range of IP addresses, such as 10.1.0.0/16"},
	"digest.Digest": {"type": "string", "description": "sha256: and 64 hex digits"},

	// These have methods that write their JSON.
	"spec.Duration":      {"type": "string"},
	"services.IndexSet":  {"type": "string"},
	"services.IndexList": {"anyOf": []object{{"type": "array", "items": object{"type": "integer"}}, {"type": "string"}}},
	"views.Values":       {"type": "array", "items": object{"type": []string{"number", "null"}}},
}

func (s *schemas) read(dir string) *source.Package {
	if s.packages[dir] == nil {
		p, err := source.Read("../../../" + dir)
		if err != nil {
			s.t.Fatal(err)
		}
		s.packages[dir] = p
	}
	return s.packages[dir]
}

// parse returns the schema of a type such as "views.List[views.Task]".
func (s *schemas) parse(text string) object {
	e, err := parser.ParseExpr(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.of(e, scope{})
}

// of returns the schema of a type expression. The caller may change the result.
func (s *schemas) of(e ast.Expr, at scope) object {
	if known, ok := plain[types.ExprString(e)]; ok && at.isForeign(e) {
		return maps.Clone(known)
	}
	switch x := e.(type) {
	case *ast.StarExpr:
		return s.of(x.X, at)
	case *ast.ArrayType:
		return object{"type": "array", "items": s.of(x.Elt, at)}
	case *ast.MapType:
		return object{"type": "object", "additionalProperties": s.of(x.Value, at)}
	case *ast.StructType:
		return s.ofStruct(x, at)
	case *ast.IndexExpr:
		return s.refer(x.X, at, s.of(x.Index, at))
	}
	if at.argument != nil && types.ExprString(e) == "T" {
		return maps.Clone(at.argument)
	}
	return s.refer(e, at, nil)
}

// isForeign reports whether e is no named type of this module.
func (at scope) isForeign(e ast.Expr) bool {
	selector, ok := e.(*ast.SelectorExpr)
	return !ok || at.folderOf(types.ExprString(selector.X)) == ""
}

// folderOf returns the directory of an imported package, or "" if it belongs to another module.
func (at scope) folderOf(name string) string {
	if at.file == nil && folders[name] == "" {
		return "api/mezzo/" + name
	} else if at.file == nil {
		return folders[name]
	}
	for _, spec := range at.file.Imports {
		imported, _ := source.String(spec.Path)
		dir, inModule := strings.CutPrefix(imported, "mezzo/")
		if inModule && (spec.Name == nil && path.Base(dir) == name || spec.Name != nil && spec.Name.Name == name) {
			return dir
		}
	}
	return ""
}

// find returns the declaration of a named type, and its place.
func (s *schemas) find(e ast.Expr, at scope) (source.Type, scope) {
	dir, name := at.dir, types.ExprString(e)
	if qualifier, rest, ok := strings.Cut(name, "."); ok {
		dir, name = at.folderOf(qualifier), rest
	}
	for _, t := range s.read(dir).Types {
		if t.Name.Name == name {
			return t, scope{dir: dir, file: t.File}
		}
	}
	s.t.Fatalf("%s uses the unknown type %s: add it to plain", at.dir, types.ExprString(e))
	return source.Type{}, scope{}
}

const schemaPrefix = "#/components/schemas/"

// refer returns a reference to a named type, such as ViewsTask or ViewsTaskList, and adds its schema to the result.
func (s *schemas) refer(e ast.Expr, at scope, argument object) object {
	t, at := s.find(e, at)
	at.argument = argument
	pkg := path.Base(at.dir)
	goName, name := pkg+"."+t.Name.Name, title(pkg)+title(t.Name.Name)
	switch {
	case argument != nil:
		name = strings.TrimPrefix(argument["$ref"].(string), schemaPrefix) + t.Name.Name
	case pkg == "mezzo" || strings.EqualFold(pkg, t.Name.Name):
		name = title(t.Name.Name)
	}
	if origin, taken := s.origins[name]; taken && origin != goName {
		s.t.Fatalf("%s and %s would both be called %s", origin, goName, name)
	} else if !taken {
		s.origins[name] = goName
		s.named[name] = s.ofDeclaration(t, at, goName)
	}
	return object{"$ref": schemaPrefix + name}
}

// ofDeclaration returns the schema of a named type. A string type with constants becomes an enum.
func (s *schemas) ofDeclaration(t source.Type, at scope, goName string) object {
	schema, text := maps.Clone(plain[goName]), comment(t.Doc)
	if schema == nil {
		s.refuseOwnEncoding(t, at)
		schema = s.of(t.Type, at)
	}
	var values []string
	for _, c := range s.read(at.dir).ValuesOf(t.Name.Name) {
		values = append(values, c.Value)
		if c.Comment != "" {
			text += "\n- `" + c.Value + "`: " + c.Comment
		}
	}
	if values != nil {
		schema["enum"] = values
	}
	return described(schema, text)
}

// refuseOwnEncoding fails the test if a type has a method that writes its JSON, about which its fields say nothing.
func (s *schemas) refuseOwnEncoding(t source.Type, at scope) {
	for _, f := range s.read(at.dir).Files {
		for _, d := range f.Decls {
			m, ok := d.(*ast.FuncDecl)
			if ok && m.Recv != nil && (m.Name.Name == "MarshalJSON" || m.Name.Name == "MarshalText") &&
				strings.TrimPrefix(types.ExprString(m.Recv.List[0].Type), "*") == t.Name.Name {
				s.t.Fatalf("%s.%s has %s: add it to plain", at.dir, t.Name, m.Name)
			}
		}
	}
}

// ofStruct returns the schema of a struct. The fields of embedded structs become its own, unless it has their names.
func (s *schemas) ofStruct(x *ast.StructType, at scope) object {
	properties, required := object{}, []string{}
	for _, f := range x.Fields.List {
		name, optional := source.JSONName(f)
		switch {
		case name == "" && f.Names == nil:
			t, there := s.find(f.Type, at)
			embedded := s.of(t.Type, there)
			for name, schema := range embedded["properties"].(object) {
				if properties[name] == nil {
					properties[name] = schema
				}
			}
			required = append(required, embedded["required"].([]string)...)
		case name == "" && f.Names[0].IsExported():
			s.t.Fatalf("%s: the field %s has no JSON name", at.dir, f.Names[0])
		case name != "" && name != "-":
			schema, text := s.of(f.Type, at), comment(f.Doc, f.Comment)
			if values := s.listedValues(comment(f.Comment), at); values != nil && schema["type"] == "string" {
				schema["enum"] = values
			}
			if !optional && mayBeNull(f.Type, at) {
				schema = object{"anyOf": []object{schema, {"type": "null"}}}
			} else if !optional {
				required = append(required, name)
			}
			properties[name] = described(schema, text)
		}
	}
	slices.Sort(required)
	return object{"type": "object", "properties": properties, "required": slices.Compact(required)}
}

// mayBeNull reports whether Go writes null for a field of this type. Package views promises that its lists are never null.
func mayBeNull(e ast.Expr, at scope) bool {
	switch e.(type) {
	case *ast.StarExpr:
		return true
	case *ast.ArrayType, *ast.MapType:
		return at.dir != "api/mezzo/views"
	}
	return false
}

var listSeparator = regexp.MustCompile(`, | or `)

// listedValues returns the values in a comment that is only a list of them, as in `"tcp" or "udp"` or `Add, Set or Remove`.
func (s *schemas) listedValues(text string, at scope) (values []string) {
	constants := s.read(at.dir).Constants
	for _, word := range listSeparator.Split(text, -1) {
		i := slices.IndexFunc(constants, func(c source.Constant) bool { return c.Name == word })
		switch {
		case i >= 0:
			values = append(values, constants[i].Value)
		case strings.Count(word, `"`) == 2 && word[0] == '"' && strings.HasSuffix(word, `"`):
			values = append(values, strings.Trim(word, `"`))
		default:
			return nil
		}
	}
	if len(values) < 2 {
		return nil
	}
	return values
}

// comment returns the text of comments on one line.
func comment(groups ...*ast.CommentGroup) string {
	var words []string
	for _, g := range groups {
		words = append(words, strings.Fields(g.Text())...)
	}
	return strings.Join(words, " ")
}

// described puts text before the description that a schema has.
func described(schema object, text string) object {
	if earlier, _ := schema["description"].(string); earlier != "" && text != "" {
		text += " (" + earlier + ")"
	}
	if text != "" {
		schema["description"] = text
	}
	return schema
}

func title(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
