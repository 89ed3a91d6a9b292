package features

import (
	"errors"
	"strings"
	"testing"

	"mezzo/api/errs"
)

// A Set lists the features that a file or connection uses. format knows three features: a and c are
// required, and b is optional.
// All other names in these tests, such as x and y, are unknown features.
var format = newFormat(Feature{Name: "a", Required: true}, Feature{Name: "b"}, Feature{Name: "c", Required: true})

// TestCheck checks that a Set is rejected only for an unknown required feature, and that the error
// names the feature, the file, the release and the fix.
func TestCheck(t *testing.T) {
	for _, s := range []*Set{nil, {}, {Required: []string{"a", "c"}, Optional: []string{"x"}, Understood: []string{"y"}}} {
		if err := format.Check(s, "here", "upgrade"); err != nil {
			t.Errorf("%v: %v", s, err)
		}
	}
	err := format.Check(&Set{Release: "mezzo 9", Required: []string{"a", "new"}}, "tasks.db", "start a newer mezzo")
	if !errors.Is(err, errs.Unsupported) {
		t.Fatal(err)
	}
	want := `tasks.db requires the feature "new" of "mezzo 9", which this release does not know: start a newer mezzo`
	if errs.Text(err) != want {
		t.Errorf("got  %s\nwant %s", errs.Text(err), want)
	}
}

// TestCheckErrorIsShort checks that the error message stays short for a huge Set from a hostile peer.
func TestCheckErrorIsShort(t *testing.T) {
	s := &Set{Release: strings.Repeat("r", 1<<20)}
	for range 10_000 {
		s.Required = append(s.Required, strings.Repeat("x", 1000))
	}
	// The error lists only the first five names (maxNamesInError).
	if text := format.Check(s, "agent", "upgrade").Error(); len(text) > 1000 || !strings.Contains(text, "and 9995 more") {
		t.Errorf("%d bytes: %.300s", len(text), text)
	}
}

// TestSets checks that Using separates required from optional features, that Merge preserves unknown
// features, and that Handshake lists all known features.
func TestSets(t *testing.T) {
	// The file now uses a and b. Of its previous features, c is dropped because this release knows
	// that it is no longer used, and x is kept because it is unknown.
	s := format.Merge(format.Using("mezzo 1", "b", "a"), &Set{Required: []string{"a", "c"}, Optional: []string{"b", "x"}})
	if got := s.String(); strings.Join(s.GetRequired(), " ") != "a" || strings.Join(s.GetOptional(), " ") != "b x" ||
		s.GetUnderstood() != nil {
		t.Errorf("Merge = %s, want required [a] and optional [b x], and nothing understood", got)
	}
	if s := format.Handshake("mezzo 1", "b"); len(s.GetUnderstood()) != 3 || len(s.GetRequired()) != 0 {
		t.Errorf("Handshake = %v, want 3 understood features and no required one", s)
	}
	if s := format.Handshake("mezzo 1"); !s.Understands("c") || s.Understands("x") {
		t.Errorf("Handshake = %v, want it to understand c and not x", s)
	}
}

// TestCheckPeer checks which releases this one works with.
func TestCheckPeer(t *testing.T) {
	for release, refused := range map[string]bool{
		"mezzo 0.1.0 (v0.1.0)": true, "mezzo 0.2.0 (v0.2.0)": true, "mezzo 0.3.0 (v0.3.0)": true,
		"mezzo 0.4.0 (v0.4.0)": false, "mezzo 0.20.0": false,
	} {
		err := Link.CheckPeer(&Set{Release: release}, "the agent", "upgrade")
		if errors.Is(err, errs.Unsupported) != refused || refused && !strings.Contains(err.Error(), "upgrade that machine") {
			t.Errorf("%s: got %v, want a refusal: %t", release, err, refused)
		}
	}
}

// TestPreviousRelease checks that the previous release accepts the handshakes of this one, and that this one accepts earlier marks.
func TestPreviousRelease(t *testing.T) {
	for _, protocol := range []*Format{Link, Replicas} {
		if s := protocol.Handshake("test"); len(s.GetRequired()) > 0 {
			t.Errorf("the handshake %v requires a feature", s)
		}
	}
	for _, files := range []*Format{AgentFiles, Registry, Log} {
		if err := files.Check(&Set{Required: []string{"release-0.3"}}, "the file", ""); err != nil {
			t.Error(err)
		}
	}
}
