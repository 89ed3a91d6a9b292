package lint

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"testing"
	"unicode/utf8"
)

const (
	// maxColumns is the maximum line length, chosen so that two files fit side by side. A longer
	// line usually does two things.
	maxColumns = 140
	// manyFields is the number of fields at which a struct must document all of them, because a
	// reader can no longer guess their invariants.
	manyFields = 12
)

// TestLongLines checks that lines are at most maxColumns characters long. Tests are exempt, because the row of a table
// is often easier to read on one line.
func TestLongLines(t *testing.T) {
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			for _, line := range longLines(t, path) {
				t.Errorf("%s has more than %d characters: break it, or extract a variable", line, maxColumns)
			}
		}
	}
}

// TestFieldComments checks that every field of a large struct has a comment, which should give its
// meaning, unit, owner and invariants. If that is hard to write, consider splitting the struct. One
// comment may cover several consecutive fields. Tagged fields are exempt, because they belong to a
// format that is documented elsewhere.
func TestFieldComments(t *testing.T) {
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			for _, field := range uncommentedFields(t, path) {
				t.Errorf("%s is a field of a large struct, and has no comment", field)
			}
		}
	}
}

func longLines(t *testing.T, path string) (found []string) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		if utf8.RuneCount(lines.Bytes()) > maxColumns {
			found = append(found, fmt.Sprintf("%s:%d", shortPath(path), n))
		}
	}
	if err := lines.Err(); err != nil {
		t.Errorf("read %s: %v", path, err)
	}
	return found
}

// uncommentedFields returns the fields without a comment in large structs of a file.
func uncommentedFields(t *testing.T, path string) (found []string) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(f, func(n ast.Node) bool {
		s, ok := n.(*ast.StructType)
		if !ok || s.Fields.NumFields() < manyFields {
			return true
		}
		described, prevEndLine := false, 0
		for _, field := range s.Fields.List {
			line := fset.Position(field.Pos()).Line
			if field.Doc != nil || field.Comment != nil {
				described = true
			} else if line > prevEndLine+1 {
				described = false // a blank line ends the group that a comment covers
			}
			prevEndLine = fset.Position(field.End()).Line
			if !described && field.Tag == nil && len(field.Names) > 0 {
				pos := fmt.Sprintf("%s:%d: %s", shortPath(path), line, field.Names[0])
				found = append(found, pos)
			}
		}
		return true
	})
	return found
}

// shortPath returns path relative to the root of the repository.
func shortPath(path string) string {
	if root, err := filepath.Abs(filepath.Join("..", "..")); err == nil {
		if rel, err := filepath.Rel(root, path); err == nil {
			return rel
		}
	}
	return path
}
