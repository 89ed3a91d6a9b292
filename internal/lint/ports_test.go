package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// kernelPicksPort matches the calls that listen on a port of the kernel's choice.
var kernelPicksPort = regexp.MustCompile(`\bhttptest\.New\w*Server\(|\bListen\w*\(.*(:0"|"0"\))`)

// TestNoReusedPorts checks that no code closes a listener on a port that the kernel has picked, and then uses its address. The kernel may
// give that port to the next listener or connection of any process. So the address is neither dead, nor free for a daemon.
func TestNoReusedPorts(t *testing.T) {
	for _, p := range packages(t) {
		for _, path := range p.files(slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles)) {
			for _, pos := range reusedPorts(t, path, nil) {
				t.Errorf("%s: this address belongs to a closed listener, so another socket may have it: "+
					"use testenv.FreeAddr, Listen or NewServer, or close the listener in t.Cleanup", pos)
			}
		}
	}
}

// TestReusedPortsAreFound checks the rule of TestNoReusedPorts itself.
func TestReusedPortsAreFound(t *testing.T) {
	const listen = `l, _ := net.Listen("tcp", "127.0.0.1:0"); `
	for body, want := range map[string]bool{
		listen + `l.Close(); dial(l.Addr())`:                                            true,
		listen + `defer l.Close(); return l.Addr().String()`:                            true,
		listen + `a := l.Addr(); _, port := split(a); _ = l.Close(); start(port)`:       true,
		listen + `all = append(all, l.Addr()); l.Close(); return`:                       true,
		`s := httptest.NewServer(nil); c := newClient(s.URL); s.Close(); c.get()`:       true,
		listen + `defer l.Close(); dial(l.Addr())`:                                      false,
		listen + `t.Cleanup(func() { l.Close() }); return l.Addr()`:                     false,
		listen + `dial(l.Addr()); l.Close()`:                                            false,
		`l, _ := net.Listen("tcp", ":"+testenv.FreePort()); l.Close(); return l.Addr()`: false,
	} {
		if found := reusedPorts(t, "example.go", "package p; func f() (all []any) {"+body+"}"); len(found) > 0 != want {
			t.Errorf("%s: found %v, want a finding: %t", body, found, want)
		}
	}
}

// reusedPorts returns the places in a file that use the address of a closed listener. source is as in parser.ParseFile.
func reusedPorts(t *testing.T, path string, source any) (found []token.Position) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(f) {
		var use token.Pos
		switch n := n.(type) {
		case *ast.FuncDecl:
			use = useAfterClose(n.Type, n.Body)
		case *ast.FuncLit:
			use = useAfterClose(n.Type, n.Body)
		}
		if use.IsValid() {
			found = append(found, fset.Position(use))
		}
	}
	return found
}

// useAfterClose returns where a function uses the address of one of its own listeners after it has closed that listener, or token.NoPos.
func useAfterClose(signature *ast.FuncType, body *ast.BlockStmt) token.Pos {
	if body == nil {
		return token.NoPos
	}
	for n := range ast.Preorder(body) {
		if a, ok := n.(*ast.AssignStmt); ok && kernelPicksPort.MatchString(types.ExprString(a.Rhs[0])) {
			l := &listenerUse{name: types.ExprString(a.Lhs[0]), opened: a.End()}
			if signature.Results != nil {
				for _, field := range signature.Results.List {
					l.results = append(l.results, field.Names...)
				}
				l.returnsOnlyError = types.ExprString(signature.Results.List[0].Type) == "error"
			}
			if ast.Inspect(body, l.visit); l.misuse.IsValid() {
				return l.misuse
			}
		}
	}
	return token.NoPos
}

// listenerUse follows one listener through a function, in the order of the source.
type listenerUse struct {
	name     string       // of the listener's variable
	opened   token.Pos    // where the listener is assigned
	results  []*ast.Ident // the function's named results
	derived  []string     // the variables that were computed from the listener's address
	closed   bool         // the function has called Close
	deferred bool         // the function calls Close when it returns
	misuse   token.Pos    // the first use of the address after Close

	returnsOnlyError bool // the function can't pass the address to its caller
}

// visit is the callback for ast.Inspect.
func (l *listenerUse) visit(n ast.Node) bool {
	if n == nil || n.End() <= l.opened || l.misuse.IsValid() {
		return false
	}
	switch n := n.(type) {
	case *ast.FuncLit:
		return l.closed || n.Pos() < l.opened // a Close in there runs at some later time
	case *ast.DeferStmt:
		l.deferred = l.deferred || l.closes(n.Call)
		return false
	case *ast.CallExpr:
		l.closed = l.closed || l.closes(n)
	case *ast.AssignStmt:
		if slices.ContainsFunc(n.Rhs, l.hasAddress) {
			for _, to := range n.Lhs {
				if name := types.ExprString(to); name != "_" && name != "err" {
					l.derived = append(l.derived, name)
				}
			}
		}
	case *ast.ReturnStmt:
		byName := n.Results == nil && slices.ContainsFunc(l.results, func(r *ast.Ident) bool { return l.isAddress(r) })
		if (l.closed || l.deferred && !l.returnsOnlyError) && (byName || slices.ContainsFunc(n.Results, l.hasAddress)) {
			l.misuse = n.Pos()
		}
	case ast.Expr:
		if l.closed && l.isAddress(n) {
			l.misuse = n.Pos()
		}
	}
	return true
}

func (l *listenerUse) closes(call *ast.CallExpr) bool {
	f := types.ExprString(call.Fun)
	return f == l.name+".Close" || f == l.name+".Listener.Close"
}

// isAddress reports whether an expression is the listener's address, or a variable that was computed from it.
func (l *listenerUse) isAddress(e ast.Expr) bool {
	text := types.ExprString(e)
	member, isMember := strings.CutPrefix(text, l.name+".")
	return isMember && slices.Contains([]string{"Addr", "LocalAddr", "URL", "Listener.Addr"}, member) || slices.Contains(l.derived, text)
}

// hasAddress reports whether isAddress is true for a part of an expression.
func (l *listenerUse) hasAddress(e ast.Expr) bool {
	for n := range ast.Preorder(e) {
		if part, ok := n.(ast.Expr); ok && l.isAddress(part) {
			return true
		}
	}
	return false
}
