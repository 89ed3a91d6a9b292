package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"
)

// pureMark matches the line that marks code as pure. It stands above the package clause, and says whether it
// covers only its file or the whole package.
var pureMark = regexp.MustCompile(`(?m)^//mezzo:pure (file|package)$`)

// pureFiles returns the files of the module that are marked as pure.
func pureFiles(t *testing.T) (pure []string) {
	t.Helper()
	for _, p := range packages(t) {
		var marked []string
		for _, f := range p.files(p.GoFiles) {
			source, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			m := pureMark.FindSubmatch(source)
			if m != nil && string(m[1]) == "package" {
				marked = p.files(p.GoFiles)
				break
			} else if m != nil {
				marked = append(marked, f)
			}
		}
		pure = append(pure, marked...)
	}
	if len(pure) < 200 {
		t.Fatalf("only %d files are marked as pure: has the mark changed?", len(pure))
	}
	return pure
}

// impureImports lists the packages that a pure package must not import.
var impureImports = []string{
	"os", "io/fs", "net", "net/http", "log", "log/slog", "sync", "sync/atomic", "context",
	"math/rand", "crypto/rand", "os/exec", "syscall", "golang.org/x/sys/unix",
	"google.golang.org/grpc", "github.com/google/uuid",
}

// clockFuncs maps the functions that a pure package must not call to the advice shown on failure.
var clockFuncs = map[string]string{
	"time.Now":       "use the time in the event",
	"time.Since":     "use the time in the event",
	"time.Until":     "use the time in the event",
	"time.After":     "timers belong in the shell",
	"time.AfterFunc": "timers belong in the shell",
	"time.NewTimer":  "timers belong in the shell",
	"time.NewTicker": "timers belong in the shell",
	"time.Sleep":     "a core must not block",
}

// globalRandFuncs lists the functions of math/rand/v2 that use its global source. A pure package may
// only use a generator whose seed is passed in.
var globalRandFuncs = []string{
	"ExpFloat64", "Float32", "Float64", "Int", "Int32", "Int32N", "Int64", "Int64N", "IntN", "N",
	"NormFloat64", "Perm", "Shuffle", "Uint", "Uint32", "Uint32N", "Uint64", "Uint64N", "UintN",
}

// TestPurity checks that pure packages don't start goroutines, and don't use the standard APIs for
// I/O, locking, clocks or randomness. The same events must always give the same result.
func TestPurity(t *testing.T) {
	banned := maps.Clone(clockFuncs)
	for _, name := range globalRandFuncs {
		banned["rand."+name] = "use a generator whose seed is passed in"
	}
	for _, f := range pureFiles(t) {
		for _, imp := range imports(t, f) {
			if slices.Contains(impureImports, imp) {
				t.Errorf("%s: pure code can't import %s", f, imp)
			}
		}
		for _, pos := range goStatements(t, f) {
			t.Errorf("%s: pure code can't start a goroutine", pos)
		}
		findBannedUses(t, f, banned, func(pos token.Position, name, why string) {
			t.Errorf("%s: %s in pure code: %s", pos, name, why)
		})
	}
}

// goStatements returns the positions of the go statements in a file.
func goStatements(t *testing.T, path string) (found []token.Position) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(f) {
		if _, ok := n.(*ast.GoStmt); ok {
			found = append(found, fset.Position(n.Pos()))
		}
	}
	return found
}

// TestNoSleepInTests checks that no test calls time.Sleep. A fixed sleep is flaky on a busy machine
// and wastes time on an idle one.
func TestNoSleepInTests(t *testing.T) {
	banned := map[string]string{"time.Sleep": "wait for the condition with testenv.Until"}
	for _, p := range packages(t) {
		for _, f := range p.files(slices.Concat(p.TestGoFiles, p.XTestGoFiles)) {
			findBannedUses(t, f, banned, func(pos token.Position, name, why string) {
				t.Errorf("%s: %s in a test: %s", pos, name, why)
			})
		}
	}
}

// TestNoGlobalLogger checks that no package uses slog's default logger. Loggers are injected, so
// that tests can capture the output and programs decide where it goes.
func TestNoGlobalLogger(t *testing.T) {
	banned := map[string]string{
		"slog.Default": "use the logger in Deps", "slog.Info": "use the logger in Deps",
		"slog.Warn": "use the logger in Deps", "slog.Error": "use the logger in Deps",
	}
	for _, p := range packages(t) {
		for _, f := range p.files(p.GoFiles) {
			findBannedUses(t, f, banned, func(pos token.Position, name, why string) {
				t.Errorf("%s: %s: %s", pos, name, why)
			})
		}
	}
}
