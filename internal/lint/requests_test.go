package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// ownRequests lists the packages that may build HTTP requests themselves.
var ownRequests = []string{
	"internal/httpcall",
	"test/...", "images/imagetest/...", // only tests use them
	"agent/...",             // it probes tasks, and fetches their URIs
	"images",                // it speaks to masters as containerd's resolver does
	"internal/tasktool",     // it carries TCP connections over the input and output of a process
	"network/visit",         // it asks the replicas of sites
	"network/proxy",         // it asks the proxies of other machines
	"orchestrator/httpapi",  // it passes a request on to the leader, and the answer back, unchanged
	"orchestrator/webhooks", // it calls receivers outside the cluster, and must keep their addresses out of errors
}

// TestOneRequestFunction checks that commands make their requests through package client, and that package client and all
// others build them in one place.
func TestOneRequestFunction(t *testing.T) {
	banned := map[string]string{"http.NewRequest": "package client", "http.NewRequestWithContext": "package client"}
	for _, p := range packages(t) {
		if allows([]string{"cli/...", "cmd/..."}, p.relPath()) && slices.Contains(p.Imports, module+"/internal/httpcall") {
			t.Errorf("%s imports internal/httpcall: use package client", p.relPath())
		}
		if allows(ownRequests, p.relPath()) {
			continue
		}
		for _, f := range p.files(p.GoFiles) {
			findBannedUses(t, f, banned, func(pos token.Position, name, instead string) { t.Errorf("%s: %s: use %s", pos, name, instead) })
		}
	}
}

// ownClients lists the packages of a master that may build an HTTP client or transport, and whom they call with it.
var ownClients = map[string]string{
	"gateway/relay":             "the leader; for agents, it passes its transport to package agentcall",
	"master/upgrade":            "other masters",
	"orchestrator/cluster":      "other masters",
	"orchestrator/certificates": "the host names of sites",
	"orchestrator/webhooks":     "receivers outside the cluster",
	"uploads":                   "other masters",
}

// TestOneClientForAgents checks that no further part of a master gets a client of its own, which would not check an agent's machine ID.
func TestOneClientForAgents(t *testing.T) {
	banned := map[string]string{"liveness.Transport": "", "http.Transport": "", "http.DefaultClient": "", "http.DefaultTransport": ""}
	for _, p := range packages(t) {
		if !allows([]string{"master/...", "gateway/...", "orchestrator/...", "backup/...", "uploads/..."}, p.relPath()) {
			continue
		}
		if slices.Contains(p.Imports, module+"/internal/pinned") {
			t.Errorf("%s imports internal/pinned: use internal/agentcall", p.relPath())
		}
		for _, f := range p.files(p.GoFiles) {
			findBannedUses(t, f, banned, func(pos token.Position, name, _ string) {
				if ownClients[p.relPath()] == "" {
					t.Errorf("%s: %s: call agents through internal/agentcall, or list the package in ownClients", pos, name)
				}
			})
		}
	}
}

// TestOneStatusTable checks that only api/mezzo/refusal relates error classes to HTTP statuses.
func TestOneStatusTable(t *testing.T) {
	for _, p := range packages(t) {
		// Package images explains the answers of other people's registries, with a sentence for each.
		if allows([]string{"api/mezzo/refusal", "images", "test/..."}, p.relPath()) {
			continue
		}
		for _, path := range p.files(p.GoFiles) {
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, table := range statusTables(f) {
				t.Errorf("%s: a table of error classes and statuses: use api/mezzo/refusal, or add a dialect there", fset.Position(table))
			}
		}
	}
}

// TestStatusTablesAreFound checks the check, with the forms that such tables have had.
func TestStatusTablesAreFound(t *testing.T) {
	for source, want := range map[string]int{
		`var _ = map[int]error{http.StatusNotFound: errs.NotFound, http.StatusConflict: errs.Conflict}`:                   1,
		`var _ = T{{errs.Invalid, http.StatusBadRequest}, {errs.Exhausted, http.StatusTooManyRequests}}`:                  1,
		`func f() { switch s { case http.StatusNotFound: c = errs.NotFound; case http.StatusGone: c = errs.Conflict } }`:  1,
		`func f() { switch { case errors.Is(e, errs.NotFound): s = http.StatusNotFound; default: s = http.StatusGone } }`: 0,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(statusTables(f)); got != want {
			t.Errorf("%d tables in %s, want %d", got, source, want)
		}
	}
}

// statusTables returns the literals and switches in which at least two entries have both a class and a status.
func statusTables(f *ast.File) (found []token.Pos) {
	isPair := func(entry ast.Node) bool {
		class, status := false, false
		for n := range ast.Preorder(entry) {
			if selector, ok := n.(*ast.SelectorExpr); ok {
				name := types.ExprString(selector)
				class = class || strings.HasPrefix(name, "errs.") && name != "errs.Text"
				status = status || strings.HasPrefix(name, "http.Status") && name != "http.StatusText"
			}
		}
		return class && status
	}
	for n := range ast.Preorder(f) {
		pairs := 0
		switch n := n.(type) {
		case *ast.CompositeLit:
			pairs = len(slices.DeleteFunc(slices.Clone(n.Elts), func(e ast.Expr) bool { return !isPair(e) }))
		case *ast.SwitchStmt:
			pairs = len(slices.DeleteFunc(slices.Clone(n.Body.List), func(s ast.Stmt) bool { return !isPair(s) }))
		}
		if pairs >= 2 {
			found = append(found, n.Pos())
		}
	}
	return found
}
