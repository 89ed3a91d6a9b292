package testenv

import (
	"os"
	"strings"
	"sync"
	"testing"
)

// The messages with which a test is left for a later tier. test/runner looks for them.
const (
	RestReason = "is costly or needs root, a daemon or a program, and is no scenario: run `make test-all`"
	LongReason = "takes minutes: run `make test-long`"
)

// stories has the names of the tests that have called Story.
var stories sync.Map

// Story marks the test as the one end-to-end story of a capability, which `make test` runs although it needs root,
// daemons or programs. It must be the test's first statement, and test/README.md must list the test. The group
// "scenarios" of test/deps.sh must have the packages that it needs.
func Story(t testing.TB) { stories.Store(t.Name(), true) }

// leaveForRest skips a test that is no story in `make test`. `make test-all` then runs it.
func leaveForRest(t testing.TB) {
	t.Helper()
	top, _, _ := strings.Cut(t.Name(), "/")
	if _, isStory := stories.Load(top); !isStory {
		Costly(t)
	}
}

// Costly leaves the test, or a story's subtest, for `make test-all`. It marks long random runs, tests of cost or size, and long waits
// that can't have a fake clock. Unlike NotShort, it keeps the test in `go test -short`, and so in `make race` and `make mutate`.
func Costly(t testing.TB) {
	t.Helper()
	if os.Getenv("MEZZO_TEST_QUICK") != "" {
		t.Skip(RestReason)
	}
}

// NotShort skips the test under `go test -short`, and in `make test` unless it is a story. Tests that start a daemon
// call it, so that the short run takes the same time and gives the same result on every machine, whatever is
// installed there.
func NotShort(t testing.TB, why string) {
	t.Helper()
	if testing.Short() {
		t.Skipf("left out by -short: %s", why)
	}
	leaveForRest(t)
}

// Long skips the test unless MEZZO_TEST_LONG is set. The test function itself must call it, because test/runner
// looks for the call there.
func Long(t testing.TB) {
	t.Helper()
	if os.Getenv("MEZZO_TEST_LONG") == "" {
		t.Skip(LongReason)
	}
}
