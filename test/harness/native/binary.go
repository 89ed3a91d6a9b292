package native

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
)

// binaries is the directory with the copies of Binary. Every user may enter it, and tasks with the host's files see it.
const binaries = "/var/cache/mezzo-test-bin"

// Binary returns the absolute path of the mezzo under test, from MEZZO_BIN.
//
// For root, it returns a copy. The checkout may lie below /tmp, which tasks can't see, or in a home directory that other users can't
// enter, and its path may contain spaces. The copy's path has none of these problems, so tests can use it anywhere, also in scripts.
func Binary(tb testing.TB) string {
	tb.Helper()
	testenv.NotShort(tb, "starts the built mezzo")
	if os.Getenv("MEZZO_BIN") == "" {
		testenv.Skip(tb, "MEZZO_BIN is not set: run `make build`, and set it to bin/mezzo")
	}
	built, err := filepath.Abs(os.Getenv("MEZZO_BIN"))
	if err != nil {
		tb.Fatal(err)
	}
	// `go test` reuses a result until a file changes that the test has looked at. It doesn't see what child processes use.
	info, err := os.Stat(built)
	if err != nil {
		tb.Fatal(err)
	}
	if os.Geteuid() != 0 {
		return built
	}
	shared := filepath.Join(binaries, fmt.Sprintf("%.6x", sha256.Sum256([]byte(built))), filepath.Base(built))
	if copied, err := os.Stat(shared); err == nil && copied.ModTime().Equal(info.ModTime()) {
		return shared
	}
	// A separate process makes the copy. If this process had the file open for writing, a child of a parallel test could inherit
	// it, and running the copy would fail with "text file busy". Test programs start together, so they take turns.
	const script = `umask 022; mkdir -p "${2%/*}"; exec 9<"${2%/*}"; flock 9
		if [ ! -e "$2" ] || [ "$1" -nt "$2" ] || [ "$1" -ot "$2" ]; then install -p -m 755 "$1" "$2.new"; mv -f "$2.new" "$2"; fi`
	if out, err := exec.Command("bash", "-ec", script, "bash", built, shared).CombinedOutput(); err != nil {
		tb.Fatalf("copy %s: %v: %s", built, err, out)
	}
	return shared
}
