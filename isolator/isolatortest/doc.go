// Package isolatortest provides the conformance suite that every isolator must pass (Run), and an
// in-memory isolator for the tests of other packages (Fake).
package isolatortest
