package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/store"
	"mezzo/agent"
	"mezzo/backup"
	"mezzo/client/election"
	"mezzo/master"
	"mezzo/master/ensemble"
)

// startAccessStore sets d.AccessStore, which holds the cluster's logins and rules, and runs it until stop is
// called. It does nothing if the master has no certificate (m is nil).
func startAccessStore(
	ctx context.Context, c *master.Config, m *enroll.Machine, ens *ensemble.Ensemble, d *master.Deps,
) (stop func(), err error) {
	if m == nil {
		return func() {}, nil
	}
	d.MasterTLS = tlsToMasters(m)
	d.AccessStore, err = store.Open(store.Config{
		Dir: identityDir(c.WorkDir, authority.Master), ID: m.Identity().Machine.ID, SealKey: *d.SealKey,
		TLS: d.MasterTLS, Rules: c.Guard.Rules,
		Credentials: c.Guard.Credentials,
		Log:         d.Log.With("component", "access"), Audit: cmp.Or(d.Audit, d.Log.With("component", "audit")),
		Trail:    d.Trail,
		Restored: func() time.Time { return backup.Paused(ens.State()).Time() },
	}, ens.Logins())
	if err != nil {
		return nil, fmt.Errorf("configure master: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { d.AccessStore.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}, nil
}

// followsMasters reports whether an agent with a certificate applies the masters' logins and rules. One
// that requires no login does not, because its executors would count as anonymous callers.
func followsMasters(g guard.Config) bool { return g.Login != guard.Logins{} }

// openMirror returns an agent's copy of the logins and rules, and saves its changes until ctx ends. It
// returns nil if the agent does not apply them.
func openMirror(ctx context.Context, c agent.Config, m *enroll.Machine, masters election.Detector, log *slog.Logger) *store.Mirror {
	if !followsMasters(c.Guard) {
		return nil
	}
	mirror := store.OpenMirror(store.MirrorConfig{
		Dir: identityDir(c.WorkDir, authority.Agent), TLS: authority.Client(m.Identity, authority.Master),
		Masters: election.Listed(masters), Log: log.With("component", "access"),
	})
	go mirror.Run(ctx)
	return mirror
}
