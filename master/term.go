package master

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/liveness"
	"mezzo/master/core"
	"mezzo/master/history"
	"mezzo/master/httpapi"
	"mezzo/master/loop"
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
	m.release.Store(m.newGate(l, startsCurrent(t)))
	h := history.Begin(t.Context(), t, m.deps.proofKey(), m.log)
	m.history.Store(h)
	m.current.Store(l)
	m.firstTermOnce.Do(func() { close(m.firstTerm) })
	err = m.runLoop(ctx, l, t)
	h.End(ctx)
	// A transient failure, such as a registry write that timed out, ends only this term.
	if errors.Is(err, errs.Unavailable) {
		m.log.Warn("master stopped leading", "id", info.GetId(), "err", err)
		return nil
	}
	return err
}

// newIdentity returns a MasterInfo with a fresh master ID, for use in one term.
func (m *Master) newIdentity() *v1.MasterInfo {
	return newMasterInfo(uuid.NewString(), m.cfg, m.advertisedAddr, m.deps.Version.GetVersion())
}

// load reads the registry and creates the loop for term t. It does not start the loop.
func (m *Master) load(info *v1.MasterInfo, t Term) (*loop.Loop, error) {
	id, err := uuid.Parse(info.GetId())
	if err != nil {
		return nil, err
	}
	seed := binary.BigEndian.Uint64(id[:8]) // for the allocator; the master ID is a random UUID
	cfg := m.cfg.Core(info, seed)
	cfg.Limits = m.ledger.Settings()
	if m.deps.Clock != nil {
		cfg.Clock = m.deps.Clock()
	}
	cfg.Release, cfg.ProofKey, cfg.MasterNetworks = m.deps.Version.GetGitTag(), m.deps.proofKey(), m.networks()
	return loop.Load(loop.Config{
		Core:         cfg,
		StoreTimeout: m.cfg.RegistryStoreTimeout,
		MaxWatchers:  m.cfg.MaxOperatorEventStreamSubscribers,
		Ledger:       m.ledger,
		EventOf:      httpapi.EventOf,
	}, t, m.log)
}

// runLoop runs l and the components until the term or ctx ends, or one of them fails.
func (m *Master) runLoop(ctx context.Context, l *loop.Loop, t Term) (err error) {
	m.log.Info("master leads", "id", l.Status().Info.GetId(), "advertised", m.advertised)
	// Give the new core the current agent whitelist. No later change is missed, because changes go to
	// m.current, which is already l.
	var initial []core.Event
	if m.whitelist != nil {
		initial = append(initial, m.whitelist.event())
	}
	if m.IsCurrent() { // The log of a new cluster does not say so yet.
		initial = append(initial, core.RaiseRelease{})
	}
	if m.deps.KeptPorts != nil {
		initial = append(initial, core.KeepPorts(m.deps.KeptPorts()))
	}
	// termCtx ends when ctx or the term ends, or when the loop exits.
	termCtx, cancel := context.WithCancel(ctx)
	unregisterCancel := context.AfterFunc(t.Context(), cancel)
	defer unregisterCancel()
	group, termCtx := errgroup.WithContext(termCtx)
	for _, c := range m.deps.Components {
		group.Go(func() error { return c.run(termCtx, m.deps.Supervisor, l.Status().Info) })
	}
	if r := m.deps.Registrar; r != nil {
		group.Go(func() error { reportRevocations(termCtx, r, l); return nil })
	}
	if m.contender != nil {
		group.Go(func() error { m.resignIfStuck(termCtx, l, t); return nil })
		group.Go(func() error { m.release.Load().Run(termCtx); return nil })
		group.Go(func() error { return m.history.Load().Run(termCtx) })
	}
	err = l.Run(termCtx, initial...)
	cancel()
	if m.contender != nil { // another master may lead before the components have ended
		m.current.Store(loop.Follower(m.newIdentity(), m.log))
	}
	// The loop's error comes first, because it may have caused that of a component.
	if err = cmp.Or(err, group.Wait()); err == nil && ctx.Err() == nil {
		m.log.Warn("master stopped leading", "id", l.Status().Info.GetId(), "reason", context.Cause(t.Context()))
	}
	return err
}

// stuckTimeout is how long a leader's loop may make no progress. The longest steps, such as the removal of a framework with
// 100,000 tasks, take a fraction of it.
const stuckTimeout = liveness.StuckAfter

// resignIfStuck ends term t if its loop gets stuck before ctx ends. Other goroutines renew the lease and send heartbeats,
// so no other master would take over. This master contends again only if the loop resumes.
//
// The only master of a cluster does not resign, because a new term would only add to its work.
func (m *Master) resignIfStuck(ctx context.Context, l *loop.Loop, t Term) {
	for l.AwaitStuck(ctx, m.stuckTimeout) == nil {
		if m.contender.Alone() {
			continue
		}
		l.Abandon()
		t.Resign()
		// This comes last, because the loop may be stuck in a write to the log.
		m.log.Error("master resigns, because its loop is stuck: save `mezzo admin profile goroutine "+m.advertised+"` for a bug report, "+
			"and restart this master", "for", m.stuckTimeout)
		m.stuckTimeout *= 2 // if the loop was only slow, the next term may repeat its step
		return
	}
}

// loadPollInterval is how often otherLeader checks whether this master has loaded the registry.
const loadPollInterval = 10 * time.Millisecond

// otherLeader returns the leader's address, or "" if this master is the leader and is ready to
// register agents. It blocks until one of the two is true.
//
// Errors: errLoading if ctx ends while this master is elected; those of Contender.OtherLeader.
func (m *Master) otherLeader(ctx context.Context) (addr string, err error) {
	for elected := false; !m.loop().Status().Leads(); elected = true {
		switch addr, err = m.contender.OtherLeader(ctx); {
		case elected && err != nil && ctx.Err() != nil:
			return "", errLoading
		case addr != "" || err != nil:
			return addr, err
		}
		select { // this master was elected, but is still loading the registry
		case <-time.After(loadPollInterval):
		case <-ctx.Done():
			return "", errLoading
		}
	}
	return "", nil
}
