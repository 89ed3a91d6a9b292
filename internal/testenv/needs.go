package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// Skip skips the test because this machine lacks something that it needs. With
// MEZZO_TEST_REQUIRED set the test fails, so that CI never passes by skipping.
func Skip(t testing.TB, why string) {
	t.Helper()
	leaveForRest(t)
	if os.Getenv("MEZZO_TEST_REQUIRED") != "" {
		t.Fatalf("MEZZO_TEST_REQUIRED is set, but: %s", why)
	}
	t.Skip(why)
}

// Rounds returns the number of iterations for a randomized test: n, or a tenth of n under `go test
// -short`.
func Rounds(n int) int {
	if testing.Short() {
		return max(1, n/10)
	}
	return n
}

// NeedRoot skips the test under `go test -short`, or if it does not run as root.
func NeedRoot(t testing.TB, why string) {
	t.Helper()
	NotShort(t, "needs root: "+why)
	if os.Geteuid() != 0 {
		Skip(t, "needs root: "+why)
	}
}

// NeedProgram skips the test unless each program is in PATH.
func NeedProgram(t testing.TB, names ...string) {
	t.Helper()
	leaveForRest(t)
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Skip(t, name+" is not installed: run test/deps.sh native")
		}
	}
}

// NeedContainerd skips the test unless it can start a private containerd.
func NeedContainerd(t testing.TB) {
	t.Helper()
	NeedRoot(t, "starts containerd")
	NeedProgram(t, "containerd", "runc")
}
