package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestEveryActionIsUsed checks that every access.Action is referenced by code that authorizes
// requests. An ACL rule for an unreferenced action would silently have no effect.
func TestEveryActionIsUsed(t *testing.T) {
	// These files define actions and evaluate rules, so their references don't count as uses.
	policyFiles := []string{"action.go", "level.go", "policy.go", "rule.go"}
	actions, used := map[string]bool{}, map[string]bool{}
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			inAccess := p.relPath() == "access"
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.ValueSpec: // a declaration: X Action = "x"
					if kind, ok := n.Type.(*ast.Ident); inAccess && ok && kind.Name == "Action" && filepath.Base(path) == "action.go" {
						actions[n.Names[0].Name] = true
					}
				case *ast.Ident: // a use inside package access: X
					if inAccess && !slices.Contains(policyFiles, filepath.Base(path)) {
						used[n.Name] = true
					}
				case *ast.SelectorExpr: // a use in another package: access.X
					// Commands don't authorize requests, so their references don't count.
					if from, ok := n.X.(*ast.Ident); ok && from.Name == "access" && !strings.HasPrefix(p.relPath(), "cmd/") {
						used[n.Sel.Name] = true
					}
				}
				return true
			})
		}
	}
	// Guard against passing because the declarations were not recognized. The number is only a lower
	// bound, and need not be raised for a new action.
	if len(actions) < 54 {
		t.Fatalf("found only %d actions in access/action.go: has its layout changed?", len(actions))
	}
	for name := range actions {
		if !used[name] {
			t.Errorf("access.%s is never checked, so an ACL rule for it has no effect", name)
		}
	}
}
