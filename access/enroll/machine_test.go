package enroll_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
)

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// startCluster starts the first master of a cluster and returns its address and its authority.
func startCluster(t *testing.T) (addr string, a *authority.Authority) {
	t.Helper()
	first, err := enroll.Bootstrap(enroll.Config{Dir: t.TempDir(), Names: []string{"master1"}, Log: discardLogger()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	a, sealKey, err := first.Authority()
	if err != nil {
		t.Fatal(err)
	}
	registrar := enroll.NewRegistrar(enroll.RegistrarConfig{
		Authority: a, SealKey: sealKey, Reserved: func() []string { return []string{"master1"} }, Log: discardLogger(),
	})
	mux := http.NewServeMux()
	mux.HandleFunc("/join", registrar.Join)
	mux.HandleFunc("/renew", registrar.Renew)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: mux, ConnContext: channel.ConnContext}
	done := make(chan error, 1)
	go func() {
		done <- s.Serve(channel.NewListener(l, channel.Config{TLS: authority.Server(first.Identity)}, discardLogger()))
	}()
	t.Cleanup(func() { s.Close(); <-done })
	return l.Addr().String(), a
}

// TestJoin checks that an agent joins with a token and keeps its identity across a restart, and that
// only a joining master receives the authority.
func TestJoin(t *testing.T) {
	addr, a := startCluster(t)
	cfg := enroll.Config{
		Dir: filepath.Join(t.TempDir(), "identity"), Names: []string{"host1"}, Masters: func() []string { return []string{addr} },
		Token: a.Token(authority.Agent, tomorrow).String(), Log: discardLogger(),
	}
	joined, err := enroll.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	machine := joined.Identity().Machine
	if machine.Kind != authority.Agent || machine.ID == "" {
		t.Fatalf("joined as %v, want an agent with an ID", machine)
	}
	if _, _, err := joined.Authority(); err == nil {
		t.Error("an agent got the authority")
	}

	// After a restart, the agent needs neither a token nor a master.
	cfg.Token, cfg.Masters = "", nil
	restarted, err := enroll.Open(t.Context(), cfg)
	if err != nil || restarted.Identity().Machine != machine {
		t.Errorf("identity changed after a restart: %v, %v", restarted.Identity().Machine, err)
	}
	if info, err := os.Stat(filepath.Join(cfg.Dir, "node.key")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file mode = %v, %v, want 0600", info.Mode(), err)
	}

	// A second master joins. It has to skip an address where nothing listens, and so many frozen masters
	// that it can't wait for each to time out.
	frozen := testenv.NewProxy(t, addr)
	frozen.Freeze()
	masters := append(slices.Repeat([]string{frozen.Addr()}, int(testenv.Timeout/liveness.CallTimeout)), "127.0.0.1:1", addr)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	second, err := enroll.Open(ctx, enroll.Config{
		Dir: t.TempDir(), Masters: func() []string { return masters },
		Token: a.Token(authority.Master, tomorrow).String(), Log: discardLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if b, _, err := second.Authority(); err != nil || b.Token(authority.Agent, tomorrow) != a.Token(authority.Agent, tomorrow) {
		t.Errorf("the second master can't open the authority: %v", err)
	}
}

// TestRenew checks that Run renews a certificate that is 70 days into its 90-day lifetime, and that
// the machine keeps its ID.
func TestRenew(t *testing.T) {
	addr, a := startCluster(t)
	dir := agedIdentityDir(t, a, 70)
	m, err := enroll.Open(t.Context(), enroll.Config{Dir: dir, Masters: func() []string { return []string{addr} }, Log: discardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); m.Run(ctx) }()
	for deadline := time.Now().Add(20 * time.Second); m.Identity().NeedsRenewal(time.Now()); {
		if time.Now().After(deadline) {
			t.Fatal("the certificate is not renewed")
		}
		<-time.After(20 * time.Millisecond)
	}
	cancel()
	<-done
	if m.Identity().Machine.ID != "a1" {
		t.Errorf("machine after renewal = %v, want agent a1", m.Identity().Machine)
	}
}

// TestNewName checks that Run gets a certificate for a name that the machine did not have when it joined,
// and that the machine keeps its ID.
func TestNewName(t *testing.T) {
	addr, a := startCluster(t)
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir: agedIdentityDir(t, a, 1), Names: []string{"renamed"}, Token: a.Token(authority.Agent, tomorrow).String(),
		Masters: func() []string { return []string{addr} }, Log: discardLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { defer close(done); m.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testenv.Until(t, "the certificate has the new name", func() bool { return m.Identity().HasName("renamed") })
	if m.Identity().Machine.ID != "a1" {
		t.Errorf("the machine is now %v, want agent a1", m.Identity().Machine)
	}
}

// TestJoinErrors checks that Open fails with a helpful error if the join token is missing or wrong.
func TestJoinErrors(t *testing.T) {
	addr, a := startCluster(t)
	_, other := startCluster(t)
	agentToken := a.Token(authority.Agent, tomorrow).String()
	for name, row := range map[string]struct {
		token string
		want  string
	}{
		"no token":       {"", "--join=TOKEN"},
		"not a token":    {"x", "not a join token"},
		"a wrong secret": {agentToken[:len(agentToken)-4] + "aaaa", "not valid any more"}, // a token ends with its secret
		// The machine does not trust the master, so it retries until the deadline.
		"token of another cluster": {other.Token(authority.Agent, tomorrow).String(), "deadline"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err := enroll.Open(ctx, enroll.Config{
			Dir: t.TempDir(), Masters: func() []string { return []string{addr} }, Token: row.token, Log: discardLogger(),
		})
		cancel()
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %s", name, err, row.want)
		}
		refused := errors.Is(err, errs.Invalid) || errors.Is(err, errs.NotFound)
		if wantRefused := row.want != "deadline"; refused != wantRefused {
			t.Errorf("%s: error %v: refused = %v, want %v", name, err, refused, wantRefused)
		}
	}
}

// TestReservedNames checks that an agent gets a certificate for a master's name, however it is
// spelled, only if it runs on that master's machine.
func TestReservedNames(t *testing.T) {
	a, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	registrar := enroll.NewRegistrar(enroll.RegistrarConfig{
		Authority: a, Reserved: func() []string { return []string{"master1.invalid", "192.0.2.9"} },
		Own: []string{"master1.invalid"}, Log: discardLogger(),
	})
	_, csr, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	// Reserved lists the names of all masters, and Own those of the registrar's machine.
	// The registrar's machine is the one that runs the test, and 192.0.2.1 is a remote client. For
	// localIP, prefer the last interface address, which is usually not loopback.
	localIP := "127.0.0.1"
	if localAddrs, err := net.InterfaceAddrs(); err == nil && len(localAddrs) > 0 {
		localIP, _, _ = strings.Cut(localAddrs[len(localAddrs)-1].String(), "/")
	}
	for _, row := range []struct {
		from, name string // the agent's address, and the name that it requests
		want       int
	}{
		{net.JoinHostPort(localIP, "1"), "master1.invalid", http.StatusOK},
		{"192.0.2.1:1", "Master1.invalid", http.StatusBadRequest},
		{"192.0.2.1:1", "master1.invalid.", http.StatusBadRequest},
		{"192.0.2.1:1", "*.invalid", http.StatusBadRequest},
		{"192.0.2.1:1", "::ffff:192.0.2.9", http.StatusBadRequest},
		{"192.0.2.1:1", "agent1.invalid", http.StatusOK},
		{"127.0.0.1:1", "Master1.invalid", http.StatusOK},
	} {
		body, err := json.Marshal(map[string]any{
			"token": a.Token(authority.Agent, tomorrow).String(), "request": string(csr), "names": []string{row.name},
		})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPost, "/join", bytes.NewReader(body))
		r.RemoteAddr = row.from
		w := httptest.NewRecorder()
		registrar.Join(w, r)
		if w.Code != row.want {
			t.Errorf("%s from %s: got %d %s, want %d", row.name, row.from, w.Code, w.Body, row.want)
		}
	}
}

// agedIdentityDir creates an identity directory for agent a1, with a certificate for host1 that was
// signed the given number of days ago. Certificates are due for renewal after 60 days and expire
// after 90.
func agedIdentityDir(t *testing.T, a *authority.Authority, days time.Duration) string {
	t.Helper()
	return identityDir(t, a, time.Now().Add(-days*24*time.Hour))
}

// identityDir is like agedIdentityDir for a certificate that was signed at the given time.
func identityDir(t *testing.T, a *authority.Authority, signed time.Time) string {
	t.Helper()
	dir := t.TempDir()
	key, csr, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	old, err := a.Sign(authority.Machine{Kind: authority.Agent, ID: "a1"}, authority.Request{PublicKey: csr, Names: []string{"host1"}}, signed)
	if err != nil {
		t.Fatal(err)
	}
	trust, err := a.Trust()
	if err != nil {
		t.Fatal(err)
	}
	trustText, err := json.Marshal(trust)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"node.key": key, "node.crt": old, "trust.json": trustText} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestRejoinAfterExpiry checks that a machine whose certificate has expired rejoins with its join token, and
// keeps its ID only if this cluster signed the old certificate.
func TestRejoinAfterExpiry(t *testing.T) {
	addr, ours := startCluster(t)
	_, other := startCluster(t)
	for signer, keepsID := range map[*authority.Authority]bool{ours: true, other: false} {
		m, err := enroll.Open(t.Context(), enroll.Config{
			Dir: agedIdentityDir(t, signer, 100), Token: ours.Token(authority.Agent, tomorrow).String(),
			Masters: func() []string { return []string{addr} }, Log: discardLogger(),
		})
		if err != nil {
			t.Fatal(err)
		}
		// A rejoining machine proves its ID with a voucher: its old key's signature of the request.
		// The voucher must be useless for any other request.
		voucher, _ := m.Identity().Vouch([]byte("one request"))
		if _, ok := signer.Recognize(voucher, []byte("another request")); ok {
			t.Error("a voucher was accepted for a request that the machine did not make")
		}
		go m.Run(t.Context())
		testenv.Until(t, "the agent has a valid certificate", func() bool { return m.Identity().Expires().After(time.Now()) })
		if id := m.Identity().Machine.ID; (id == "a1") != keepsID {
			t.Errorf("ID after rejoining = %s; want the old ID a1: %t", id, keepsID)
		}
	}
}

// TestExpiryInRenewal checks that a machine joins again if its certificate expires while it is trying to renew it.
func TestExpiryInRenewal(t *testing.T) {
	addr, a := startCluster(t)
	// The 90-day certificate has two seconds left. No master is known before it expires, so renewal fails.
	var expiry time.Time
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir:   identityDir(t, a, time.Now().Add(2*time.Second-90*24*time.Hour)),
		Token: a.Token(authority.Agent, tomorrow).String(), Log: discardLogger(),
		Masters: func() []string {
			if time.Now().After(expiry) {
				return []string{addr}
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	expiry = m.Identity().Expires()
	go m.Run(t.Context())
	testenv.Until(t, "the agent has a new certificate", func() bool { return m.Identity().Expires().After(expiry) })
}

// TestCrashInRenewal checks that a machine can start after it crashed between saving its new key and
// its new certificate. It simulates the crash by restoring the old certificate after a renewal.
func TestCrashInRenewal(t *testing.T) {
	addr, a := startCluster(t)
	cfg := enroll.Config{Dir: agedIdentityDir(t, a, 70), Masters: func() []string { return []string{addr} }, Log: discardLogger()}
	path := filepath.Join(cfg.Dir, "node.crt")
	old, _ := os.ReadFile(path)
	m, err := enroll.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	go m.Run(t.Context())
	testenv.Until(t, "the certificate is renewed", func() bool { return !m.Identity().NeedsRenewal(time.Now()) })
	if err := os.WriteFile(path, old, 0o600); err != nil {
		t.Fatal(err)
	}
	// node.crt no longer matches node.key, so Open must fall back to node.pem, which contains both.
	if _, err := enroll.Open(t.Context(), cfg); err != nil {
		t.Error(err)
	}
}

// TestNamesInRenewal checks that a renewing agent keeps its names but cannot add another machine's.
// Its old certificate contains only host1.
func TestNamesInRenewal(t *testing.T) {
	addr, a := startCluster(t)
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir: agedIdentityDir(t, a, 70), Names: []string{"host1", "host2"},
		Masters: func() []string { return []string{addr} }, Log: discardLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	go m.Run(t.Context())
	testenv.Until(t, "the certificate is renewed", func() bool { return !m.Identity().NeedsRenewal(time.Now()) })
	if hasHost1, hasHost2 := m.Identity().HasName("host1"), m.Identity().HasName("host2"); !hasHost1 || hasHost2 {
		t.Errorf("HasName(host1) = %t, HasName(host2) = %t, want true, false", hasHost1, hasHost2)
	}
}

// tomorrow is the expiry of the join tokens in these tests.
var tomorrow = time.Now().Add(authority.TokenLife)

// TestBoundsOfJoin checks that a master applies the bounds before it reads a stranger's token or names.
func TestBoundsOfJoin(t *testing.T) {
	w, body := httptest.NewRecorder(), `{"names": ["`+strings.Repeat("x", 300)+`"]}`
	registrar := enroll.NewRegistrar(enroll.RegistrarConfig{Log: discardLogger()})
	registrar.Join(w, httptest.NewRequest(http.MethodPost, "/join", strings.NewReader(body)))
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "names[0] is too long") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}
