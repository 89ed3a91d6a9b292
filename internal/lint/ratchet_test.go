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

// maxLongTestLines is how many lines of tests may be longer than maxColumns: rows of tables are often easier to
// read in one piece. The number may only get smaller. Other code has no exceptions.
const maxLongTestLines = 660

const (
	// maxColumns is the longest line that fits a screen beside another one. A longer line
	// usually does two things.
	maxColumns = 140
	// manyFields is the size from which on a struct needs a comment for each field, because
	// a reader can't guess what holds between so many.
	manyFields = 12
)

// finding is one exception.
type finding struct {
	pos     string
	changed time.Time // when its file was changed
}

// TestLongLines: lines have at most 140 characters.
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
	ratchet(t, "lines of code are too long: break them, or name a part of them", code, 0)
	ratchet(t, "lines of tests are too long: break them", tests, maxLongTestLines)
}

// TestFieldComments: in a large struct each field has a comment: its meaning, unit, owner,
// and what holds between it and other fields. One comment may be for several fields in a
// row. If that is hard to write, the struct may be two. Fields with a tag belong to a
// format that is described elsewhere.
func TestFieldComments(t *testing.T) {
	var all []finding
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			all = append(all, unexplained(t, path)...)
		}
	}
	ratchet(t, "fields of large structs have no comment", all, 0)
}

// ratchet fails if there are more findings than most. It prints those in the files that
// were changed last, which are probably new.
func ratchet(t *testing.T, what string, all []finding, most int) {
	t.Helper()
	if len(all) <= most {
		return
	}
	slices.SortStableFunc(all, func(a, b finding) int { return b.changed.Compare(a.changed) })
	t.Errorf("%d %s; at most %d are allowed. In the files that were changed last:", len(all), what, most)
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
			found = append(found, finding{fmt.Sprintf("%s:%d", shortPath(path), n), changed(t, path)})
		}
	}
	if err := lines.Err(); err != nil {
		t.Errorf("read %s: %v", path, err)
	}
	return found
}

// unexplained returns the fields without a comment in large structs of a file.
func unexplained(t *testing.T, path string) (found []finding) {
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
		described, last := false, 0
		for _, field := range s.Fields.List {
			line := fset.Position(field.Pos()).Line
			if field.Doc != nil || field.Comment != nil {
				described = true
			} else if line > last+1 {
				described = false // an empty line ends what a comment is for
			}
			last = fset.Position(field.End()).Line
			if !described && field.Tag == nil && len(field.Names) > 0 {
				pos := fmt.Sprintf("%s:%d: %s", shortPath(path), line, field.Names[0])
				found = append(found, finding{pos, changed(t, path)})
			}
		}
		return true
	})
	return found
}

func changed(t *testing.T, path string) time.Time {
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
