package master

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
	"mezzo/master/gate"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// A term is one period in which this master is the leader. Each term has a new loop, a new core
// that starts from the registry, and a new master ID. All IDs that the master assigns in the term
// begin with that ID. Between terms the master is a follower and redirects callers to the leader.

// lead repeatedly runs for election and serves the resulting term. It returns when ctx ends or a
// permanent error occurs.
func (m *Master) lead(ctx context.Context) error {
	for {
		info := m.newIdentity()
		t, err := m.contender.Contend(ctx, info)
		if err == nil {
			err = m.serveTerm(ctx, info, t)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		}
	}
}

// serveTerm loads the registry and acts as the leader until t ends. The master is then a follower
// again.
func (m *Master) serveTerm(ctx context.Context, info *v1.MasterInfo, t Term) error {
	defer t.Resign()
	l, err := m.load(info, t)
	if err != nil {
		return err
	}
	m.current.Store(l)
	m.firstTermOnce.Do(func() { close(m.firstTerm) })
	defer m.current.Store(m.followerLoop())
	return m.runLoop(ctx, l, t)
}

// newIdentity returns a MasterInfo with a fresh master ID, for use in one term.
func (m *Master) newIdentity() *v1.MasterInfo {
	return newMasterInfo(uuid.NewString(), m.cfg, m.advertisedAddr, m.deps.Version.GetVersion())
}

// followerLoop returns the placeholder that serves as the current loop between terms. It has no core
// and is marked as done, so all requests to it fail with errStopped.
func (m *Master) followerLoop() *loop {
	l := newLoop(nil, m.log, 0)
	l.info = m.newIdentity()
	close(l.done)
	return l
}

// load reads the registry and creates the core and the loop for term t. It does not start the loop.
func (m *Master) load(info *v1.MasterInfo, t Term) (*loop, error) {
	start, saved := time.Now(), registry.NewState()
	for c, err := range t.Load() {
		if err == nil {
			err = saved.Add(c)
		}
		if err != nil {
			return nil, fmt.Errorf("load registry: %w", err)
		}
	}
	now := time.Now()
	id, err := uuid.Parse(info.GetId())
	if err != nil {
		return nil, err
	}
	seed := binary.BigEndian.Uint64(id[:8]) // for the allocator; the master ID is a random UUID
	c, err := core.New(now, m.coreConfig(info, seed), saved)
	if err != nil {
		return nil, err
	}
	l := newLoop(c, m.log, m.cfg.MaxOperatorEventStreamSubscribers)
	l.vault = vault.New(saved.Secrets)
	// The gate holds back the core's effects until the registry writes before them are durable.
	l.gate = gate.New[output](t, m.cfg.RegistryStoreTimeout, l.commits.Add)
	l.info = info
	l.elected = now
	l.loadTime = now.Sub(start)
	l.term = t
	return l, nil
}

// runLoop runs l until its term or ctx ends. It returns an error only if this master
// should not run for election again.
func (m *Master) runLoop(ctx context.Context, l *loop, t Term) (err error) {
	m.log.Info("master leads", "id", l.info.GetId(), "advertised", m.advertised)
	// Give the new core the current agent whitelist. No later change is missed, because changes go to
	// m.current, which is already l.
	if m.whitelist != nil {
		l.apply(request{event: m.whitelist.event()})
	}
	// termCtx ends when ctx or the term ends, or when the loop exits.
	termCtx, cancel := context.WithCancel(ctx)
	unregisterCancel := context.AfterFunc(t.Context(), cancel)
	defer unregisterCancel()
	group, termCtx := errgroup.WithContext(termCtx)
	group.Go(func() error { l.gate.Run(termCtx); return nil })
	group.Go(func() error { defer cancel(); return l.run(termCtx) })
	if err = group.Wait(); err == nil && ctx.Err() == nil {
		m.log.Warn("master stopped leading", "id", l.info.GetId(), "reason", context.Cause(t.Context()))
	}
	// A transient failure, such as a registry write that timed out, ends only this term.
	if errors.Is(err, errs.Unavailable) {
		m.log.Warn("master stopped leading", "id", l.info.GetId(), "err", err)
		return nil
	}
	return err
}

// loadPollInterval is how often otherLeader checks whether this master has loaded the registry.
const loadPollInterval = 10 * time.Millisecond

// otherLeader returns the leader's address, or "" if this master is the leader and is ready to
// register agents. It blocks until one of the two is true.
func (m *Master) otherLeader(ctx context.Context) (addr string, err error) {
	for !m.loop().leads() {
		if addr, err = m.contender.OtherLeader(ctx); addr != "" || err != nil {
			return addr, err
		}
		select { // this master was elected, but is still loading the registry
		case <-time.After(loadPollInterval):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	return "", nil
}

// followerPaths are the paths that followers serve themselves.
//
// Source: mesos master.cpp, where these endpoints are not redirected.
var followerPaths = map[string]bool{
	"/health": true, "/flags": true, "/version": true, "/help": true, "/redirect": true,
	"/metrics": true, "/metrics/snapshot": true, "/system/stats": true, "/logging/toggle": true,
	"/files/browse": true, "/files/read": true, "/files/download": true, "/files/debug": true,
	"/login": true, "/login/oidc": true, "/login/agent": true,
	"/join": true, "/renew": true, // without a leader too: the machine that needs a certificate may be needed for a quorum
}

// redirectIfFollower handles a request that only the leader can serve when this master is a
// follower. It redirects to the leader with 307, or responds with 503 if no leader is known. It
// reports whether it wrote a response.
func (m *Master) redirectIfFollower(w http.ResponseWriter, r *http.Request) bool {
	if m.loop().leads() || followerPaths[httpserve.Normalize(r.URL.Path, "/master")] {
		return false
	}
	leader := m.contender.Leader()
	// This master may be named as the leader while it is not serving a term, for example while it
	// loads the registry. Don't redirect the client back here.
	if leader == "" || leader == m.advertised {
		w.Header().Set("Retry-After", "1")
		httpserve.Refuse(w, http.StatusServiceUnavailable, "no master leads at this moment; try again in a second")
		return true
	}
	w.Header().Set("Location", "//"+leader+r.URL.RequestURI())
	w.WriteHeader(http.StatusTemporaryRedirect)
	return true
}
