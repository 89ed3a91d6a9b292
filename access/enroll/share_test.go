package enroll_test

// Goal: all masters have the same authority, also the one that they had in files before an upgrade, and
// changes of it survive the leader. Method: masters with their ports, an agent, and a log that a map
// stands for.

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/internal/errs"
	"mezzo/internal/testenv"
)

// agreed is a replicated log in which all replicas agree at once.
type agreed struct {
	mu      sync.Mutex
	sealed  []byte
	version uint64
	changed chan struct{} // closed at the next change
	leader  string
	members []enroll.Member
	retired []string // addresses of the replicas that lost their vote
}

// replica is one master's part of the log.
type replica struct {
	*agreed
	addr string
}

func (r replica) Authority(ctx context.Context, version uint64) ([]byte, uint64, error) {
	for {
		r.mu.Lock()
		sealed, now, changed := r.sealed, r.version, r.changed
		r.mu.Unlock()
		if now != version {
			return sealed, now, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, version, context.Cause(ctx)
		}
	}
}

func (r replica) StoreAuthority(_ context.Context, version uint64, sealed []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.leader != r.addr:
		return errs.Unavailable
	case r.version != version:
		return errs.Conflict
	}
	r.sealed, r.version = sealed, r.version+1
	close(r.changed)
	r.changed = make(chan struct{})
	return nil
}

func (r replica) Address() string { return r.addr }

func (r replica) Leader() (string, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader, r.leader == r.addr
}

func (r replica) Members(context.Context) ([]enroll.Member, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members, nil
}

func (r replica) Retire(_ context.Context, addr string) (func(), error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retired = append(r.retired, addr)
	return func() {}, nil
}

// elect makes another master the leader.
func (l *agreed) elect(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leader = addr
}

// server is a running master.
type server struct {
	*enroll.Registrar
	machine *enroll.Machine
	addr    string
	stop    func()
}

// serve starts a master that has an identity.
func serve(t *testing.T, m *enroll.Machine, log *agreed) *server {
	t.Helper()
	a, lock, err := m.Authority()
	if err != nil {
		t.Fatal(err)
	}
	g := enroll.NewRegistrar(enroll.RegistrarConfig{
		Authority: a, Lock: lock, Machine: m, Reserved: func() []string { return nil }, Interval: 100 * time.Millisecond, Log: quiet(),
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &server{g, m, l.Addr().String(), nil}
	mux := http.NewServeMux()
	mux.HandleFunc("/join", g.Join)
	mux.HandleFunc("/renew", g.Renew)
	mux.HandleFunc("/trust", func(w http.ResponseWriter, r *http.Request) {
		if leader, own := (replica{log, s.addr}).Leader(); !own {
			http.Redirect(w, r, "//"+leader+"/trust", http.StatusTemporaryRedirect)
			return
		}
		g.Report(w, r)
	})
	h := &http.Server{Handler: mux, ConnContext: channel.ConnContext}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = h.Serve(channel.NewListener(l, channel.Secure(m.Identity, nil, nil), quiet())) })
	running.Go(func() { g.Follow(ctx, replica{log, s.addr}) })
	s.stop = sync.OnceFunc(func() { cancel(); h.Close(); running.Wait() })
	t.Cleanup(s.stop)
	return s
}

// enlist joins a cluster with a token, and keeps the identity valid.
func enlist(t *testing.T, token authority.Token, masters ...string) *enroll.Machine {
	t.Helper()
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir: t.TempDir(), Masters: func() []string { return masters }, Token: token.String(), Log: quiet(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if token.Kind == authority.Agent {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { defer close(done); m.Run(ctx) }()
		t.Cleanup(func() { cancel(); <-done })
	}
	return m
}

func TestShared(t *testing.T) {
	dir := t.TempDir()
	founder, err := enroll.Found(enroll.Config{Dir: dir, Log: quiet()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	// An upgrade: the log has no authority, and the masters have one in their files, which had another name.
	if err := os.Rename(filepath.Join(dir, "authority.sealed"), filepath.Join(dir, "authority.json")); err != nil {
		t.Fatal(err)
	}
	log := &agreed{changed: make(chan struct{})}
	first := serve(t, founder, log)
	second := serve(t, enlist(t, first.Authority().Token(authority.Master), first.addr), log)
	before := first.Authority().Token(authority.Agent)
	if _, err := first.RotateToken(t.Context(), authority.Agent); !errors.Is(err, errs.Unavailable) {
		t.Errorf("there is no leader, and the authority changes: %v", err)
	}
	log.elect(first.addr)
	agent, stolen := enlist(t, before, first.addr, second.addr), enlist(t, before, second.addr, first.addr)
	log.mu.Lock()
	log.members = []enroll.Member{
		{Kind: authority.Master, Name: first.addr}, {Kind: authority.Master, Name: second.addr},
		{Kind: authority.Agent, ID: agent.Identity().Machine.ID, Name: "host1"},
		{Kind: authority.Agent, ID: stolen.Identity().Machine.ID, Name: "host2"},
	}
	log.mu.Unlock()

	// Each change reaches the other master, and its files.
	after, err := first.RotateToken(t.Context(), authority.Agent)
	if err != nil || after == before {
		t.Fatalf("the token is %v, %v", after, err)
	}
	enlist(t, after, second.addr) // it may not know the new token yet
	testenv.Until(t, "the second master refuses the old join token", func() bool {
		_, err := second.Authority().Admit(before)
		return err != nil
	})
	testenv.Until(t, "its files have the new one", func() bool {
		a, _, err := second.machine.Authority()
		return err == nil && a.Token(authority.Agent) == after
	})
	_, err = enroll.Open(t.Context(), enroll.Config{
		Dir: t.TempDir(), Masters: func() []string { return []string{second.addr} }, Token: before.String(), Log: quiet(),
	})
	if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "not valid any more; get a new one with `mezzo token agent`") {
		t.Errorf("a machine joins with a token that was replaced: %v", err)
	}

	// A rotation begins on one leader and ends on the next.
	old := first.Authority().Signer()
	testenv.Until(t, "the leader knows all machines", func() bool {
		all, err := first.Machines(t.Context())
		known := 0
		for _, s := range all {
			if !s.Seen.IsZero() {
				known++
			}
		}
		return err == nil && known == 5 // two masters, three agents
	})
	if err := first.Rotate(t.Context(), 0, false); err != nil {
		t.Fatal(err)
	}
	first.stop()
	log.elect(second.addr)
	// The first master is switched off now, and the rotation waits for it. It was stolen.
	testenv.Until(t, "the second master has the new authority", func() bool { return second.Authority().Step() != authority.Stable })
	if m, err := second.Revoke(t.Context(), first.addr); err != nil || m.Machine != founder.Identity().Machine {
		t.Errorf("revoked is %v, %v", m, err)
	}
	if _, err := second.Revoke(t.Context(), "host2"); err != nil {
		t.Errorf("revoke an agent: %v", err)
	}
	log.mu.Lock()
	if len(log.retired) != 1 || log.retired[0] != first.addr {
		t.Errorf("replicas without a vote: %q", log.retired)
	}
	log.members = append(log.members[1:2:2], log.members[2:]...)
	log.mu.Unlock()
	if _, err := second.Revoke(t.Context(), second.addr); !errors.Is(err, errs.Conflict) {
		t.Errorf("the leader revokes itself: %v", err)
	}
	testenv.Until(t, "the new authority is the only one, and the agent and the master have its certificates", func() bool {
		a := second.Authority()
		return a.Step() == authority.Stable && a.Signer() != old &&
			agent.Identity().Report().Signer == a.Signer() && second.machine.Identity().Report().Signer == a.Signer()
	})
	if stolen.Identity().Report().Signer != old {
		t.Error("a revoked agent got a new certificate")
	}
	if !agent.Identity().Revoked(stolen.Identity().Machine) || !agent.Identity().Revoked(founder.Identity().Machine) {
		t.Error("the agent does not know who was revoked")
	}
}
