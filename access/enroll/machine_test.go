package enroll_test

// Goal: a machine joins once, is the same one after a restart, renews itself, and learns why
// if it may not. Method: a master's port with a Registrar behind it.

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
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/internal/errs"
	"mezzo/internal/testenv"
)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

// found starts the first master of a cluster and returns its address and its authority.
func found(t *testing.T) (addr string, a *authority.Authority) {
	t.Helper()
	first, err := enroll.Found(enroll.Config{Dir: t.TempDir(), Names: []string{"master1"}, Log: quiet()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	a, lock, err := first.Authority()
	if err != nil {
		t.Fatal(err)
	}
	g := enroll.NewRegistrar(enroll.RegistrarConfig{
		Authority: a, Lock: lock, Reserved: func() []string { return []string{"master1"} }, Log: quiet(),
	})
	mux := http.NewServeMux()
	mux.HandleFunc("/join", g.Join)
	mux.HandleFunc("/renew", g.Renew)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: mux, ConnContext: channel.ConnContext}
	done := make(chan error, 1)
	go func() {
		done <- s.Serve(channel.NewListener(l, channel.Config{TLS: authority.Server(first.Identity)}, quiet()))
	}()
	t.Cleanup(func() { s.Close(); <-done })
	return l.Addr().String(), a
}

func TestJoin(t *testing.T) {
	addr, a := found(t)
	cfg := enroll.Config{
		Dir: filepath.Join(t.TempDir(), "identity"), Names: []string{"host1"}, Masters: func() []string { return []string{addr} },
		Token: a.Token(authority.Agent).String(), Log: quiet(),
	}
	joined, err := enroll.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	machine := joined.Identity().Machine
	if machine.Kind != authority.Agent || machine.ID == "" {
		t.Fatalf("it is %v", machine)
	}
	if _, _, err := joined.Authority(); err == nil {
		t.Error("an agent got the authority")
	}
	cfg.Token, cfg.Masters = "", nil
	again, err := enroll.Open(t.Context(), cfg)
	if err != nil || again.Identity().Machine != machine {
		t.Errorf("after a restart it is %v, %v", again.Identity().Machine, err)
	}
	if info, err := os.Stat(filepath.Join(cfg.Dir, "node.key")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info.Mode(), err)
	}

	second, err := enroll.Open(t.Context(), enroll.Config{
		Dir: t.TempDir(), Masters: func() []string { return []string{"127.0.0.1:1", addr} }, Token: a.Token(authority.Master).String(), Log: quiet(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if b, _, err := second.Authority(); err != nil || b.Token(authority.Agent) != a.Token(authority.Agent) {
		t.Errorf("the second master can't open the authority: %v", err)
	}
}

func TestRenew(t *testing.T) {
	addr, a := found(t)
	dir := signedAgo(t, a, 70)
	m, err := enroll.Open(t.Context(), enroll.Config{Dir: dir, Masters: func() []string { return []string{addr} }, Log: quiet()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); m.Run(ctx) }()
	for deadline := time.Now().Add(20 * time.Second); m.Identity().Renew(time.Now()); {
		if time.Now().After(deadline) {
			t.Fatal("the certificate is not renewed")
		}
		<-time.After(20 * time.Millisecond)
	}
	cancel()
	<-done
	if m.Identity().Machine.ID != "a1" {
		t.Errorf("it is %v now", m.Identity().Machine)
	}
}

func TestRefused(t *testing.T) {
	addr, a := found(t)
	_, other := found(t)
	agent := a.Token(authority.Agent).String()
	for name, row := range map[string]struct {
		token string
		names []string
		want  string
	}{
		"no token":       {"", nil, "--join=TOKEN"},
		"not a token":    {"x", nil, "not a join token"},
		"a wrong secret": {agent[:len(agent)-4] + "aaaa", nil, "not valid any more"},
		// The machine does not trust the master, and goes on looking.
		"of another cluster": {other.Token(authority.Agent).String(), nil, "deadline"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err := enroll.Open(ctx, enroll.Config{
			Dir: t.TempDir(), Names: row.names, Masters: func() []string { return []string{addr} }, Token: row.token, Log: quiet(),
		})
		cancel()
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %s", name, err, row.want)
		}
		if refused := errors.Is(err, errs.Invalid) || errors.Is(err, errs.NotFound); refused == strings.Contains(name, "another") {
			t.Errorf("%s: the class of %v is wrong", name, err)
		}
	}
}

// TestMastersNames: an agent gets a certificate for a master's name on that master's machine
// alone.
func TestMastersNames(t *testing.T) {
	a, err := authority.New(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	g := enroll.NewRegistrar(enroll.RegistrarConfig{
		Authority: a, Reserved: func() []string { return []string{"master1.invalid", "192.0.2.9"} }, Own: []string{"master1.invalid"}, Log: quiet(),
	})
	_, csr, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	here := "127.0.0.1" // or another address of this machine
	if own, err := net.InterfaceAddrs(); err == nil && len(own) > 0 {
		here, _, _ = strings.Cut(own[len(own)-1].String(), "/")
	}
	for _, row := range []struct {
		from, name string
		want       int
	}{
		{net.JoinHostPort(here, "1"), "master1.invalid", http.StatusOK},
		{"192.0.2.1:1", "Master1.invalid", http.StatusBadRequest},
		{"192.0.2.1:1", "master1.invalid.", http.StatusBadRequest},
		{"192.0.2.1:1", "*.invalid", http.StatusBadRequest},
		{"192.0.2.1:1", "::ffff:192.0.2.9", http.StatusBadRequest},
		{"192.0.2.1:1", "agent1.invalid", http.StatusOK},
		{"127.0.0.1:1", "Master1.invalid", http.StatusOK},
	} {
		body, err := json.Marshal(map[string]any{"token": a.Token(authority.Agent).String(), "request": string(csr), "names": []string{row.name}})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPost, "/join", bytes.NewReader(body))
		r.RemoteAddr = row.from
		w := httptest.NewRecorder()
		if g.Join(w, r); w.Code != row.want {
			t.Errorf("%s from %s: %d %s", row.name, row.from, w.Code, w.Body)
		}
	}
}

// signedAgo returns the directory of agent a1, whose certificate was signed some days ago.
func signedAgo(t *testing.T, a *authority.Authority, days time.Duration) string {
	t.Helper()
	dir := t.TempDir()
	key, csr, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	old, err := a.Sign(authority.Machine{Kind: authority.Agent, ID: "a1"}, authority.Request{PublicKey: csr, Names: []string{"host1"}},
		time.Now().Add(-days*24*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"node.key": key, "node.crt": old, "authority.crt": a.Root(), "token.pub": make([]byte, 32)} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestExpired: with a join token, a machine whose certificate has expired gets a new one. It keeps its ID only if
// this cluster signed the old one.
func TestExpired(t *testing.T) {
	addr, ours := found(t)
	_, other := found(t)
	for signer, same := range map[*authority.Authority]bool{ours: true, other: false} {
		m, err := enroll.Open(t.Context(), enroll.Config{
			Dir: signedAgo(t, signer, 100), Token: ours.Token(authority.Agent).String(),
			Masters: func() []string { return []string{addr} }, Log: quiet(),
		})
		if err != nil {
			t.Fatal(err)
		}
		stolen, _ := m.Identity().Vouch([]byte("one request"))
		if _, ok := signer.Recognize(stolen, []byte("another request")); ok {
			t.Error("a voucher counts for a request that the machine did not make")
		}
		go m.Run(t.Context())
		testenv.Until(t, "it has a valid certificate", func() bool { return m.Identity().Expires().After(time.Now()) })
		if id := m.Identity().Machine.ID; (id == "a1") != same {
			t.Errorf("its ID is %s; the same as before: want %t", id, same)
		}
	}
}

// TestCrashInRenewal: a machine starts that had saved its new key, but not yet its new certificate.
func TestCrashInRenewal(t *testing.T) {
	addr, a := found(t)
	cfg := enroll.Config{Dir: signedAgo(t, a, 70), Masters: func() []string { return []string{addr} }, Log: quiet()}
	path := filepath.Join(cfg.Dir, "node.crt")
	old, _ := os.ReadFile(path)
	m, err := enroll.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	go m.Run(t.Context())
	testenv.Until(t, "it is renewed", func() bool { return !m.Identity().Renew(time.Now()) })
	if err := os.WriteFile(path, old, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := enroll.Open(t.Context(), cfg); err != nil {
		t.Error(err)
	}
}

// TestNamesInRenewal: an agent keeps its names, and does not get that of another machine.
func TestNamesInRenewal(t *testing.T) {
	addr, a := found(t)
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir: signedAgo(t, a, 70), Names: []string{"host1", "host2"}, Masters: func() []string { return []string{addr} }, Log: quiet(),
	})
	if err != nil {
		t.Fatal(err)
	}
	go m.Run(t.Context())
	testenv.Until(t, "it is renewed", func() bool { return !m.Identity().Renew(time.Now()) })
	if own, other := m.Identity().HasName("host1"), m.Identity().HasName("host2"); !own || other {
		t.Errorf("it has its own name: %t; that of another: %t", own, other)
	}
}
