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

// networkNames maps what to use to the names that it replaces.
var networkNames = map[string][]string{
	"liveness.Dial":       {"net.Dial", "net.DialTimeout", "net.DialTCP", "net.Dialer"},
	"liveness.DialTLS":    {"tls.Dial", "tls.DialWithDialer", "tls.Dialer"},
	"liveness.Listen":     {"net.Listen", "net.ListenTCP", "net.ListenConfig", "tls.Listen", "http.ListenAndServe"},
	"liveness.LookupHost": {"net.LookupHost", "net.LookupIP", "net.DefaultResolver"},
	"liveness.Transport":  {"http.DefaultClient", "http.DefaultTransport", "http.Get", "http.Head", "http.Post", "http.PostForm"},
	"rpc.NewClient":       {"grpc.NewClient", "grpc.Dial", "grpc.DialContext"},
	"rpc.NewServer":       {"grpc.NewServer"},
}

// ownNetworking lists the packages that may use those names.
var ownNetworking = []string{
	"internal/liveness/...",
	"test/...", "internal/testenv", "client/mesoshttp/clienttest", "images/imagetest/...", // only tests use them
	"access/socket", "containerizer/daemon", // they find and call unix sockets on this machine
	"network/nettest", // tests dial on a thread that has entered a namespace
	"network",         // its trial must dial and listen on the thread that has entered a namespace
	"network/relay",   // it sets an option on its sockets before they connect
	"agent/probe",     // it must dial on the thread that has entered the task's network namespace
	"agent/scrape",    // likewise
}

// TestNetworkPolicy checks that all connections come from package liveness, because the defaults of
// net/http and gRPC wait for a silent peer for many minutes, or forever. See
// docs/design/failure-detection.md#deadlines-for-every-call.
func TestNetworkPolicy(t *testing.T) {
	banned := map[string]string{}
	for instead, names := range networkNames {
		for _, name := range names {
			banned[name] = instead
		}
	}
	report := func(pos token.Position, name, instead string) { t.Errorf("%s: %s: use %s", pos, name, instead) }
	for _, p := range packages(t) {
		if allows(ownNetworking, p.relPath()) {
			continue
		}
		for _, f := range p.files(p.GoFiles) {
			findBannedUses(t, f, banned, report)
			for _, pos := range ownTransports(t, f) {
				report(pos, "an HTTP transport outside the policy", "liveness.Transport")
			}
		}
	}
}

// ownTransports returns the places in a file that build an HTTP transport, or a client without one.
func ownTransports(t *testing.T, path string) (found []token.Position) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	setsTransport := func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && types.ExprString(field.Key) == "Transport"
	}
	for n := range ast.Preorder(f) {
		literal, ok := n.(*ast.CompositeLit)
		if !ok || literal.Type == nil {
			continue
		}
		name := strings.Replace(types.ExprString(literal.Type), "http2.", "http.", 1)
		if name == "http.Transport" || name == "http.Client" && !slices.ContainsFunc(literal.Elts, setsTransport) {
			found = append(found, fset.Position(n.Pos()))
		}
	}
	return found
}
