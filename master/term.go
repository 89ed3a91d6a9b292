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
	"mezzo/internal/routes"
	"mezzo/master/core"
	"mezzo/master/gate"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// A master leads in terms. Each term has a new loop, a new core that starts from the registry, and a
// new master ID. All IDs that the master assigns in the term begin with that ID. Between terms the
// master is a follower: it redirects callers to the leader.

// lead contends for a term, serves it to its end, and contends again, until ctx ends or
// an error occurs that another try can't mend.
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

func (m *Master) serveTerm(ctx context.Context, info *v1.MasterInfo, t Term) error {
	defer t.Resign()
	l, err := m.load(info, t)
	if err != nil {
		return err
	}
	m.current.Store(l)
	m.ledOnce.Do(func() { close(m.led) })
	defer m.current.Store(m.follower())
	return m.runLoop(ctx, l, t)
}

// newIdentity returns how this master introduces itself in one term.
func (m *Master) newIdentity() *v1.MasterInfo {
	return identity(uuid.NewString(), m.cfg, m.at, m.deps.Version.GetVersion())
}

// follower returns the loop that stands in between terms. It has ended, so all requests
// to it fail with errStopped.
func (m *Master) follower() *loop {
	l := newLoop(nil, m.log, 0)
	l.info = m.newIdentity()
	close(l.done)
	return l
}

// load returns the loop for term t, whose core starts from the registry. It does not run
// yet.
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
	c, err := core.New(now, m.coreConfig(info, binary.BigEndian.Uint64(id[:8])), saved)
	if err != nil {
		return nil, err
	}
	if m.whitelist != nil {
		c.Step(now, m.whitelist.event())
	}
	l := newLoop(c, m.log, m.cfg.MaxOperatorEventStreamSubscribers)
	l.vault = vault.New(saved.Secrets)
	l.gate = gate.New[output](t, m.cfg.RegistryStoreTimeout, l.commits.Add)
	l.info, l.elected, l.loadTime, l.term = info, now, now.Sub(start), t
	return l, nil
}

// runLoop runs l until its term or ctx ends. It returns an error only if this master
// should not contend again.
func (m *Master) runLoop(ctx context.Context, l *loop, t Term) (err error) {
	m.log.Info("master leads", "id", l.info.GetId(), "advertised", m.advertised)
	over, end := context.WithCancel(ctx)
	defer context.AfterFunc(t.Context(), end)()
	group, over := errgroup.WithContext(over)
	group.Go(func() error { l.gate.Run(over); return nil })
	group.Go(func() error { defer end(); return l.run(over) })
	if err = group.Wait(); err == nil && ctx.Err() == nil {
		m.log.Warn("master stopped leading", "id", l.info.GetId(), "reason", context.Cause(t.Context()))
	}
	if errors.Is(err, errs.Unavailable) { // the next leader may not have this problem
		m.log.Warn("master stopped leading", "id", l.info.GetId(), "err", err)
		return nil
	}
	return err
}

// loadPoll is how often otherLeader looks whether this master has loaded the registry.
const loadPoll = 10 * time.Millisecond

// otherLeader returns the address of the master that leads, or "" if it is this one and it
// can register agents. It waits while there is no such master.
func (m *Master) otherLeader(ctx context.Context) (addr string, err error) {
	for !m.loop().leads() {
		if addr, err = m.contender.OtherLeader(ctx); addr != "" || err != nil {
			return addr, err
		}
		select { // it was elected, and loads the registry
		case <-time.After(loadPoll):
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
	"/join": true, "/renew": true, // also while no master leads: the log may need the machine that joins
}

// redirected answers a request that only the leader can serve, if this master is a
// follower: with 307 to the leader, or 503 if none is known. It reports whether it did.
func (m *Master) redirected(w http.ResponseWriter, r *http.Request) bool {
	if m.loop().leads() || followerPaths[routes.Trim(r.URL.Path, "/master")] {
		return false
	}
	leader := m.contender.Leader()
	if leader == "" || leader == m.advertised {
		w.Header().Set("Retry-After", "1")
		refuse(w, http.StatusServiceUnavailable, "no master leads at this moment; try again in a second")
		return true
	}
	w.Header().Set("Location", "//"+leader+r.URL.RequestURI())
	w.WriteHeader(http.StatusTemporaryRedirect)
	return true
}
