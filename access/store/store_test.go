package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

var quiet = slog.New(slog.DiscardHandler)

// fakeLog is a Log whose only replica is this master's.
type fakeLog struct {
	leader string // "self", another address, or "" for none
	// storing, if it is set, runs at the start of Store.
	storing atomic.Pointer[func()]

	mu      sync.Mutex
	sealed  []byte
	version uint64
}

func (l *fakeLog) Get() ([]byte, uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sealed, l.version
}

func (l *fakeLog) Wait(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func (l *fakeLog) Store(_ context.Context, version uint64, sealed []byte) error {
	if f := l.storing.Swap(nil); f != nil {
		(*f)()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if version != l.version {
		return errs.Unavailable
	}
	l.sealed = sealed
	l.version++
	return nil
}

func (l *fakeLog) Leader() (string, bool) { return l.leader, l.leader == "self" }

// start runs a Store whose credentials file has the login "ann secret", until the test ends or stop is called.
func start(t *testing.T, dir string, l Log) (st *Store, stop func()) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(path, []byte("ann secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	st, err := Open(Config{Dir: dir, ID: "m1", Credentials: path, TLS: &tls.Config{InsecureSkipVerify: true}, Log: quiet, Audit: quiet}, l)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { st.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return st, stop
}

// newGuard returns the guard of a closed server. It accepts every bearer token as one for the principal of
// that name, with the generation 0.
func newGuard(t *testing.T, c guard.Cluster, credentials string) *guard.Guard {
	t.Helper()
	g, err := guard.New(guard.Config{Login: guard.Logins{Read: true}, Credentials: credentials}, guard.Deps{
		Log: quiet, Audit: quiet, Cluster: c, Token: func(name string) (access.Caller, error) { return access.Caller{Principal: name}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// enter returns the status for a request with a secret, or with a token if secret is empty.
func enter(g *guard.Guard, principal, secret string) int {
	r, w := httptest.NewRequest(http.MethodGet, "/state", nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+principal)
	if secret != "" {
		r.SetBasicAuth(principal, secret)
	}
	g.Enter(w, r, access.Path{Area: access.Read})
	return w.Code
}

// TestNewMachinesFailClosed checks that a master or an agent without a copy accepts no login, because
// its own file may be old and the token may have ended.
func TestNewMachinesFailClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, _ := start(t, t.TempDir(), &fakeLog{})
		damaged := t.TempDir()
		if err := os.WriteFile(filepath.Join(damaged, viewFile), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		for name, c := range map[string]guard.Cluster{
			"master": st, "agent": OpenMirror(MirrorConfig{Dir: t.TempDir()}), "damaged agent": OpenMirror(MirrorConfig{Dir: damaged, Log: quiet}),
		} {
			for _, secret := range []string{"", "secret"} {
				if status := enter(newGuard(t, c, ""), "ann", secret); status != http.StatusServiceUnavailable {
					t.Errorf("%s, secret %q: %d", name, secret, status)
				}
			}
		}
	})
}

// TestStoredState checks what a leader stores, and that its copy survives a log that is empty or behind.
func TestStoredState(t *testing.T) {
	dir, log := t.TempDir(), &fakeLog{leader: "self"}
	st, stop := start(t, dir, log)
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	view, _, _ := st.ForAgents()
	if hash := st.state().Accounts["ann"].Login.Hash; !password.MatchesSlow(hash, "secret") || strings.Contains(string(view), hash) {
		t.Errorf("the hash is %s, and agents get %s", hash, view)
	}
	before, _ := log.Get()
	if err := st.change(t.Context(), directory.Remove("ann")); err != nil {
		t.Fatal(err)
	}
	stop()
	for name, log := range map[string]*fakeLog{"empty": {leader: "self"}, "behind": {leader: "self", sealed: before, version: 1}} {
		st, stop := start(t, dir, log)
		testenv.Until(t, "the log has the copy", func() bool { return st.versionInLog() == st.state().Version })
		if status := enter(newGuard(t, st, ""), "ann", "secret"); status != http.StatusUnauthorized {
			t.Errorf("the log is %s: the removed login gets %d", name, status)
		}
		stop()
	}
	st, _ = start(t, dir, &fakeLog{leader: "self", sealed: []byte("sealed with another key"), version: 1})
	if err := st.change(t.Context(), directory.SetLocked("ann", true)); !errors.Is(err, errs.Corrupt) {
		t.Errorf("the master overwrites what it can't read: %v", err)
	}
}

// TestGuessesOfAgents checks that a stolen agent gets few guesses, which lock out nobody at the master.
func TestGuessesOfAgents(t *testing.T) {
	st, _ := start(t, t.TempDir(), &fakeLog{leader: "self"})
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	g, r := newGuard(t, st, ""), httptest.NewRequest(http.MethodPost, "/", nil)
	guesses := 0
	for ; guesses < 100; guesses++ {
		q := password.Question{Principal: "ann", Secret: fmt.Sprint(guesses), From: netip.AddrFrom4([4]byte{10, 0, 0, byte(guesses)})}
		if _, err := g.CheckForAgent(r, "a1", q); errors.As(err, new(guard.ThrottledError)) {
			break
		}
	}
	if guesses == 100 {
		t.Error("the agent can guess without limit")
	}
	if status := enter(g, "ann", "secret"); status != http.StatusOK {
		t.Errorf("a framework on the agent's machine gets %d", status)
	}
}

// TestGuessesAtAgents checks that a stranger gets no more guesses by trying many agents, and that users can still log in there.
func TestGuessesAtAgents(t *testing.T) {
	st, _ := start(t, t.TempDir(), &fakeLog{leader: "self"})
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	api := NewAPI(st, newGuard(t, st, ""), nil)
	view, _, _ := st.ForAgents()
	newAgent := func(n int) *guard.Guard {
		master := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.RemoteAddr = fmt.Sprintf("10.0.0.%d:1", n)
			from := channel.Addr{Machine: authority.Machine{Kind: authority.Agent, ID: fmt.Sprint("a", n)}}
			api.CheckPassword(w, r.WithContext(channel.ConnContext(r.Context(), connFrom{addr: from})))
		}))
		t.Cleanup(master.Close)
		m := OpenMirror(MirrorConfig{
			Dir: t.TempDir(), TLS: &tls.Config{InsecureSkipVerify: true}, Masters: []string{master.Listener.Addr().String()}, Log: quiet,
		})
		if err := m.Receive(view); err != nil {
			t.Fatal(err)
		}
		return newGuard(t, m, "")
	}
	logIn := func(agent *guard.Guard, from, secret string) error {
		r := httptest.NewRequest(http.MethodGet, "/state", nil)
		r.RemoteAddr = from
		_, err := agent.CheckPassword(r, "ann", secret)
		return err
	}
	agents, answered := []*guard.Guard{newAgent(1), newAgent(2), newAgent(3), newAgent(4)}, 0
	for n := range 40 {
		if !errors.As(logIn(agents[n/10], "192.0.2.1:1", fmt.Sprint(n)), new(guard.ThrottledError)) {
			answered++
		}
	}
	if answered < 5 || answered >= 20 { // more than five only on a slow machine
		t.Errorf("the stranger got %d guesses", answered)
	}
	if err := logIn(agents[0], "192.0.2.2:1", "secret"); err != nil {
		t.Errorf("the user is locked out: %v", err)
	}
}

// connFrom is a connection that only has a remote address.
type connFrom struct {
	net.Conn
	addr net.Addr
}

func (c connFrom) RemoteAddr() net.Addr { return c.addr }

// TestHalfWrittenFile checks that a text counts only once it has stayed for two looks.
func TestHalfWrittenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ann 1\nbob 1\n")
	f, err := openFiles(Config{Credentials: path, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		text string
		want int
	}{{"ann 1\n", 2}, {"ann 1\nbob 1\neve 1\n", 2}, {"ann 1\nbob 1\neve 1\n", 3}, {"{", 3}, {"{", 3}} {
		write(step.text)
		f.reload()
		if len(f.credentials) != step.want {
			t.Errorf("step %d: %d logins, want %d", i, len(f.credentials), step.want)
		}
	}
}

// TestChangeOfEndedLogin checks that a thief's change of the secret, which waits behind the admin's reset of
// that secret, does not undo the reset.
func TestChangeOfEndedLogin(t *testing.T) {
	log := &fakeLog{leader: "self"}
	st, _ := start(t, t.TempDir(), log)
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	g := newGuard(t, st, "")
	var thief sync.WaitGroup
	log.storing.Store(new(func() {
		thief.Go(func() {
			r := httptest.NewRequest(http.MethodPost, "/password", strings.NewReader(`{"name": "ann", "old_secret": "secret"}`))
			r.SetBasicAuth("ann", "secret")
			g.Serve(httptest.NewRecorder(), r, access.Path{}, NewAPI(st, g, nil).ChangePassword)
		})
		testenv.Until(t, "the thief's change waits for the log", func() bool {
			stacks := make([]byte, 1<<20)
			return strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "(*API).change(")
		})
	}))
	secret, hash := password.Generate()
	if err := st.change(t.Context(), directory.SetSecret("ann", hash)); err != nil {
		t.Fatal(err)
	}
	thief.Wait()
	if status := enter(g, "ann", secret); status != http.StatusOK {
		t.Errorf("the secret that the admin set gets %d", status)
	}
}

// TestGuessesLockOutNoGeneratedSecret checks that a task can't cut off a framework that shares its address.
// A chosen secret must still wait, also while the master has only fast hashes of its file.
func TestGuessesLockOutNoGeneratedSecret(t *testing.T) {
	preview, _ := start(t, t.TempDir(), &fakeLog{})
	preview.setReady() // as a first leader does, before it has stored its file
	st, _ := start(t, t.TempDir(), &fakeLog{leader: "self"})
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	generated, hash := password.Generate()
	if err := st.change(t.Context(), directory.Add("spark", directory.Login{Hash: hash, Level: access.Framework})); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		store             *Store
		principal, secret string
		want              int
	}{
		{st, "spark", generated, http.StatusOK},
		{st, "ann", "secret", http.StatusTooManyRequests},
		{preview, "ann", "secret", http.StatusTooManyRequests},
	} {
		g, guess := newGuard(t, row.store, ""), 0
		testenv.Until(t, "guesses are throttled", func() bool {
			guess++
			return enter(g, row.principal, fmt.Sprint(guess)) == http.StatusTooManyRequests
		})
		if status := enter(g, row.principal, row.secret); status != row.want {
			t.Errorf("%s gets %d, want %d", row.principal, status, row.want)
		}
	}
}
