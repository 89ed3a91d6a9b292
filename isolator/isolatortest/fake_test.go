package isolatortest_test

import (
	"testing"

	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
)

// TestFakeKeepsTheContract checks that Fake passes the conformance suite. Every simulated restart
// gets the same Fake, which stands in for the kernel's state.
func TestFakeKeepsTheContract(t *testing.T) {
	fake := isolatortest.NewFake("fake")
	isolatortest.Run(t, func(*testing.T) isolator.Isolator { return fake })
}
