package login_test

// These tests check that credentials are sent only to the cluster that they belong to. They use
// servers, with and without TLS, that echo the Authorization header.

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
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

	"mezzo/access/authority"
	"mezzo/client/login"
	"mezzo/internal/testenv"
)

// echo returns a handler that responds with the request's Authorization header. It also issues agent
// tokens of the form "TOKEN for HOST" at /login/agent, and redirects to a master at /redirect.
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

func put(s login.Store, l login.Login) error {
	return s.Update(func(all *login.Contexts) error {
		all.Put(l)
		return nil
	})
}

var errNotMaster = errors.New("not a master")

// rejectMaster is a Transport.VerifyMaster that accepts no server.
func rejectMaster(tls.ConnectionState) error { return errNotMaster }

// wantRejected checks that rejectMaster stops a request to target, a URL without its scheme.
func wantRejected(ctx context.Context, t *testing.T, client *http.Client, target string) {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err == nil {
		resp.Body.Close()
	}
	if !errors.Is(err, errNotMaster) {
		t.Errorf("%s: error %v, want %v", target, err, errNotMaster)
	}
}

// TestTransport checks which credentials each kind of server receives, that the logins file is
// private, and that logins can be replaced.
func TestTransport(t *testing.T) {
	// The servers "plain" and "secure" are the masters of two clusters, without and with TLS. The
	// servers "agent" and "other" appear in no login.
	plain, agent, other, secure := httptest.NewServer(echo()), httptest.NewServer(echo()),
		httptest.NewServer(echo()), httptest.NewTLSServer(echo())
	for _, s := range []*httptest.Server{plain, agent, other, secure} {
		t.Cleanup(s.Close)
	}
	root := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	store := login.Store{Path: filepath.Join(t.TempDir(), "a", "logins.json")}
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	for _, l := range []login.Login{
		{Name: "a", Masters: []string{address(plain)}, Principal: "ann", Secret: "old"}, // replaced by the next login
		{Name: "a", Masters: []string{address(plain)}, Principal: "ann", Secret: "s"},
		{Name: "b", Masters: []string{address(secure)}, Principal: "ann", Token: "t", Expires: now.Add(time.Hour), Authority: root},
	} {
		if err := put(store, l); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(store.Path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("logins file: mode %v, error %v; want mode 0600", info.Mode(), err)
	}

	// Each case gets a new Transport, because a Transport keeps the first login that it uses and
	// assumes that all later hosts belong to that cluster.
	for name, row := range map[string]struct {
		at   time.Time
		to   []string // hosts to send requests to, in order
		want string   // substring of the last response or error; "" requires an empty response
	}{
		"a master gets the secret":         {now, []string{address(plain)}, "Basic YW5uOnM="}, // base64 of "ann:s"
		"an agent gets no secret":          {now, []string{address(plain), address(agent)}, ""},
		"another cluster gets nothing":     {now, []string{address(other)}, ""},
		"a master with TLS gets the token": {now, []string{address(secure)}, "Bearer t"},
		"no fallback to plain HTTP":        {now, []string{address(secure), address(other)}, "http: server gave HTTP response to HTTPS client"},
		"only the master judges a token":   {now.Add(2 * time.Hour), []string{address(secure)}, "Bearer t"},
	} {
		client := &http.Client{Transport: &login.Transport{
			Base: &http.Transport{}, Store: store, Now: func() time.Time { return row.at }, VerifyMaster: func(tls.ConnectionState) error { return nil },
		}}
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
		if row.want == "" && got != "" {
			t.Errorf("%s: got %q, want no credentials", name, got)
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}

	// A listed master with a valid certificate must still pass VerifyMaster.
	client := &http.Client{Transport: &login.Transport{
		Base: &http.Transport{}, Store: store, Now: func() time.Time { return now }, VerifyMaster: rejectMaster,
	}}
	wantRejected(t.Context(), t, client, address(secure))
}

// TestLocal checks that a user with access to a local master's unix socket needs no stored login.
// The transport gets a token through the socket, exchanges it for agent tokens, and renews it before
// it expires.
func TestLocal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ca := must(authority.New())
	agent, root := startMachine(t, ca, authority.Agent, nil, "127.0.0.1"), ca.Root()
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)

	// The master issues the tokens t1, t2, … on its socket. Each is valid for 12 hours.
	issued := 0
	master := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/login" {
			echo().ServeHTTP(w, r)
			return
		}
		issued++
		_ = json.NewEncoder(w).Encode(map[string]any{
			"principal": "root", "token": fmt.Sprint("t", issued), "expires": now.Add(12 * time.Hour).Unix(), "authority": string(root),
		})
	})}
	done := make(chan error, 1)
	go func() { done <- master.Serve(l) }()
	t.Cleanup(func() { master.Close(); <-done })
	client := &http.Client{Transport: &login.Transport{
		Base: &http.Transport{}, Store: login.Store{Path: filepath.Join(t.TempDir(), "none")}, Now: func() time.Time { return now },
		VerifyMaster: rejectMaster, // the only server with TLS is an agent
		Local: func(_ context.Context, address string) string {
			if address == "127.0.0.1:5050" {
				return path
			}
			return ""
		},
	}}
	for _, row := range []struct {
		after time.Duration // how far to advance the clock first
		host  string
		want  string // the Authorization header that the server echoes
	}{
		{0, "127.0.0.1:5050", "Bearer t1"},
		{0, agent, "Bearer t1 for 127.0.0.1"},
		{0, agent + "/redirect", ""},                                   // an agent can't send the user to a master
		{11*time.Hour + time.Minute, agent, "Bearer t2 for 127.0.0.1"}, // t1 expires in less than an hour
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
	// An agent that poses as a master does not get the user's token. A request is meant for a master
	// if its context is marked with ToMaster, or if it goes to the scheduler API.
	wantRejected(login.ToMaster(t.Context()), t, client, agent)
	wantRejected(t.Context(), t, client, agent+"/api/v1/scheduler")
}

// TestOtherMachineGetsNoToken lets a machine with a valid certificate for an agent's address answer there.
// In this test, each agent's machine has the agent's ID.
func TestOtherMachineGetsNoToken(t *testing.T) {
	server := testenv.ServeAsMachine(t, "a", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/login/agent" {
			_, _ = fmt.Fprintf(w, `{"token": "for %[1]s", "machine": %[1]q}`, r.FormValue("agent"))
		} else if r.Header.Get("Authorization") == "Bearer for b" {
			t.Error("machine a has got the token for machine b")
		}
	}))
	master := testenv.ServeAsMachine(t, "master", server.Config.Handler)
	roots := ""
	for _, s := range []*httptest.Server{server, master} {
		roots += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	}
	transport, err := login.NewLoginTransport(login.Login{Masters: []string{address(master)}, Authority: roots, Token: "own"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, agent := range []string{"a", "b"} {
		r, _ := http.NewRequestWithContext(login.ToAgent(t.Context(), agent), http.MethodGet, "http://"+address(server)+"/state", nil)
		resp, err := transport.RoundTrip(r)
		if err == nil {
			resp.Body.Close()
		}
		if (err == nil) != (agent == "a") {
			t.Errorf("a request for agent %s at machine a: got %v", agent, err)
		}
	}
}

// TestWebSocketWithoutMachineID checks that a WebSocket asks for the cluster's certificate also if no token names the agent's machine.
func TestWebSocketWithoutMachineID(t *testing.T) {
	server := testenv.ServeAsMachine(t, "a", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS.NegotiatedProtocol == "" {
			t.Error("the client has offered no ALPN protocols")
		}
	}))
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	transport, err := login.NewLoginTransport(login.Login{Masters: []string{"m:5050"}, Authority: string(root)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address(server), nil)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

// TestNoHome checks that logins are neither read from nor written to the working directory if the
// environment names no home directory.
func TestNoHome(t *testing.T) {
	t.Chdir(t.TempDir())
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("a login from the working directory was used")
		}
	}))
	t.Cleanup(server.Close)
	_, port, _ := net.SplitHostPort(address(server))
	l := login.Login{Masters: []string{address(server)}, Principal: "ann", Secret: "s", Expires: time.Now().Add(time.Hour)}
	store := login.Store{Path: login.DefaultPath(func(string) string { return "" })}
	for _, err := range []error{put(store, l), store.PutLocal(port, l)} {
		if err == nil || !strings.Contains(err.Error(), "HOME") {
			t.Errorf("storing a login: error %v, want one that mentions HOME", err)
		}
	}

	// Plant logins where a Store would look if it fell back to a relative path. The server fails the
	// test if it receives one of them.
	for _, path := range []string{"logins.json", ".config/mezzo/logins.json"} {
		if err := (login.Store{Path: path}).PutLocal(port, l); err != nil {
			t.Fatal(err)
		}
	}
	client := &http.Client{Transport: &login.Transport{Base: &http.Transport{}, Store: store, Now: time.Now}}
	resp, err := client.Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

// TestRequiredNamesSudo checks that the login error suggests sudo only if the user has named no cluster.
func TestRequiredNamesSudo(t *testing.T) {
	for _, masters := range [][]string{nil, {"h1:5050"}} {
		transport := &login.Transport{Store: login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}}
		if err := transport.Select(login.Target{Masters: masters}); err != nil {
			t.Fatal(err)
		}
		got := transport.Required("").Error()
		if strings.Contains(got, "sudo") != (masters == nil) || !strings.Contains(got, "`mezzo login --master=") {
			t.Errorf("masters %q: got %q", masters, got)
		}
	}
}
