package lint

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
	"unicode/utf8"
)

// maxLongTestLines is the number of test lines that may exceed maxColumns, since a table row is
// often easier to read on one line. It is a ratchet: lower it when possible, and never raise it.
// Non-test code has no exceptions.
const maxLongTestLines = 99

const (
	// maxColumns is the maximum line length, chosen so that two files fit side by side. A longer
	// line usually does two things.
	maxColumns = 140
	// manyFields is the number of fields at which a struct must document all of them, because a
	// reader can no longer guess their invariants.
	manyFields = 12
)

// finding is one violation of a rule.
type finding struct {
	pos     string
	modTime time.Time // when its file was changed
}

// TestLongLines checks that lines are at most maxColumns characters long.
func TestLongLines(t *testing.T) {
	var code, tests []finding
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			code = append(code, longLines(t, path)...)
		}
		for _, path := range p.files(slices.Concat(p.TestGoFiles, p.XTestGoFiles)) {
			tests = append(tests, longLines(t, path)...)
		}
	}
	ratchet(t, "lines of code are too long: break them, or extract a variable", code, 0)
	ratchet(t, "lines of tests are too long: break them", tests, maxLongTestLines)
}

// TestFieldComments checks that every field of a large struct has a comment, which should give its
// meaning, unit, owner and invariants. If that is hard to write, consider splitting the struct. One
// comment may cover several consecutive fields. Tagged fields are exempt, because they belong to a
// format that is documented elsewhere.
func TestFieldComments(t *testing.T) {
	var all []finding
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			all = append(all, uncommentedFields(t, path)...)
		}
	}
	ratchet(t, "fields of large structs have no comment", all, 0)
}

// ratchet fails the test if the findings exceed the limit. It prints the ten findings in the
// most recently modified files, since those are probably the new ones.
func ratchet(t *testing.T, what string, all []finding, limit int) {
	t.Helper()
	if len(all) <= limit {
		return
	}
	slices.SortStableFunc(all, func(a, b finding) int { return b.modTime.Compare(a.modTime) })
	t.Errorf("%d %s; at most %d are allowed. In the files that were changed last:", len(all), what, limit)
	for _, f := range all[:min(len(all), 10)] {
		t.Errorf("  %s", f.pos)
	}
}

func longLines(t *testing.T, path string) (found []finding) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		if utf8.RuneCount(lines.Bytes()) > maxColumns {
			found = append(found, finding{fmt.Sprintf("%s:%d", shortPath(path), n), modTime(t, path)})
		}
	}
	if err := lines.Err(); err != nil {
		t.Errorf("read %s: %v", path, err)
	}
	return found
}

// uncommentedFields returns the fields without a comment in large structs of a file.
func uncommentedFields(t *testing.T, path string) (found []finding) {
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
				found = append(found, finding{pos, modTime(t, path)})
			}
		}
		return true
	})
	return found
}

func modTime(t *testing.T, path string) time.Time {
	t.Helper()
	st, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return st.ModTime()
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
