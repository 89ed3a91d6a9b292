package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	api "mezzo/api/mezzo/services"
)

// TestVerdictJudgesEachServiceOnce checks that a request can't multiply the leader's work by repeating a large service.
func TestVerdictJudgesEachServiceOnce(t *testing.T) {
	_, h := newServer(t)
	for second, want := range map[string]int{"db": http.StatusOK, "web": http.StatusBadRequest} {
		body := `{"team": "t", "project": "p", "changes": [{"service": "web"}, {"service": "` + second + `"}]}`
		ctx := guard.ActingAs(t.Context(), access.Caller{Principal: "a", Level: access.Admin})
		r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, api.VerdictPath, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		h.deps.Guard.Serve(w, r, access.Path{Area: access.Read}, func(w http.ResponseWriter, r *http.Request) { h.Serve(w, r, h.Term) })
		if w.Code != want {
			t.Errorf("web and %s: got %d %s, want %d", second, w.Code, w.Body, want)
		}
	}
}
