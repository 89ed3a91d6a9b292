package httpapi

import (
	"net/http"
	"strings"
	"testing"
)

// TestPage checks that "/" gives a browser a link to the master, and gives other clients a 404.
func TestPage(t *testing.T) {
	s := newTestServer(t) // its master is host "m", on the default port
	w := do(s, http.MethodGet, "/", http.Header{"Accept": {"text/html"}}, nil)
	if body := w.Body.String(); w.Code != http.StatusOK || !strings.Contains(body, `<a href="http://m:5050/">m</a>`) {
		t.Errorf("browser: got %d %s, want a link to the master", w.Code, body)
	}
	if w := do(s, http.MethodGet, "/", nil, nil); w.Code != http.StatusNotFound || w.Body.String() != "no endpoint at /; see /help for the API\n" {
		t.Errorf("other client: got %d %s, want a 404 that points to /help", w.Code, w.Body)
	}
}

func TestHelpNamesTheDaemon(t *testing.T) {
	if got := do(newTestServer(t), http.MethodGet, "/help", nil, nil).Header().Get("Mezzo-Daemon"); got != "agent" {
		t.Errorf("got %q, want agent", got)
	}
}
