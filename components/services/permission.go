package services

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/grant"
	"mezzo/components/services/core"
)

// renewalInterval is how old the stored sight of a person with single sign-on must be before a read renews it. It
// keeps reads from writing to the log.
const renewalInterval = time.Hour

// delegate makes the tenant act with d from now on.
func (t *tenant) delegate(d access.Delegation) {
	t.header.Delegation = d
	t.delegation.Store(&d)
}

// renew records that the owner, who uses single sign-on, has called again, perhaps with another level.
func (t *tenant) renew(c access.Caller) {
	old := t.header.Delegation.SignOn
	if old == nil || c.Principal != t.id.principal {
		return
	}
	d := t.term.guard.Delegate(c, time.Now())
	interval := min(renewalInterval, t.term.cfg.SignOnLifetime/2)
	if s := d.SignOn; s != nil && (s.Level != old.Level || s.Generation != old.Generation || s.Seen.Sub(old.Seen) > interval) {
		t.delegate(d)
		t.dirty = true
	}
}

// resolve returns the caller that d stands for, if it may have a framework in the tenant's role. Any goroutine may
// call it.
//
// Errors: errs.Forbidden; errs.Unavailable.
func (t *tenant) resolve(ctx context.Context, d access.Delegation) (access.Caller, error) {
	c, err := t.term.guard.Resolve(ctx, d, time.Now(), t.term.cfg.SignOnLifetime)
	if err != nil {
		return access.Caller{}, err
	}
	return c, t.require(c, access.Need{Action: access.RegisterFrameworks, Object: access.Object{Value: t.id.role}})
}

// require returns an errs.Forbidden with the reason and the fix if c lacks a permission.
func (t *tenant) require(c access.Caller, n access.Need) error {
	if d := t.term.guard.Policy().Decide(c, n); !d.Allowed {
		return fmt.Errorf("%s%s: %w", d, d.Fix(), errs.Forbidden)
	}
	return nil
}

// launcher is like resolve, but also requires that the caller may run services at all. What one task needs is
// checked at plan time, and by the master and the agent at its launch.
func (t *tenant) launcher(ctx context.Context, d access.Delegation) (access.Caller, error) {
	c, err := t.resolve(ctx, d)
	if err != nil {
		return access.Caller{}, err
	}
	if err := t.require(c, access.Need{Action: access.ManageServices, Object: access.Services(t.id.principal)}); err != nil {
		return access.Caller{}, err
	}
	nobody := func(p *grant.Permission) bool { return !p.GetOthersAllowed() && len(p.GetAllowed()) == 0 }
	if slices.ContainsFunc(t.term.guard.Policy().Grant(c).GetUsers(), nobody) {
		return c, t.require(c, access.Need{Action: access.RunTasks})
	}
	return c, nil
}

// actor returns the caller for one call of the tenant to the master. After a revocation that is a caretaker, so
// that the framework still sees its tasks and can stop them. Any goroutine may call it.
//
// Errors: errs.Unavailable.
func (t *tenant) actor(ctx context.Context) (access.Caller, error) {
	c, err := t.resolve(ctx, *t.delegation.Load())
	if errors.Is(err, errs.Forbidden) {
		return access.Caller{Principal: t.id.principal, Caretaker: true}, nil
	}
	return c, err
}

// recheck informs the core if the tenant has lost or regained the permission to launch tasks.
func (t *tenant) recheck(ctx context.Context) {
	if !t.records.exists() {
		return
	}
	var reason string
	switch _, err := t.launcher(ctx, t.header.Delegation); {
	case errors.Is(err, errs.Unavailable): // the master refuses launches for the same reason
		return
	case err != nil:
		reason = errs.Text(err)
	case t.header.TornDown:
		reason = "an operator removed the framework of these services; `mezzo up` starts them again"
	case t.framework != nil:
		reason = t.framework.refusal
	}
	if reason != t.blocked {
		t.log.Info("the permission to launch tasks has changed", "blocked", reason)
		t.blocked = reason
		t.handle(core.Blocked{Reason: reason})
	}
}
