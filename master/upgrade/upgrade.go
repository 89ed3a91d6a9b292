// Package upgrade tells the leader whether all machines of its cluster run this release. A new feature that a machine of the previous
// release would get wrong calls Gate.Require before it stores anything. See docs/design/machines.md#upgrades.
package upgrade

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"iter"
	"net/http"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/wire/features"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
	"mezzo/master/core"
	"mezzo/master/registry"
	"mezzo/master/upgrade/lenders"
)

// Gate knows where the leader finds the cluster's machines.
type Gate struct {
	Snapshot func() (*core.Snapshot, error) // the leader's view of the agents
	Masters  func() []string                // "host:port" of all masters, this one first
	TLS      *tls.Config                    // for calls to masters; nil in a cluster without certificates
}

// Require returns an error unless all masters and all registered agents are known to run 0.4.0, or a later release. feature names
// what has to wait, such as "Unix users for accounts".
//
// An agent of the previous release can still join later, or return from being unreachable. So a feature that such an agent would get
// wrong must also check features.IsBefore04 where the master sends work to an agent.
//
// Errors: errs.Unsupported if a machine runs the previous release; errs.Unavailable if the release of a machine is not known.
func (g Gate) Require(ctx context.Context, feature string) error {
	return g.require(ctx, feature, discovery.Revision04, features.IsBefore04)
}

// RequireCurrent is Require for a feature of this release.
func (g Gate) RequireCurrent(ctx context.Context, feature string) error {
	return g.require(ctx, feature, discovery.APIRevision, features.IsBefore05)
}

// require returns an error unless all masters serve the revision of the API, and no agent's release lacks the feature.
func (g Gate) require(ctx context.Context, feature string, revision int, lacks func(release string) bool) error {
	outdated := func(machine string) error {
		return fmt.Errorf("%s runs a release without %s; upgrade all masters and agents first: %w", machine, feature, errs.Unsupported)
	}
	unknown := func(machine, why string) error {
		return fmt.Errorf("can't tell whether %s knows %s, because %s; try again when it is back, or remove it: %w",
			machine, feature, why, errs.Unavailable)
	}
	s, err := g.Snapshot()
	if err != nil {
		return err
	}
	for i := range s.Agents {
		if a := &s.Agents[i]; lacks(a.Release) {
			return outdated("agent " + a.Info.GetHostname())
		}
	}
	masters := g.Masters()
	revisions, failures := make([]int, len(masters)), make([]error, len(masters))
	var calls supervise.Group // A silent master must not use up the time of the others.
	for i, addr := range masters {
		calls.Go(ctx, func() { revisions[i], failures[i] = g.revisionOf(ctx, addr) })
	}
	calls.Wait()
	if err := calls.Err(); err != nil {
		return err
	}
	var doubt error // Some callers accept it, so it must not hide an outdated master.
	for i, addr := range masters {
		if failures[i] != nil {
			doubt = cmp.Or(doubt, unknown("master "+addr, "it does not answer ("+errs.Text(failures[i])+")"))
		} else if revisions[i] < revision {
			return outdated("master " + addr)
		}
	}
	if doubt == nil && len(s.Recovered) > 0 {
		return unknown("agent "+s.Recovered[0].GetHostname(), "it has not yet connected to this leader")
	}
	return doubt
}

// CheckTerm returns an error if this master must leave the lead to a master of 0.3.0, because a role has begun to lend its guarantee
// during the upgrade. If no such master answers, a cluster without a leader would be worse, so this one leads, and reports the role.
// lends is then true, and the caller asks again from time to time.
//
// Errors: errs.Unsupported.
func (g Gate) CheckTerm(ctx context.Context, variables iter.Seq2[registry.Change, error]) (lends bool, _ error) {
	roles := lenders.In(variables)
	if len(roles) == 0 {
		return false, nil
	}
	for _, addr := range g.Masters()[1:] { // the first is this one
		if revision, err := g.revisionOf(ctx, addr); err == nil && revision < discovery.Revision04 {
			return true, fmt.Errorf("%s, so master %s must lead. To go on with the upgrade, %s. If that master can't lead, stop it: %w",
				lenders.Describe(roles), addr, lenders.Advise(roles), errs.Unsupported)
		}
	}
	return true, nil
}

// revisionOf asks a master for the revision of its API.
func (g Gate) revisionOf(ctx context.Context, addr string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	scheme := "https://"
	if g.TLS == nil {
		scheme = "http://"
	}
	client := &http.Client{Transport: liveness.Transport(g.TLS)}
	defer client.CloseIdleConnections()
	var c discovery.Cluster
	err := httpcall.Decode(ctx, client, scheme+addr, httpcall.Request{Path: discovery.Path, MaxBytes: discovery.MaxBytes}, &c)
	return c.APIRevision, err
}
