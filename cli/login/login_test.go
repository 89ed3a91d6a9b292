package login_test

// Goal: a stored login goes to its own cluster and to nobody else. Method: servers that tell
// what they got, with and without TLS.

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/cli/login"
)

func echo() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch header := r.Header.Get("Authorization"); r.URL.Path {
		case "/login/agent":
			_, _ = fmt.Fprintf(w, `{"token": "%s for %s"}`, strings.TrimPrefix(header, "Bearer "), r.FormValue("host"))
		case "/redirect":
			w.Header().Set("Location", "http://127.0.0.1:5050")
			w.WriteHeader(http.StatusTemporaryRedirect)
		default:
			_, _ = io.WriteString(w, header)
		}
	})
}

func address(s *httptest.Server) string {
	_, host, _ := strings.Cut(s.URL, "://")
	return host
}

func TestTransport(t *testing.T) {
	plain, agent, other, secure := httptest.NewServer(echo()), httptest.NewServer(echo()), httptest.NewServer(echo()), httptest.NewTLSServer(echo())
	for _, s := range []*httptest.Server{plain, agent, other, secure} {
		t.Cleanup(s.Close)
	}
	root := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	store := login.Store{Path: filepath.Join(t.TempDir(), "a", "logins.json")}
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	for _, l := range []login.Login{
		{Masters: []string{address(plain)}, Principal: "ann", Secret: "old"},
		{Masters: []string{address(plain)}, Principal: "ann", Secret: "s"},
		{Masters: []string{address(secure)}, Principal: "ann", Token: "t", Expires: now.Add(time.Hour), Authority: root},
	} {
		if err := store.Put(l); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(store.Path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info.Mode(), err)
	}
	for name, row := range map[string]struct {
		at   time.Time
		to   []string // one after the other
		want string   // of the last answer, or of its error
	}{
		"a master gets the secret":            {now, []string{address(plain)}, "Basic YW5uOnM="},
		"its agents don't":                    {now, []string{address(plain), address(agent)}, ""},
		"another cluster gets nothing":        {now, []string{address(other)}, ""},
		"a master with TLS gets the token":    {now, []string{address(secure)}, "Bearer t"},
		"a server without our authority":      {now, []string{address(secure), address(other)}, "http: server gave HTTP response to HTTPS client"},
		"a token that has expired is no help": {now.Add(2 * time.Hour), []string{address(secure)}, "run mezzo login again"},
	} {
		base := &http.Transport{TLSClientConfig: &tls.Config{}}
		client := &http.Client{Transport: &login.Transport{Base: base, Store: store, Now: func() time.Time { return row.at }}}
		got := ""
		for _, host := range row.to {
			resp, err := client.Get("http://" + host)
			if err != nil {
				got = err.Error()
				continue
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil {
				t.Fatal(err)
			}
			got = string(body)
		}
		if row.want == "" && got != "" || !strings.Contains(got, row.want) {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
	if found, err := store.Remove([]string{address(plain)}); !found || err != nil {
		t.Errorf("logged out: %v, %v", found, err)
	}
	if all, err := store.All(); err != nil || len(all) != 1 {
		t.Errorf("left are %d logins, %v", len(all), err)
	}
}

// TestLocal: a user whom a master on this machine trusts needs no login, there and at the other
// machines of the cluster.
func TestLocal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	other := httptest.NewTLSServer(echo())
	t.Cleanup(other.Close)
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw})
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	given := 0
	master := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/login" {
			echo().ServeHTTP(w, r)
			return
		}
		given++
		_ = json.NewEncoder(w).Encode(map[string]any{"principal": "root", "token": fmt.Sprint("t", given), "expires": now.Add(12 * time.Hour).Unix(), "authority": string(root)})
	})}
	done := make(chan error, 1)
	go func() { done <- master.Serve(l) }()
	t.Cleanup(func() { master.Close(); <-done })
	client := &http.Client{Transport: &login.Transport{
		Base: &http.Transport{}, Store: login.Store{Path: filepath.Join(t.TempDir(), "none")}, Now: func() time.Time { return now },
		Local: func(_ context.Context, address string) string {
			if address == "127.0.0.1:5050" {
				return path
			}
			return ""
		},
	}}
	for _, row := range []struct {
		after      time.Duration
		host, want string
	}{
		{0, "127.0.0.1:5050", "Bearer t1"},
		{0, address(other), "Bearer t1 for 127.0.0.1"},
		{0, address(other) + "/redirect", ""},                                   // an agent can't send the user to a master
		{11*time.Hour + time.Minute, address(other), "Bearer t2 for 127.0.0.1"}, // the first ends soon
	} {
		now = now.Add(row.after)
		resp, err := client.Get("http://" + row.host)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || string(body) != row.want {
			t.Errorf("%s after %v: %q, %v, want %q", row.host, row.after, body, err, row.want)
		}
	}
}
