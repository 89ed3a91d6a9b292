package login_test

// These tests use servers with certificates from a real authority. The expected values come from
// docs/design/security.md#contexts.

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/site/sitetest"
	"mezzo/api/mezzo/discovery"
	"mezzo/client/login"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func startTLS(t *testing.T, pair tls.Certificate, h http.Handler) *httptest.Server {
	s := httptest.NewUnstartedServer(h)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// startMachine starts an echo server with a certificate that a has signed for the given names. If about is not nil, the
// server describes its cluster with that, and with a.
func startMachine(t *testing.T, a *authority.Authority, kind authority.Kind, about *discovery.Cluster, names ...string) string {
	key, request, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	certificate := must(a.Sign(authority.Machine{Kind: kind, ID: "m"}, authority.Request{PublicKey: request, Names: names}, time.Now()))
	return address(startTLS(t, must(tls.X509KeyPair(certificate, key)), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != discovery.Path || about == nil {
			echo().ServeHTTP(w, r)
			return
		}
		c := *about
		a.Describe(&c)
		c.Successors = slices.Concat(about.Successors, c.Successors)
		_ = json.NewEncoder(w).Encode(c)
	})))
}

// storeWith returns a Store with the logins, each with the token "t-NAME".
func storeWith(t *testing.T, logins ...login.Login) login.Store {
	s := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
	for _, l := range logins {
		l.Principal, l.Token, l.Expires = "ann", "t-"+l.Name, time.Now().Add(time.Hour)
		if err := put(s, l); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// send makes one request to a master, as a command with the given target does. It returns the credentials
// that the server received.
func send(t *testing.T, s login.Store, target login.Target, to string) (string, error) {
	transport := &login.Transport{Base: &http.Transport{}, Store: s, Now: time.Now, VerifyMaster: authority.CheckMaster}
	defer transport.CloseIdleConnections()
	if err := transport.Select(target); err != nil {
		return "", err
	}
	resp, err := transport.RoundTrip(must(http.NewRequestWithContext(login.ToMaster(t.Context()), http.MethodGet, "http://"+to, nil)))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	return string(must(io.ReadAll(resp.Body))), nil
}

// TestWhoGetsTheToken checks that a token goes to its cluster's masters at any address, and to no other server.
func TestWhoGetsTheToken(t *testing.T) {
	prod, staging, foreign := must(authority.New()), must(authority.New()), must(authority.New())
	site := sitetest.New(t)
	siteServer := func() string {
		files := site.Issue("", "server")
		return address(startTLS(t, must(tls.LoadX509KeyPair(files.Certificate, files.Key)), echo()))
	}
	proxy, neighbor := siteServer(), siteServer()
	prodMaster, stagingMaster := startMachine(t, prod, authority.Master, nil), startMachine(t, staging, authority.Master, nil)
	agent, stranger := startMachine(t, prod, authority.Agent, nil, "127.0.0.1"), startMachine(t, foreign, authority.Master, nil, "127.0.0.1")
	shared := startMachine(t, staging, authority.Master, nil) // both clusters list this address
	plain := httptest.NewServer(echo())
	t.Cleanup(plain.Close)
	siteRoot := string(must(os.ReadFile(site.Issue("", "x").Authority)))
	store := storeWith(t,
		login.Login{Name: "prod", Masters: []string{proxy, shared}, Authority: string(prod.Root()) + siteRoot},
		login.Login{Name: "staging", Masters: []string{shared}, Authority: string(staging.Root())})

	for name, tc := range map[string]struct{ context, to, want string }{
		"a master at an unknown address":         {"", prodMaster, "Bearer t-prod"},
		"a master of the other cluster":          {"", stagingMaster, "Bearer t-staging"},
		"an address that two clusters list":      {"", shared, "Bearer t-staging"},
		"a listed server of the site":            {"", proxy, "Bearer t-prod"},
		"another server of the site":             {"", neighbor, ""},
		"another server of the site, by context": {"prod", neighbor, ""},
		"an agent":                               {"", agent, ""},
		"an agent, by context":                   {"prod", agent, ""},
		"an unknown cluster":                     {"", stranger, ""},
		"an unknown cluster, by context":         {"prod", stranger, ""},
		"the other cluster, by context":          {"prod", stagingMaster, ""},
		"a server without TLS":                   {"", address(plain), ""},
		"a server without TLS, by context":       {"prod", address(plain), ""},
	} {
		got, err := send(t, store, login.Target{Context: tc.context, Masters: []string{tc.to}}, tc.to)
		if tc.want == "" && strings.Contains(got, "Bearer") || tc.want != "" && got != tc.want {
			t.Errorf("%s: received %q, error %v; want %q", name, got, err, tc.want)
		}
	}
	_, err := send(t, store, login.Target{Context: "prod"}, stranger)
	if required := (*login.RequiredError)(nil); !errors.As(err, &required) || required.Command != "mezzo login --context=prod" {
		t.Errorf("an unknown authority: error %v, want the advice to log in", err)
	}
}

// TestHTTPSIsNeverPlain checks that a stored secret is not sent without TLS if the user has typed https://.
func TestHTTPSIsNeverPlain(t *testing.T) {
	plain := httptest.NewServer(echo())
	t.Cleanup(plain.Close)
	masters := []string{address(plain)}
	store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
	if err := put(store, login.Login{Name: "open", Masters: masters, Principal: "ann", Secret: "s"}); err != nil {
		t.Fatal(err)
	}
	if got, err := send(t, store, login.Target{Masters: masters, TLS: true}, masters[0]); err == nil {
		t.Errorf("the server received %q, want an error", got)
	}
}

// TestRefresh checks that a command stores the leader's list of masters and its authority, and ignores a follower's.
func TestRefresh(t *testing.T) {
	old := must(authority.New())
	rotating := must(old.Rotate(time.Now(), 0, false))
	rotated := rotating.Advance(time.Now()).Advance(time.Now())
	follower := startMachine(t, old, authority.Master, &discovery.Cluster{Masters: []string{"stale:1"}})
	leader := startMachine(t, rotating, authority.Master, &discovery.Cluster{Masters: []string{"m1:1", "m2:1"}, Leads: true})
	later := startMachine(t, rotated, authority.Master, &discovery.Cluster{Masters: []string{"m3:1", "m2:1"}, Leads: true})
	store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
	text := must(json.Marshal(map[string]any{"logins": []any{map[string]any{
		"name": "127.0.0.1", "masters": []string{leader}, "principal": "ann",
		"authority": string(old.Root()), "token": "t", "expires": time.Now().Add(time.Hour),
	}}}))
	if err := os.WriteFile(store.Path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		to      string
		masters []string
		roots   int
	}{
		{follower, []string{leader}, 1},
		{leader, []string{leader, "m2:1"}, 2}, // the typed address stands for m1:1
		{later, []string{"m2:1", "m3:1"}, 1},  // m1:1 was replaced, and the old root is no longer trusted
	} {
		if got, err := send(t, store, login.Target{Masters: []string{step.to}}, step.to); got != "Bearer t" {
			t.Fatalf("the master received %q, error %v", got, err)
		}
		l := must(store.Load()).Logins[0]
		if !slices.Equal(l.Masters, step.masters) || len(l.ClusterRoots()) != step.roots {
			t.Errorf("masters %v and %d roots, want %v and %d", l.Masters, len(l.ClusterRoots()), step.masters, step.roots)
		}
	}
	if got, _ := send(t, store, login.Target{Context: "127.0.0.1"}, follower); got != "" {
		t.Errorf("a master with the old authority received %q", got)
	}
}

// TestRecognizeAfterRotations checks that a login that has missed two rotations still finds its cluster, and that
// another authority can't use the endorsements.
func TestRecognizeAfterRotations(t *testing.T) {
	rotate := func(a *authority.Authority) *authority.Authority {
		key := authority.SealKey{1}
		a = must(a.Rotate(time.Now(), 0, false)).Advance(time.Now()).Advance(time.Now())
		return must(authority.Open(must(a.Seal(key)), key)) // as after a restart of the masters
	}
	first := must(authority.New())
	third := rotate(rotate(first))
	all := must(storeWith(t, login.Login{Name: "prod", Masters: []string{"gone:1"}, Authority: string(first.Root())}).Load())

	l, _, err := all.Recognize(t.Context(), startMachine(t, third, authority.Master, &discovery.Cluster{}), authority.CheckMaster)
	if l == nil || l.Name != "prod" || l.Authority != string(third.Root()) {
		t.Errorf("Recognize() = %+v, %v; want prod with only the newest root", l, err)
	}
	// The impostor has rotated too, and also serves the real cluster's endorsements and roots.
	var stolen discovery.Cluster
	third.Describe(&stolen)
	impostor := rotate(must(authority.New()))
	if l, _, _ := all.Recognize(t.Context(), startMachine(t, impostor, authority.Master, &stolen), authority.CheckMaster); l != nil {
		t.Errorf("an impostor was recognized as %s", l.Name)
	}
}

// TestHintsNameContext checks that a hint to log in again leads to the cluster that the command has used. Without --context,
// the current context or MEZZO_CONTEXT could make the user send the secret to another cluster.
func TestHintsNameContext(t *testing.T) {
	master := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "the account ann was changed; log in again with `mezzo login`", http.StatusUnauthorized)
	}))
	t.Cleanup(master.Close)
	store := storeWith(t, login.Login{Name: "prod", Masters: []string{address(master)}, Authority: discovery.EncodeRoots(master.Certificate())})
	if err := store.Update(func(all *login.Contexts) error { all.Current = "prod"; return nil }); err != nil {
		t.Fatal(err)
	}
	transport := &login.Transport{Base: &http.Transport{}, Store: store, Now: time.Now}
	defer transport.CloseIdleConnections()
	if err := transport.Select(login.Target{Context: "prod"}); err != nil {
		t.Fatal(err)
	}
	resp, forAgent := transport.RoundTrip(must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:1/files", nil)))
	if forAgent == nil {
		defer resp.Body.Close()
		t.Fatal("the request to the agent has succeeded")
	}
	for _, hint := range []string{forAgent.Error(), transport.Required("expired").Error()} {
		if !strings.Contains(hint, "`mezzo login --context=prod`") || strings.Contains(hint, "`mezzo login`") {
			t.Errorf("got %q, want only a command with the context", hint)
		}
	}
}
