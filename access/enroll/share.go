package enroll

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/access/authority"
	"mezzo/internal/errs"
)

// Log is a Registrar's interface to the masters' replicated log, which stores the sealed authority.
type Log interface {
	// Authority waits until the sealed authority in this master's replica has a version other than the given one.
	// It returns the authority and its current version. Version 0 means that none is stored.
	Authority(ctx context.Context, version uint64) (sealed []byte, now uint64, err error)
	// StoreAuthority replaces the sealed authority if it still has that version.
	//
	// Errors: errs.Conflict if it has another one; errs.Unavailable if this master does not lead.
	StoreAuthority(ctx context.Context, version uint64, sealed []byte) error
	// Address returns the "host:port" of this master's replica.
	Address() string
	// Leader returns the address of the master that leads, and whether it is this one. It is
	// empty if none is known.
	Leader() (addr string, own bool)
	// Members returns the machines that belong to the cluster.
	Members(ctx context.Context) ([]Member, error)
	// Retire removes the replica at addr from the voters, and waits until that change is final. A replica at that
	// address can become a voter again after readmit is called.
	Retire(ctx context.Context, addr string) (readmit func(), err error)
}

// duties is how many times per RegistrarConfig.Interval the loop in Follow checks for work.
const duties = 10

// Follow keeps the authority and this master's certificate up to date, until ctx ends. On the leader
// it also advances rotations.
func (g *Registrar) Follow(ctx context.Context, l Log) {
	g.mu.Lock()
	g.log = l
	g.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		g.watch(ctx, l)
	}()
	defer func() { <-ended }()
	var reportAt, renewAt time.Time
	for {
		now := time.Now()
		if now.After(renewAt) && g.due(now) {
			if err := g.renewOwn(now); err != nil {
				g.cfg.Log.Error("this master's certificate can't be renewed", "err", err)
				renewAt = now.Add(lastRetry)
			}
		}
		leader, own := l.Leader()
		g.lead(ctx, l, own, now)
		if !own && leader != "" && now.After(reportAt) {
			wait, err := g.report(ctx, l.Address(), leader)
			if err != nil {
				g.cfg.Log.Debug("this master can't report to the leader", "leader", leader, "err", err)
			}
			reportAt = now.Add(wait)
		}
		select {
		case <-time.After(g.cfg.Interval / duties):
		case <-ctx.Done():
			return
		}
	}
}

// watch adopts each version of the authority that appears in the log.
func (g *Registrar) watch(ctx context.Context, l Log) {
	for version := uint64(0); ; {
		sealed, now, err := l.Authority(ctx, version)
		if err != nil {
			if ctx.Err() == nil {
				g.cfg.Log.Error("changes of the authority can't be read", "err", err)
			}
			return
		}
		version = now
		g.changing.Lock()
		if err := g.adopt(sealed, version); err != nil {
			g.cfg.Log.Error("the authority in the log is not used; "+
				"if this master has another key, remove its identity directory and join again", "err", err)
		}
		g.changing.Unlock()
	}
}

// adopt decrypts an authority that was read from the log, and makes it the current one. It ignores one that is
// older than the current one, because a replica sees old versions while it catches up. The caller holds
// g.changing.
func (g *Registrar) adopt(sealed []byte, version uint64) error {
	if version == 0 {
		return nil
	}
	a, err := authority.Open(sealed, g.cfg.Lock)
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.version, g.logged = max(g.version, version), max(g.logged, a.Version())
	g.mu.Unlock()
	if a.Version() < g.Authority().Version() {
		return nil
	}
	return g.use(a, sealed)
}

// use makes authority a the current one, and saves it to disk if its version has changed.
func (g *Registrar) use(a *authority.Authority, sealed []byte) error {
	before := g.current.Swap(a)
	if g.cfg.Machine == nil || a.Version() == before.Version() {
		return nil
	}
	trust, err := a.Trust()
	if err != nil {
		return err
	}
	return g.cfg.Machine.adopt(trust, sealed)
}

// lead performs the leader's duties: it stores the authority if the log lacks it, records the masters' addresses,
// and advances a rotation. If leads is false, it only discards the machines' reports.
func (g *Registrar) lead(ctx context.Context, l Log, leads bool, now time.Time) {
	g.mu.Lock()
	switch {
	case !leads:
		g.roll = roll{shortest: g.cfg.Interval}
	case g.roll.since.IsZero():
		g.roll.since = now
	}
	if leads && g.cfg.Machine != nil {
		i := g.cfg.Machine.Identity()
		r := i.Report()
		r.Address = l.Address()
		g.roll.put(reported{i.Machine, r, now})
	}
	seats, due := g.roll.seats(), g.roll.due(g.Authority(), now)
	g.mu.Unlock()
	if !leads {
		return
	}
	err := g.change(ctx, func(a *authority.Authority) (*authority.Authority, error) {
		for _, s := range seats {
			a = a.Seat(s)
		}
		return a, nil
	})
	if err != nil && !errors.Is(err, errs.Unavailable) {
		g.cfg.Log.Warn("the authority can't be stored in the log; retrying", "err", err)
	}
	if err != nil || !due {
		return
	}
	members, err := l.Members(ctx)
	if err != nil {
		return // this master stopped leading
	}
	g.mu.Lock()
	ready := g.roll.ready(g.Authority(), members, now)
	g.mu.Unlock()
	if !ready {
		return
	}
	err = g.change(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Advance(now), nil })
	if err != nil {
		g.cfg.Log.Warn("the authority can't be rotated further; retrying", "err", err)
		return
	}
	g.cfg.Log.Info("the rotation of the authority made a step", "now", string(g.Authority().Step()))
}

// maxConflicts is how often change tries again because the log had a newer version.
const maxConflicts = 5

// change replaces the authority with what f returns, in the log and on this master.
//
// Errors: errs.Unavailable if this master does not lead; errors of f.
func (g *Registrar) change(ctx context.Context, f func(*authority.Authority) (*authority.Authority, error)) error {
	g.changing.Lock()
	defer g.changing.Unlock()
	g.mu.Lock()
	l := g.log
	g.mu.Unlock()
	if l == nil {
		return fmt.Errorf("this master is starting; try again in a second: %w", errs.Unavailable)
	}
	for attempt := 0; ; attempt++ {
		a, err := f(g.Authority())
		if err != nil {
			return err
		}
		g.mu.Lock()
		version, stored := g.version, g.logged >= a.Version()
		g.mu.Unlock()
		if stored {
			return nil
		}
		sealed, err := a.Seal(g.cfg.Lock)
		if err != nil {
			return err
		}
		err = l.StoreAuthority(ctx, version, sealed)
		if err == nil {
			g.mu.Lock()
			g.logged = a.Version()
			g.mu.Unlock()
			return g.use(a, sealed)
		}
		if !errors.Is(err, errs.Conflict) || attempt == maxConflicts {
			return fmt.Errorf("store the authority: %w", err)
		}
		sealed, version, err = l.Authority(ctx, version)
		if err == nil {
			err = g.adopt(sealed, version)
		}
		if err != nil {
			return err
		}
	}
}

// RotateToken replaces the join token for machines of kind k, and returns the new token.
func (g *Registrar) RotateToken(ctx context.Context, k authority.Kind) (authority.Token, error) {
	err := g.change(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.RotateToken(k), nil })
	return g.Authority().Token(k), err
}

// Rotate begins to replace the authority. See authority.Authority.Rotate.
func (g *Registrar) Rotate(ctx context.Context, notice time.Duration, skip bool) error {
	return g.change(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Rotate(time.Now(), notice, skip) })
}

// Machines returns the state of all machines. Only the leader can answer.
//
// Errors: errs.Unavailable if this master does not lead.
func (g *Registrar) Machines(ctx context.Context) ([]MachineState, error) {
	g.mu.Lock()
	l := g.log
	g.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("this master is starting; try again in a second: %w", errs.Unavailable)
	}
	members, err := l.Members(ctx)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.roll.states(g.Authority(), members, time.Now()), nil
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
	m, err := find(all, name)
	if err != nil {
		return m, err
	}
	if own := g.cfg.Machine; own != nil && own.Identity().Machine.ID == m.ID {
		return m, fmt.Errorf("this master leads, and can't revoke itself: stop it, and revoke it through another master: %w", errs.Conflict)
	}
	if m.Kind == authority.Master && m.member {
		readmit, err := g.log.Retire(ctx, m.Name)
		if err != nil {
			return m, err
		}
		defer readmit()
	}
	return m, g.change(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Revoke(m.ID, time.Now()) })
}

// minPrefix is the minimum length of an ID prefix that can name a machine.
const minPrefix = 4

// due reports whether this master needs a new certificate.
func (g *Registrar) due(now time.Time) bool {
	if g.cfg.Machine == nil {
		return false
	}
	i := g.cfg.Machine.Identity()
	return i.Renew(now) || i.Report().Signer != g.Authority().Signer()
}

// renewOwn renews this master's certificate. Every master has the authority, so it signs the certificate itself.
func (g *Registrar) renewOwn(now time.Time) error {
	m := g.cfg.Machine
	key, csr, err := authority.NewKey()
	if err != nil {
		return err
	}
	reply, err := g.sign(g.Authority(), m.Identity().Machine, request{Request: string(csr), Names: m.cfg.Names}, &http.Request{}, now)
	if err != nil {
		return err
	}
	return m.keep(key, reply)
}

// report tells the leader which certificate this master has. It returns when to do so again.
func (g *Registrar) report(ctx context.Context, own, leader string) (time.Duration, error) {
	if g.cfg.Machine == nil {
		return reportInterval, nil
	}
	r := g.cfg.Machine.Identity().Report()
	r.Address = own
	b, err := g.cfg.Machine.report(ctx, leader, r)
	if err != nil {
		return reportInterval, err
	}
	return b.interval(), nil
}

// find returns the machine that an operator named.
func find(all []MachineState, name string) (MachineState, error) {
	var found []MachineState
	for _, s := range all {
		if s.ID != "" && !s.Revoked && s.ID == name { // an agent chooses its name, and may have chosen this ID
			return s, nil
		}
		if s.ID != "" && !s.Revoked && (s.Name == name || len(name) >= minPrefix && strings.HasPrefix(s.ID, name)) {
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
		return MachineState{}, fmt.Errorf("%s is revoked already: %w", name, errs.Conflict)
	}
	return MachineState{}, fmt.Errorf("no machine %q has a certificate; `mezzo authority` lists them: %w", name, errs.NotFound)
}

// bulletin is the leader's answer to a machine's report.
type bulletin struct {
	authority.Trust
	Signer         authority.Fingerprint `json:"signer"`          // the authority that signs; machines renew certificates of others
	IntervalMillis int64                 `json:"interval_millis"` // until the next report
}

// maxReportBytes bounds the texts in a report, which the leader remembers.
const maxReportBytes = 1 << 10

// Report serves POST /trust on the leader: a machine says which certificate it has, and learns which
// others to trust.
func (g *Registrar) Report(w http.ResponseWriter, r *http.Request) {
	var q authority.Report
	if !decode(w, r, &q) {
		return
	}
	m, err := caller(r)
	if err != nil {
		http.Error(w, errs.Text(err), http.StatusForbidden)
		return
	}
	if len(q.Signer)+len(q.Newest)+len(q.Address) > maxReportBytes {
		http.Error(w, "the report is too long", http.StatusBadRequest)
		return
	}
	a := g.Authority()
	var b bulletin
	if b.Trust, err = a.Trust(); err != nil {
		http.Error(w, errs.Text(err), http.StatusInternalServerError)
		return
	}
	b.Signer = a.Signer()
	g.mu.Lock()
	g.roll.put(reported{m, q, time.Now()})
	b.IntervalMillis = g.roll.interval().Milliseconds()
	g.mu.Unlock()
	respond(w, b)
}
