package lint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// TestMacOS checks that cmd/mezzo-macos still compiles for a Mac. A real build takes minutes, so the test only checks types,
// and skips the bodies of functions outside this module.
func TestMacOS(t *testing.T) {
	testenv.Costly(t)
	cmd := exec.Command("go", "list", "-deps", "-json=Dir,ImportPath,GoFiles,ImportMap", "./cmd/mezzo-macos")
	cmd.Dir, cmd.Stderr = "../..", t.Output()
	cmd.Env = append(os.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); { // a package follows its imports
		var p struct {
			Dir, ImportPath string
			GoFiles         []string
			ImportMap       map[string]string
		}
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if checked[p.ImportPath] != nil {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		config := types.Config{
			IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module+"/"),
			Importer: importerFunc(func(path string) (*types.Package, error) {
				return checked[cmp.Or(p.ImportMap[path], path)], nil
			}),
		}
		checked[p.ImportPath], err = config.Check(p.ImportPath, fset, files, nil)
		if err != nil {
			t.Fatalf("the commands need %s, which does not compile for macOS: %v\n"+
				"Stop importing the package, or give this code one file NAME_linux.go and one NAME_darwin.go.", p.ImportPath, err)
		}
	}
	if checked[module+"/cli"] == nil {
		t.Error("the package cli was not checked")
	}
}
