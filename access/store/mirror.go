package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// MirrorConfig describes the Mirror of an agent.
type MirrorConfig struct {
	Dir     string      // where the copy is saved
	TLS     *tls.Config // for calls to masters, with the agent's certificate
	Masters []string    // the masters to ask about secrets, after the one that the agent is attached to
	Log     *slog.Logger
}

const viewFile = "access.json" // in MirrorConfig.Dir

// Mirror holds the masters' View on an agent, and asks a master about secrets. It implements
// guard.Cluster, and is safe for concurrent use.
type Mirror struct {
	*feed
	cfg     MirrorConfig
	client  *http.Client
	checker *password.Checker[access.Caller]
	master  atomic.Pointer[string] // the master that the agent attached to last; nil before the first
	unsaved chan struct{}          // has a value if the copy on disk may be older than the View

	mu sync.Mutex // held while the View is replaced
}

// parallelQuestions is how many secrets an agent asks its masters about at a time.
const parallelQuestions = 2

// OpenMirror reads the agent's copy of the View. Without a usable one, the Mirror accepts no login until
// a master has answered. Run saves the changes.
func OpenMirror(cfg MirrorConfig) *Mirror {
	m := &Mirror{
		feed: newFeed(), cfg: cfg, client: newClient(cfg.TLS), checker: password.NewChecker[access.Caller](parallelQuestions),
		unsaved: make(chan struct{}, 1),
	}
	text, err := os.ReadFile(filepath.Join(cfg.Dir, viewFile))
	if err == nil {
		err = m.Receive(text)
	}
	if err == nil {
		<-m.unsaved
	} else if !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("the agent's copy of the rules is unusable; it accepts no credentials until a master sends them", "err", err)
	}
	return m
}

// Run saves each new View until ctx ends, and retries if the disk is full. The agent's link does not
// wait for the disk.
func (m *Mirror) Run(ctx context.Context) {
	const retryInterval = 5 * time.Second
	for ctx.Err() == nil || len(m.unsaved) > 0 {
		select {
		case <-m.unsaved:
		case <-ctx.Done():
			continue // save a last change
		}
		path := filepath.Join(m.cfg.Dir, viewFile)
		if err := atomicfile.Write(path, m.View().Encode(), 0o600); err != nil {
			_ = os.Remove(path) // an outdated copy would revive ended logins after a restart
			m.cfg.Log.Debug("can't save the rules; retrying", "err", err)
			if pause.For(ctx, retryInterval) != nil {
				return
			}
			m.markUnsaved()
		}
	}
}

func (m *Mirror) markUnsaved() {
	select {
	case m.unsaved <- struct{}{}:
	default:
	}
}

// Attached records that the agent has attached to a master.
func (m *Mirror) Attached(master string) { m.master.Store(&master) }

// Receive puts an encoded View from the leader in force.
//
// Errors: errs.Invalid.
func (m *Mirror) Receive(text []byte) error {
	v, err := directory.DecodeView(text)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.publish(v)
	m.setReady()
	m.markUnsaved()
	return nil
}

// passwordQuestion is the body of POST /access/password.
type passwordQuestion struct {
	Principal string     `json:"principal"`
	Secret    []byte     `json:"secret"`
	From      netip.Addr `json:"from,omitzero"` // the agent's client
	Version   uint64     `json:"version"`       // of the agent's View; a master that is behind must not answer
}

// passwordAnswer is the answer to a passwordQuestion. It holds nothing that the agent could log in with.
type passwordAnswer struct {
	Right       bool         `json:"right"`
	Level       access.Level `json:"access,omitempty"`
	Generation  uint64       `json:"generation,omitempty"`
	WaitSeconds int          `json:"wait_seconds,omitempty"` // not 0: the client or the agent has sent too many wrong secrets
}

// maxQuestionBytes limits the principal and the secret of a passwordQuestion together.
const maxQuestionBytes = 8 << 10

// Generated implements guard.Cluster. An agent has no hashes, so it can't tell.
func (*Mirror) Generated(_, _ string) (c access.Caller, right bool) { return access.Caller{}, false }

// Password implements guard.Cluster. The Mirror remembers the answer, in memory only, until the login changes.
func (m *Mirror) Password(ctx context.Context, q password.Question) (c access.Caller, right bool, err error) {
	v := m.View()
	if v.Version == 0 || len(q.Principal)+len(q.Secret) > maxQuestionBytes {
		return access.Caller{}, false, nil
	}
	account, known := v.Accounts[q.Principal]
	q.Stamp = fmt.Sprint(account.Generation, known)
	return m.checker.Check(ctx, q, func() (access.Caller, bool, error) {
		question := passwordQuestion{Principal: q.Principal, Secret: []byte(q.Secret), From: q.From, Version: v.Version}
		a, err := liveness.First(ctx, m.masters(), func(ctx context.Context, master string) (a passwordAnswer, err error) {
			err = post(ctx, m.client, master, "/access/password", question, &a)
			return a, err
		})
		switch {
		case err != nil:
			m.cfg.Log.Debug("no master has checked a secret", "err", err)
			return access.Caller{}, false, fmt.Errorf("the agent can't reach a master to check the secret; try again: %w", errs.Unavailable)
		case a.WaitSeconds > 0:
			return access.Caller{}, false, guard.ThrottledError{Seconds: a.WaitSeconds}
		}
		return access.Caller{Principal: q.Principal, Level: a.Level, Generation: a.Generation}, a.Right, nil
	})
}

func (m *Mirror) masters() []string {
	first := m.master.Load()
	if first == nil {
		return m.cfg.Masters
	}
	others := slices.DeleteFunc(slices.Clone(m.cfg.Masters), func(addr string) bool { return addr == *first })
	return append([]string{*first}, others...)
}
