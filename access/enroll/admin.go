package enroll

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/api/lazy"
	"mezzo/api/mezzo/failure"
)

// RotateToken invalidates all join tokens for machines of kind k, and returns a new one. Like the
// other methods in this file, it serves an operator's call and works only on the leader.
func (g *Registrar) RotateToken(ctx context.Context, k authority.Kind) (authority.Token, error) {
	err := g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.RotateToken(k), nil })
	return g.Authority().Token(k, time.Now().Add(authority.TokenLife)), err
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
	members, err := g.members(ctx)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reports.states(g.Authority(), members, time.Now()), nil
}

var errStarting = fmt.Errorf("this master is starting; try again in a second: %w", errs.Unavailable)

// members returns the machines that this master's replica of the log knows.
func (g *Registrar) members(ctx context.Context) ([]Member, error) {
	g.mu.Lock()
	l := g.log
	g.mu.Unlock()
	if l == nil { // the replicated log is not available until Follow starts
		return nil, errStarting
	}
	return l.Members(ctx)
}

// Revoke makes the cluster refuse a machine's certificate and sign no new ones for it. name is the machine's ID, a
// prefix of the ID, or its name, and must match only one machine. A whole ID need not be known to the masters.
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
	return m, g.revoke(ctx, m)
}

// RemoveMaster takes the vote from the master at an address, and revokes all machines that were last a master there.
//
// Errors: errs.NotFound if there is nothing to do; errs.Conflict if it is this master; errs.Unavailable.
func (g *Registrar) RemoveMaster(ctx context.Context, address string) error {
	all, err := g.Machines(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(m MachineState) bool {
		return m.Kind != authority.Master || m.Name != address || m.Revoked && !m.member
	})
	if len(all) == 0 {
		return fmt.Errorf("no master at %q has a vote or a certificate; `mezzo admin replog status` lists them: %w", address, errs.NotFound)
	}
	return g.revoke(ctx, all...)
}

// revoke revokes machines. A master is first removed from the log's voters, because once it is revoked, the
// others may lack the quorum to remove it.
func (g *Registrar) revoke(ctx context.Context, machines ...MachineState) error {
	if self := g.cfg.Machine; self != nil && slices.ContainsFunc(machines, func(m MachineState) bool {
		return m.ID == self.Identity().Machine.ID
	}) {
		return fmt.Errorf("this master leads, and can't remove itself: stop it, and repeat the command: %w", errs.Conflict)
	}
	if i := slices.IndexFunc(machines, func(m MachineState) bool { return m.Kind == authority.Master && m.member }); i >= 0 {
		readmit, err := g.log.Retire(ctx, machines[i].Name)
		if err != nil {
			return err
		}
		defer readmit() // afterwards, a replacement master at this address may become a voter
	}
	return g.update(ctx, func(a *authority.Authority) (_ *authority.Authority, err error) {
		for _, m := range machines {
			if m.ID == "" || a.Revoked(m.ID) { // the ID is unknown for a master that has never reported
				continue
			}
			if a, err = a.Revoke(m.ID, time.Now()); err != nil {
				return nil, err
			}
		}
		return a, nil
	})
}

// idPattern matches the IDs that machines get when they join, with a token or with a certificate of the site.
var idPattern = lazy.Regexp(`^([a-z2-7]{26}|\S{1,255}\.(master|agent))$`)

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
		if s.Name == name && name != "" || len(name) >= minPrefix && strings.HasPrefix(s.ID, name) {
			found = append(found, s)
		}
	}
	if members := slices.DeleteFunc(slices.Clone(found), func(s MachineState) bool { return !s.member }); len(members) == 1 {
		found = members // a name means the machine that has it now, not one that had it before
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return MachineState{}, failure.Invalid.Errorf("%d machines match %q; name one by its ID, which `mezzo admin authority` shows: %w",
			len(found), name, errs.Conflict)
	case slices.ContainsFunc(all, func(s MachineState) bool { return s.Revoked && (s.ID == name || s.Name == name) }):
		return MachineState{}, fmt.Errorf("%s is already revoked: %w", name, errs.Conflict)
	case idPattern().MatchString(name):
		return MachineState{Machine: authority.Machine{ID: name}}, nil
	}
	return MachineState{}, fmt.Errorf("no machine %q is known; `mezzo admin authority` lists them, "+
		"and others can be revoked by their whole ID: %w", name, errs.NotFound)
}
