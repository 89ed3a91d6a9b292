package httpserve

import "testing"

// TestFind checks that Normalize and Find together accept the legacy spellings of a path, and match
// prefixes only at segment boundaries. Old clients start a path with the server's libprocess name,
// which is "/slave(1)" for an agent.
func TestFind(t *testing.T) {
	table := map[string]string{"/state": "state", "/api/v1": "operator", "/api/v1/executor": "executor"}
	for _, tt := range []struct {
		path, want string // want is the handler, or "" if there is none
		exact      bool   // the whole path matches, not just a prefix
	}{
		{"/state", "state", true},
		{"/state.json", "state", true},
		{"/state/", "state", true},
		{"/slave(1)/state.json/", "state", true},
		{"/state/below/it", "state", false},
		{"/api/v1/state", "operator", false},
		{"/slave(1)/api/v1/operator", "operator", false},
		{"/api/v1/executor", "executor", true},
		{"/api/v1/executor/x", "executor", false},
		{"/api", "", false},
		{"/api/v10", "", false},
		{"/slave(1)", "", false},
		{"/slave(1)state", "", false},
		{"/slave(2)/state", "", false},
		{"state", "", false},
		{"/", "", false},
		{"", "", false},
		{"//state", "", false},
	} {
		h, exact, found := Find(table, Normalize(tt.path, "/slave(1)"))
		if h != tt.want || exact != tt.exact || found != (tt.want != "") {
			t.Errorf("Find(%q) = %q, exact %t, found %t, want %q, exact %t", tt.path, h, exact, found, tt.want, tt.exact)
		}
	}
}
