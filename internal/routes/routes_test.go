package routes

import "testing"

// TestFind checks that Trim and Find together accept the legacy spellings of a path, and match
// prefixes only at segment boundaries.
func TestFind(t *testing.T) {
	table := map[string]string{"/state": "state", "/api/v1": "operator", "/api/v1/executor": "executor"}
	for _, tt := range []struct {
		path, want string
		exact      bool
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
			t.Errorf("%q: %q, %v, %v", tt.path, h, exact, found)
		}
	}
}
