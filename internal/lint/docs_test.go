package lint

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestPackageComments checks that every package with handwritten code has a package comment.
func TestPackageComments(t *testing.T) {
	for _, p := range packages(t) {
		files := p.files(p.GoFiles) // omits generated files
		if len(files) == 0 {
			continue
		}
		documented := false
		for _, f := range files {
			parsed, err := parser.ParseFile(token.NewFileSet(), f, nil, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Error(err)
				continue
			}
			documented = documented || parsed.Doc != nil && strings.HasPrefix(parsed.Doc.Text(), docPrefix(p))
		}
		if !documented {
			t.Errorf("package %s has no comment that starts with %q", p.ImportPath, docPrefix(p))
		}
	}
}

// docPrefix returns the words with which p's package comment must start.
func docPrefix(p pkg) string {
	if p.Name == "main" {
		return "Command "
	}
	return "Package " + p.Name
}

// dirPattern matches a folder in docs/architecture.md, such as `master/core/`.
var dirPattern = regexp.MustCompile("`([a-z0-9/]+)/`")

// TestFoldersDocumented checks that docs/architecture.md describes every top folder, and that every directory it
// names exists.
func TestFoldersDocumented(t *testing.T) {
	doc, err := os.ReadFile(filepath.Join("..", "..", "docs", "architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range slices.Concat(layers...) {
		if !strings.Contains(string(doc), "| `"+dir+"/` |") {
			t.Errorf("docs/architecture.md has no line for `%s/`", dir)
		}
	}
	for _, m := range dirPattern.FindAllStringSubmatch(string(doc), -1) {
		if _, err := os.Stat(filepath.Join("..", "..", m[1])); err != nil {
			t.Errorf("docs/architecture.md names a folder that does not exist: %v", err)
		}
	}
}

// TestDependenciesDocumented checks that docs/dependencies.md lists every direct dependency, and
// that go.mod has no replace directive.
func TestDependenciesDocumented(t *testing.T) {
	mod, err := os.ReadFile(filepath.Join("..", "..", "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	doc, err := os.ReadFile(filepath.Join("..", "..", "docs", "dependencies.md"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mod)) {
		f := strings.Fields(line)
		if len(f) > 0 && f[0] == "replace" {
			t.Errorf("go.mod: %s: builds must not depend on a local copy", strings.TrimSpace(line))
		}
		// Only lines such as "example.com/module v1.2.3" without "// indirect" are direct
		// dependencies.
		if len(f) < 2 || !strings.Contains(f[0], ".") || slices.Contains(f, "indirect") {
			continue
		}
		if !strings.Contains(string(doc), "`"+f[0]+"`") {
			t.Errorf("docs/dependencies.md has no line for `%s`", f[0])
		}
	}
}

// TestFilesInContributing checks that the files mentioned in CONTRIBUTING.md exist.
func TestFilesInContributing(t *testing.T) {
	text, err := os.ReadFile("../../CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	// The pattern matches a file path in backquotes, such as `api/gen.sh`.
	for _, m := range regexp.MustCompile("`([a-z0-9_/-]+/[a-z0-9_.-]+\\.(?:go|proto|txt|md|sh))`").FindAllStringSubmatch(string(text), -1) {
		if _, err := os.Stat(filepath.Join("..", "..", m[1])); err != nil {
			t.Errorf("CONTRIBUTING.md names a file that does not exist: %v", err)
		}
	}
}
