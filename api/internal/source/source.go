// Package source reads the declarations of a Go package, with their comments. The tests that generate the OpenAPI
// description and the web page's TypeScript share it. The program does not import it.
package source

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
)

// Package has the declarations of one directory, without its tests, in the order of the files.
type Package struct {
	Files     []*ast.File
	Types     []Type
	Constants []Constant
}

// Type is a declared type.
type Type struct {
	*ast.TypeSpec
	Doc  *ast.CommentGroup // may be nil
	File *ast.File         // has the imports that it refers to
}

// Constant is a constant whose value is a string literal.
type Constant struct {
	Name, Value string
	Type        string // the name of its type; empty if it has none
	Comment     string // on its line
}

// Read parses the package in dir.
func Read(dir string) (*Package, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	p := &Package{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
		for _, d := range f.Decls {
			if g, ok := d.(*ast.GenDecl); ok {
				p.add(f, g)
			}
		}
	}
	return p, err
}

func (p *Package) add(f *ast.File, g *ast.GenDecl) {
	for _, spec := range g.Specs {
		switch s := spec.(type) {
		case *ast.TypeSpec:
			p.Types = append(p.Types, Type{s, g.Doc, f})
		case *ast.ValueSpec:
			if g.Tok != token.CONST || len(s.Values) != 1 {
				continue
			}
			c := Constant{Name: s.Names[0].Name, Comment: strings.TrimSpace(s.Comment.Text())}
			if name, ok := s.Type.(*ast.Ident); ok {
				c.Type = name.Name
			}
			var isString bool
			if c.Value, isString = String(s.Values[0]); isString {
				p.Constants = append(p.Constants, c)
			}
		}
	}
}

// String returns the value of a string literal.
func String(n ast.Node) (value string, ok bool) {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	value, err := strconv.Unquote(literal.Value)
	return value, err == nil
}

// ValuesOf returns the constants of a type.
func (p *Package) ValuesOf(typeName string) (values []Constant) {
	for _, c := range p.Constants {
		if c.Type == typeName {
			values = append(values, c)
		}
	}
	return values
}

// JSONName returns the name that a field's tag gives it, or "". optional means that JSON lacks the field if it is empty.
func JSONName(f *ast.Field) (name string, optional bool) {
	if f.Tag == nil {
		return "", false
	}
	tag, _ := String(f.Tag)
	name, _, optional = strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return name, optional
}
