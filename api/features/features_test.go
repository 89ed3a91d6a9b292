package features

import (
	"errors"
	"strings"
	"testing"

	"mezzo/internal/errs"
)

var format = newFormat(Feature{Name: "a", Required: true, First: true}, Feature{Name: "b"}, Feature{Name: "c", Required: true})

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

// TestCheckStranger checks that the error message stays short for a huge Set from a hostile peer.
func TestCheckStranger(t *testing.T) {
	s := &Set{Release: strings.Repeat("r", 1<<20)}
	for range 10_000 {
		s.Required = append(s.Required, strings.Repeat("x", 1000))
	}
	if text := format.Check(s, "agent", "upgrade").Error(); len(text) > 1000 || !strings.Contains(text, "and 9995 more") {
		t.Errorf("%d bytes: %.300s", len(text), text)
	}
}

// TestSets checks that Using separates required from optional features, that Merge preserves unknown
// features, that Barred omits features marked First, and that Speaking lists all known features.
func TestSets(t *testing.T) {
	s := format.Merge(format.Using("r", "b", "a"), &Set{Required: []string{"a", "c"}, Optional: []string{"b", "x"}})
	if got := s.String(); strings.Join(s.GetRequired(), " ") != "a" || strings.Join(s.GetOptional(), " ") != "b x" ||
		s.GetUnderstood() != nil {
		t.Errorf("got %s", got)
	}
	if barred := format.NeedBarrier(s); barred != nil {
		t.Errorf("Barred = %v, want none", barred)
	}
	if barred := format.NeedBarrier(format.Using("r", "a", "c")); len(barred) != 1 || barred[0] != "c" {
		t.Errorf("Barred = %v, want [c]", barred)
	}
	if s := format.Handshake("r", "b"); len(s.GetUnderstood()) != 3 || len(s.GetRequired()) != 0 {
		t.Errorf("Speaking = %v, want 3 understood features and no required one", s)
	}
}
