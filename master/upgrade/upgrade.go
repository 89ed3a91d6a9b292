// Package upgrade raises the cluster's release, a fact in the replicated log, once all masters and agents run this release. A new
// feature that a machine of the previous release would get wrong waits for that fact. See docs/design/machines.md#upgrades.
package upgrade

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/internal/cadence"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
)

// Deps is what a Gate needs from the leader.
type Deps struct {
	CheckAgents func() error    // as core.Core.CheckAgentsUpgraded
	Raise       func() error    // applies core.RaiseRelease, and waits until that is saved
	Masters     func() []string // "host:port" of the voting masters, this one first
	TLS         *tls.Config     // for calls to masters; nil in a cluster without certificates
}

// Gate knows, during one term, whether the cluster is at this release. It is safe for concurrent use.
type Gate struct {
	deps    Deps
	current atomic.Bool
}

// New returns the Gate of a term. current is what the log says.
func New(d Deps, current bool) *Gate {
	g := &Gate{deps: d}
	g.current.Store(current)
	return g
}

// IsCurrent reports whether the cluster is at this release. No older master or agent takes part from then on. It does not block.
func (g *Gate) IsCurrent() bool { return g.current.Load() }

// RequireCurrent returns an error unless the cluster is at this release, or can be raised to it now. feature names what has to wait,
// such as "internal networks". The error names a machine that is in the way.
//
// Errors: errs.Unsupported.
func (g *Gate) RequireCurrent(ctx context.Context, feature string) error {
	if err := g.raise(ctx); err != nil {
		return fmt.Errorf("you can use %s once all masters and agents are upgraded, but %s: %w", feature, errs.Text(err), errs.Unsupported)
	}
	return nil
}

// interval is the time between two attempts of Run.
const interval = 2 * time.Second

// Run returns when it has raised the cluster's release, or when ctx ends.
func (g *Gate) Run(ctx context.Context) {
	for g.raise(ctx) != nil {
		if cadence.Wait(ctx, interval) != nil {
			return
		}
	}
}

func (g *Gate) raise(ctx context.Context) error {
	if g.IsCurrent() {
		return nil
	}
	if err := g.deps.CheckAgents(); err != nil { // This comes first, because it costs no request.
		return err
	}
	if err := g.checkMasters(ctx); err != nil {
		return err
	}
	if err := g.deps.Raise(); err != nil {
		return err
	}
	g.current.Store(true)
	return nil
}

// checkMasters returns an error unless all other masters are known to run this release. An upgraded master can't go back.
func (g *Gate) checkMasters(ctx context.Context) error {
	others := g.deps.Masters()[1:]
	failures := make([]error, len(others))
	var calls supervise.Group // A silent master must not use up the time of the others.
	for i, addr := range others {
		calls.Go(ctx, func() { failures[i] = g.checkMaster(ctx, addr) })
	}
	calls.Wait()
	return cmp.Or(calls.Err(), cmp.Or(failures...))
}

func (g *Gate) checkMaster(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	scheme := "https://"
	if g.deps.TLS == nil {
		scheme = "http://"
	}
	client := &http.Client{Transport: liveness.Transport(g.deps.TLS)}
	defer client.CloseIdleConnections()
	var c discovery.Cluster
	if err := httpcall.Decode(ctx, client, scheme+addr, httpcall.Request{Path: discovery.Path, MaxBytes: discovery.MaxBytes}, &c); err != nil {
		return fmt.Errorf("master %s does not answer (%s); start it, or let an admin remove it with `mezzo admin replog rm`",
			addr, errs.Text(err))
	}
	if c.APIRevision < discovery.APIRevision {
		return fmt.Errorf("master %s runs an earlier release", addr)
	}
	return nil
}
