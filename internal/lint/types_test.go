package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// typeSize counts the fields and methods that a type declares. An embedded type is one field.
type typeSize struct{ fields, methods int }

func (s typeSize) exceeds(limit typeSize) bool {
	return s.fields > limit.fields || s.methods > limit.methods
}

// maxTypeSize is about as much as a reader can keep in mind, since any method may change any field.
var maxTypeSize = typeSize{fields: 24, methods: 50}

// largeTypes lists the types that may exceed maxTypeSize. Each ceiling is a little above the type's
// size, so that a small change fits but a new concern has to become a separate type.
var largeTypes = map[string]struct {
	ceiling typeSize
	reason  string
}{
	"agent/core.Core":     {typeSize{fields: 20, methods: 100}, "one step may change tasks, executors and their containers together"},
	"allocator.Allocator": {typeSize{fields: 27, methods: 82}, "each offer depends on agents, frameworks, roles and quota at once"},
	"containerizer.Spec":  {typeSize{fields: 35, methods: 10}, "it is plain data, with all that a launch can ask for"},
	"master/core.Core":    {typeSize{fields: 28, methods: 150}, "one step may change frameworks, agents, offers and tasks together"},
	"replog/paxos.Core":   {typeSize{fields: 26, methods: 75}, "a replica plays all roles of Paxos over the same log"},
}

// TestTypeSizes checks that no type has so many fields or methods that it probably has several
// responsibilities. Generated code and tests are exempt.
func TestTypeSizes(t *testing.T) {
	sizes := make(map[string]typeSize)
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			addTypeSizes(sizes, p.relPath(), f)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		size, limit, note := sizes[name], maxTypeSize, ""
		if large, ok := largeTypes[name]; ok {
			limit = large.ceiling
			note = " (already an exception, because " + large.reason + ")"
		}
		if size.exceeds(limit) {
			t.Errorf("%s has %d fields and %d methods; at most %d and %d are allowed%s: "+
				"move one of its jobs into a separate type, or give the reason in largeTypes",
				name, size.fields, size.methods, limit.fields, limit.methods, note)
		}
	}
	for name := range largeTypes {
		if !sizes[name].exceeds(maxTypeSize) {
			t.Errorf("%s no longer needs an exception: remove it from largeTypes", name)
		}
	}
}

// TestTypeSizesAreCounted checks that addTypeSizes counts all forms of fields and receivers, and
// skips configuration and tagged fields.
func TestTypeSizesAreCounted(t *testing.T) {
	const source = `package p
		type queue[T any] struct { a, b T; embedded }
		func (q *queue[T]) push() {}
		func (queue[_]) size() {}
		func free() {}
		type nodeConfig struct { a, b int }
		func (nodeConfig) validate() {}
		type format struct { A int "json"; cache int }`
	f, err := parser.ParseFile(token.NewFileSet(), "p.go", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]typeSize)
	addTypeSizes(got, "p", f)
	want := map[string]typeSize{
		"p.queue":      {fields: 3, methods: 2},
		"p.nodeConfig": {fields: 0, methods: 1},
		"p.format":     {fields: 1, methods: 0},
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// addTypeSizes adds the fields and methods that a file declares to sizes, whose keys are "dir.Type".
func addTypeSizes(sizes map[string]typeSize, dir string, f *ast.File) {
	add := func(name string, fields, methods int) {
		key := dir + "." + name
		sizes[key] = typeSize{sizes[key].fields + fields, sizes[key].methods + methods}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeSpec:
			add(n.Name.Name, stateFields(n), 0)
		case *ast.FuncDecl:
			if n.Recv != nil {
				// Reduce a receiver such as *queue[T] to queue.
				name, _, _ := strings.Cut(types.ExprString(n.Recv.List[0].Type), "[")
				add(strings.TrimPrefix(name, "*"), 0, 1)
			}
			return false // types inside functions may share a name
		}
		return true
	})
}

// stateFields counts the fields of a struct that hold state. It skips plain data: all fields of a
// type named …Config or …Options, and tagged fields, which belong to a serialization format.
func stateFields(spec *ast.TypeSpec) (n int) {
	s, ok := spec.Type.(*ast.StructType)
	if !ok || strings.HasSuffix(spec.Name.Name, "Config") || strings.HasSuffix(spec.Name.Name, "Options") {
		return 0
	}
	for _, field := range s.Fields.List {
		if field.Tag == nil {
			n += max(1, len(field.Names)) // an embedded field has no name
		}
	}
	return n
}
