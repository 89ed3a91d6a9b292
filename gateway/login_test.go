package gateway

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/token"
)

// TestLogin checks that /login issues a token for a password, but neither for another token nor for
// an anonymous request.
func TestLogin(t *testing.T) {
	a, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	registrar := enroll.NewRegistrar(enroll.RegistrarConfig{Authority: a})
	credentials := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(credentials, []byte("ann x"), 0o600); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	// The guard accepts every token as ann's. It lets all three requests through, so any 401 comes
	// from the login handler.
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
		r := httptest.NewRequest(http.MethodPost, "/login", nil)
		w := httptest.NewRecorder()
		r.Header.Set("Authorization", header)
		r = g.Enter(w, r, access.MasterPaths["/login"])
		if r == nil {
			t.Fatalf("%q: the guard refused the request: %d %s", header, w.Code, w.Body)
		}
		m := &logins{guard: g, registrar: registrar}
		m.login(w, r)
		if w.Code != want {
			t.Errorf("%q: %d %s, want %d", header, w.Code, w.Body, want)
		}
	}
}

// TestAgentTokenExpiry checks that a token for an agent is valid for an hour, but no longer than the
// token that it was exchanged for.
func TestAgentTokenExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		a, err := authority.New()
		if err != nil {
			t.Fatal(err)
		}
		key, err := a.TokenKey()
		if err != nil {
			t.Fatal(err)
		}
		// The keys are the remaining lifetimes of the presented token (tokenLifetime is 12 hours).
		// The clock stands still under synctest, so the expiry can be compared exactly.
		for remaining, want := range map[time.Duration]time.Duration{time.Minute: time.Minute, tokenLifetime: time.Hour} {
			text, err := token.Sign(key, access.Caller{Principal: "ann"}, "", now.Add(remaining))
			if err != nil {
				t.Fatal(err)
			}
			r := httptest.NewRequest(http.MethodPost, "/login/agent?host=a1", nil)
			r.Header.Set("Authorization", "bearer  "+text) // lower case and two spaces, which the guard also accepts
			if got := agentTokenExpiry(r); !got.Equal(now.Add(want)) {
				t.Errorf("%v remaining: valid for %v, want %v", remaining, got.Sub(now), want)
			}
		}
	})
}
