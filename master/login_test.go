package master

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
)

// TestLogin checks that /login issues a token for a password, but neither for another token nor for
// an anonymous request.
func TestLogin(t *testing.T) {
	a, err := authority.New(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	registrar := enroll.NewRegistrar(enroll.RegistrarConfig{Authority: a})
	credentials := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(credentials, []byte("ann x"), 0o600); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{Credentials: credentials}, guard.Deps{
		Log: quiet, Audit: quiet, Token: func(string) (access.Caller, error) { return access.Caller{Principal: "ann"}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	// YW5uOng= is "ann:x" in base64.
	for header, want := range map[string]int{
		"Basic YW5uOng=": http.StatusOK, "Bearer x": http.StatusUnauthorized, "": http.StatusUnauthorized,
	} {
		r, w := httptest.NewRequest(http.MethodPost, "/login", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", header)
		if r = g.Enter(w, r, access.MasterPaths["/login"]); r == nil {
			t.Fatalf("%q: %d %s", header, w.Code, w.Body)
		}
		if (&Master{guard: g, deps: Deps{Registrar: registrar}}).login(w, r); w.Code != want {
			t.Errorf("%q: %d %s, want %d", header, w.Code, w.Body, want)
		}
	}
}
