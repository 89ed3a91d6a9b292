package enroll

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
)

// RotateToken replaces the join token for machines of kind k, and returns the new token. Like the
// other methods in this file, it serves an operator's call and works only on the leader.
func (g *Registrar) RotateToken(ctx context.Context, k authority.Kind) (authority.Token, error) {
	err := g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.RotateToken(k), nil })
	return g.Authority().Token(k), err
}

// Rotate begins to replace the cluster's certificate authority, or speeds up a rotation that is
// under way. notice is the minimum duration of each step. If skipSilent is set, the rotation does
// not wait for machines that have stopped reporting; they have to join again.
func (g *Registrar) Rotate(ctx context.Context, notice time.Duration, skipSilent bool) error {
	return g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) {
		return a.Rotate(time.Now(), notice, skipSilent)
	})
}

// Machines returns the state of all machines. Only the leader can answer.
//
// Errors: errs.Unavailable if this master does not lead.
func (g *Registrar) Machines(ctx context.Context) ([]MachineState, error) {
	g.mu.Lock()
	l := g.log
	g.mu.Unlock()
	if l == nil { // the replicated log is not available until Follow starts
		return nil, fmt.Errorf("this master is starting; try again in a second: %w", errs.Unavailable)
	}
	members, err := l.Members(ctx)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reports.states(g.Authority(), members, time.Now()), nil
}

// Revoke makes the cluster refuse a machine's certificate and sign no new ones for it. name is the machine's ID, a
// prefix of the ID, or its name, and must match only one machine. A master is first removed from the log's voters,
// because once it is revoked, the others may lack the quorum to remove it.
//
// Errors: errs.NotFound; errs.Conflict if several machines match, or if it is this master.
func (g *Registrar) Revoke(ctx context.Context, name string) (MachineState, error) {
	all, err := g.Machines(ctx)
	if err != nil {
		return MachineState{}, err
	}
	m, err := findMachine(all, name)
	if err != nil {
		return m, err
	}
	if self := g.cfg.Machine; self != nil && self.Identity().Machine.ID == m.ID {
		return m, fmt.Errorf("this master leads, and can't revoke itself: stop it, and revoke it through another master: %w", errs.Conflict)
	}
	if m.Kind == authority.Master && m.member { // a master that still belongs to the cluster; its Name is its address
		readmit, err := g.log.Retire(ctx, m.Name)
		if err != nil {
			return m, err
		}
		defer readmit() // afterwards, a replacement master at this address may become a voter
	}
	return m, g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Revoke(m.ID, time.Now()) })
}

// minPrefix is the minimum length of an ID prefix that can name a machine.
const minPrefix = 4

// findMachine returns the one unrevoked machine whose ID, ID prefix or name matches name.
func findMachine(all []MachineState, name string) (MachineState, error) {
	var found []MachineState
	for _, s := range all {
		if s.ID == "" || s.Revoked { // the ID is unknown for a master that has never reported
			continue
		}
		if s.ID == name { // an exact ID wins, because an agent could name itself after another machine's ID
			return s, nil
		}
		if s.Name == name || len(name) >= minPrefix && strings.HasPrefix(s.ID, name) {
			found = append(found, s)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return MachineState{}, fmt.Errorf("%d machines match %q; name one by its ID, which `mezzo authority` shows: %w",
			len(found), name, errs.Conflict)
	case slices.ContainsFunc(all, func(s MachineState) bool { return s.Revoked && (s.ID == name || s.Name == name) }):
		return MachineState{}, fmt.Errorf("%s is already revoked: %w", name, errs.Conflict)
	}
	return MachineState{}, fmt.Errorf("no machine %q has a certificate; `mezzo authority` lists them: %w", name, errs.NotFound)
}
