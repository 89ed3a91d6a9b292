package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// sets are the sets of packages that the Makefile can name. Each package with tests is in one of unit, system and vm.
var sets = map[string]func(*goPackage) bool{
	"unit":       func(p *goPackage) bool { return p.isUnit() },
	"system":     func(p *goPackage) bool { return !p.isUnit() && !p.isBelow("test/e2e") },
	"vm":         func(p *goPackage) bool { return p.isBelow("test/e2e") },
	"native":     func(p *goPackage) bool { return !p.isBelow("test/e2e") },
	"long":       func(p *goPackage) bool { return !p.isBelow("test/e2e") && len(p.marked("Long")) > 0 },
	"daemons":    (*goPackage).needsDaemons,
	"concurrent": (*goPackage).isConcurrent,
}

// goPackage is a package with tests, as `go list` describes it.
type goPackage struct {
	ImportPath, Dir                    string
	GoFiles, TestGoFiles, XTestGoFiles []string
}

// selectPackages returns the packages of a set.
func selectPackages(set string) ([]*goPackage, error) {
	includes := sets[set]
	if includes == nil {
		return nil, fmt.Errorf("unknown set %q: use one of %v", set, slices.Sorted(maps.Keys(sets)))
	}
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,TestGoFiles,XTestGoFiles", "./...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var selected []*goPackage
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		p := new(goPackage)
		if err := d.Decode(p); err != nil {
			return nil, err
		}
		if len(p.testFiles()) > 0 && includes(p) {
			selected = append(selected, p)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("the set %s is empty", set)
	}
	return selected, nil
}

// path returns the package's path from the root of the repository, such as ./master/core.
func (p *goPackage) path() string { return "." + strings.TrimPrefix(p.ImportPath, "mezzo") }

func (p *goPackage) testFiles() []string { return slices.Concat(p.TestGoFiles, p.XTestGoFiles) }

func (p *goPackage) isBelow(dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(p.path()+"/", "./"+dir+"/") })
}

// isUnit reports whether the package tests the product's code in its own process.
func (p *goPackage) isUnit() bool {
	return !p.isBelow("test") || p.isBelow("test/sim", "test/robustness/checker")
}

// isQuick reports whether `make test` builds the package's tests: those with a scenario, and those of the cores, the log and
// their simulation. Building the tests of all other packages would double its time.
func (p *goPackage) isQuick() bool {
	isCore := slices.Contains(strings.Split(p.path(), "/"), "core")
	return isCore || p.isBelow("allocator", "replog", "test/sim", "test/robustness/checker") || len(p.marked("Story")) > 0
}

// needsDaemons reports whether a test of the package needs root, a daemon or a VM.
func (p *goPackage) needsDaemons() bool {
	return p.isBelow("test/integration", "test/chaos", "test/compat", "test/harness", "test/e2e") ||
		slices.ContainsFunc(p.declarations(p.testFiles()), func(d ast.Decl) bool {
			return uses(d, "testenv.NotShort", "testenv.Need*", "native.*", "netns.Run*", "daemontest.*")
		})
}

// isConcurrent reports whether the race detector tests the package: whether it starts goroutines or has locks. The concurrent
// code that cli and cmd rely on is in other packages.
func (p *goPackage) isConcurrent() bool {
	if p.isBelow("test", "cli", "cmd") {
		return false
	}
	return slices.ContainsFunc(p.declarations(p.GoFiles), func(d ast.Decl) bool {
		return startsGoroutine(d) || uses(d, "sync.Mutex", "sync.RWMutex")
	})
}

// marked returns the names of the tests that call a function of package testenv, such as Long.
func (p *goPackage) marked(mark string) (names []string) {
	for _, d := range p.declarations(p.testFiles()) {
		if f, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") && uses(f, "testenv."+mark) {
			names = append(names, f.Name.Name)
		}
	}
	return names
}

func (p *goPackage) declarations(files []string) (all []ast.Decl) {
	for _, name := range files {
		// The compiler reports syntax errors.
		if f, _ := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); f != nil {
			all = append(all, f.Decls...)
		}
	}
	return all
}

// uses reports whether the code has a qualified name that matches one of the glob patterns.
func uses(code ast.Node, patterns ...string) bool {
	for n := range ast.Preorder(code) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg, ok := selector.X.(*ast.Ident)
		if !ok {
			continue
		}
		for _, pattern := range patterns {
			if matches, _ := filepath.Match(pattern, pkg.Name+"."+selector.Sel.Name); matches {
				return true
			}
		}
	}
	return false
}

func startsGoroutine(code ast.Node) bool {
	for n := range ast.Preorder(code) {
		switch n := n.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if n.Sel.Name == "Go" { // of a WaitGroup or an errgroup
				return true
			}
		}
	}
	return false
}
