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
	Authority(ctx context.Context, version uint64) (sealed []byte, current uint64, err error)
	// StoreAuthority replaces the sealed authority if it still has that version.
	//
	// Errors: errs.Conflict if the version differs; errs.Unavailable if this master does not lead.
	StoreAuthority(ctx context.Context, version uint64, sealed []byte) error
	// Address returns the "host:port" of this master's replica.
	Address() string
	// Leader returns the address of the master that leads, and whether it is this one. It is
	// empty if none is known.
	Leader() (addr string, isSelf bool)
	// Members returns the machines that belong to the cluster.
	Members(ctx context.Context) ([]Member, error)
	// Retire removes the replica at addr from the voters, and waits until that change is final. A replica at that
	// address can become a voter again after readmit is called.
	Retire(ctx context.Context, addr string) (readmit func(), err error)
}

// ticksPerInterval is how many times per RegistrarConfig.Interval the loop in Follow checks for work.
const ticksPerInterval = 10

// Follow runs a master's background work until ctx is done. It applies changes of the authority from
// the replicated log and renews this master's certificate. A follower also reports to the leader,
// and the leader advances rotations of the root certificate (see authority.Step).
func (g *Registrar) Follow(ctx context.Context, l Log) {
	g.mu.Lock()
	g.log = l
	g.mu.Unlock()
	watchDone := make(chan struct{})
	go func() {
		defer close(watchDone)
		g.watch(ctx, l)
	}()
	defer func() { <-watchDone }()
	var reportAt, renewAt time.Time
	for {
		now := time.Now()
		if now.After(renewAt) && g.needsRenewal(now) {
			if err := g.renewOwn(now); err != nil {
				g.cfg.Log.Error("this master's certificate can't be renewed", "err", err)
				renewAt = now.Add(maxBackoff)
			}
		}
		if m := g.cfg.Machine; m != nil {
			if err := m.retrySave(); err != nil {
				g.cfg.Log.Debug("the authority still can't be saved; retrying", "err", err)
			}
		}
		leader, isLeader := l.Leader()
		g.leaderTick(ctx, l, isLeader, now)
		if !isLeader && leader != "" && now.After(reportAt) {
			wait, err := g.report(ctx, l.Address(), leader)
			if err != nil {
				g.cfg.Log.Debug("this master can't report to the leader", "leader", leader, "err", err)
			}
			reportAt = now.Add(wait)
		}
		select {
		case <-time.After(g.cfg.Interval / ticksPerInterval):
		case <-ctx.Done():
			return
		}
	}
}

// watch applies each version of the authority that appears in the log.
func (g *Registrar) watch(ctx context.Context, l Log) {
	for version := uint64(0); ; {
		sealed, latest, err := l.Authority(ctx, version)
		if err != nil {
			if ctx.Err() == nil {
				g.cfg.Log.Error("changes of the authority can't be read", "err", err)
			}
			return
		}
		version = latest
		g.changeMu.Lock()
		if err := g.applyFromLog(sealed, version); err != nil {
			g.cfg.Log.Error("the authority in the log is not used; "+
				"if this master has another key, remove its identity directory and join again", "err", err)
		}
		g.changeMu.Unlock()
	}
}

// applyFromLog decrypts an authority that was read from the log, and makes it the current one. It ignores one that is
// older than the current one, because a replica sees old versions while it catches up. The caller holds
// g.changeMu.
func (g *Registrar) applyFromLog(sealed []byte, version uint64) error {
	if version == 0 {
		return nil
	}
	a, err := authority.Open(sealed, g.cfg.Lock)
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.logVersion, g.storedVersion = max(g.logVersion, version), max(g.storedVersion, a.Version())
	g.mu.Unlock()
	if a.Version() < g.Authority().Version() {
		return nil
	}
	return g.setCurrent(a, sealed)
}

// setCurrent makes authority a the current one, and saves it to disk if its version has changed.
func (g *Registrar) setCurrent(a *authority.Authority, sealed []byte) error {
	before := g.current.Swap(a)
	if g.cfg.Machine == nil || a.Version() == before.Version() {
		return nil
	}
	trust, err := a.Trust()
	if err != nil {
		return err
	}
	return g.cfg.Machine.updateTrust(trust, sealed)
}

// leaderTick performs the leader's duties: it stores the authority if the log lacks it, records the masters' addresses,
// and advances a rotation. If isLeader is false, it only discards the machines' reports.
func (g *Registrar) leaderTick(ctx context.Context, l Log, isLeader bool, now time.Time) {
	g.mu.Lock()
	switch {
	case !isLeader:
		g.reports = reportTracker{minInterval: g.cfg.Interval}
	case g.reports.leaderSince.IsZero():
		g.reports.leaderSince = now
	}
	if isLeader && g.cfg.Machine != nil {
		i := g.cfg.Machine.Identity()
		r := i.Report()
		r.Address = l.Address()
		g.reports.put(machineReport{i.Machine, r, now})
	}
	seats, stepDue := g.reports.seats(), g.reports.due(g.Authority(), now)
	g.mu.Unlock()
	if !isLeader {
		return
	}
	err := g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) {
		for _, s := range seats {
			a = a.Seat(s)
		}
		return a, nil
	})
	if err != nil && !errors.Is(err, errs.Unavailable) {
		g.cfg.Log.Warn("the authority can't be stored in the log; retrying", "err", err)
	}
	if err != nil || !stepDue {
		return
	}
	members, err := l.Members(ctx)
	if err != nil {
		return // this master stopped leading
	}
	g.mu.Lock()
	ready := g.reports.ready(g.Authority(), members, now)
	g.mu.Unlock()
	if !ready {
		return
	}
	err = g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Advance(now), nil })
	if err != nil {
		g.cfg.Log.Warn("the authority can't be rotated further; retrying", "err", err)
		return
	}
	g.cfg.Log.Info("the rotation of the authority made a step", "now", string(g.Authority().Step()))
}

// maxConflicts limits how often update retries after a version conflict.
const maxConflicts = 5

// update replaces the authority with the result of f, first in the log and then on this master. The
// write is a compare-and-swap. After a conflict, update reloads the authority and calls f again. It
// writes nothing if the log already contains the resulting version.
//
// Errors: errs.Unavailable if this master does not lead; errors of f.
func (g *Registrar) update(ctx context.Context, f func(*authority.Authority) (*authority.Authority, error)) error {
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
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
		version, stored := g.logVersion, g.storedVersion >= a.Version()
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
			g.storedVersion = a.Version()
			g.mu.Unlock()
			return g.setCurrent(a, sealed)
		}
		if !errors.Is(err, errs.Conflict) || attempt == maxConflicts {
			return fmt.Errorf("store the authority: %w", err)
		}
		sealed, version, err = l.Authority(ctx, version)
		if err == nil {
			err = g.applyFromLog(sealed, version)
		}
		if err != nil {
			return err
		}
	}
}

// RotateToken replaces the join token for machines of kind k, and returns the new token.
func (g *Registrar) RotateToken(ctx context.Context, k authority.Kind) (authority.Token, error) {
	err := g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.RotateToken(k), nil })
	return g.Authority().Token(k), err
}

// Rotate begins to replace the authority. See authority.Authority.Rotate.
func (g *Registrar) Rotate(ctx context.Context, notice time.Duration, skip bool) error {
	return g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Rotate(time.Now(), notice, skip) })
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
	return m, g.update(ctx, func(a *authority.Authority) (*authority.Authority, error) { return a.Revoke(m.ID, time.Now()) })
}

// minPrefix is the minimum length of an ID prefix that can name a machine.
const minPrefix = 4

// needsRenewal reports whether this master needs a new certificate.
func (g *Registrar) needsRenewal(now time.Time) bool {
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
	reply, err := g.sign(g.Authority(), m.Identity().Machine, certRequest{Request: string(csr), Names: m.cfg.Names}, &http.Request{}, now)
	if err != nil {
		return err
	}
	return m.saveIdentity(key, reply)
}

// report sends this master's authority.Report to the leader, and returns how long to wait before the
// next one. ownAddr is the address of this master's log replica.
func (g *Registrar) report(ctx context.Context, ownAddr, leader string) (time.Duration, error) {
	if g.cfg.Machine == nil {
		return reportInterval, nil
	}
	r := g.cfg.Machine.Identity().Report()
	r.Address = ownAddr
	resp, err := g.cfg.Machine.report(ctx, leader, r)
	if err != nil {
		return reportInterval, err
	}
	return resp.interval(), nil
}

// findMachine returns the one unrevoked machine whose ID, ID prefix or name matches name.
func findMachine(all []MachineState, name string) (MachineState, error) {
	var found []MachineState
	for _, s := range all {
		if s.ID != "" && !s.Revoked && s.ID == name { // an exact ID wins, because agents choose their own names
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

// trustResponse is the leader's answer to a machine's report.
type trustResponse struct {
	authority.Trust
	Signer         authority.Fingerprint `json:"signer"`          // the current root; certificates from other roots must be renewed
	IntervalMillis int64                 `json:"interval_millis"` // time until the next report
}

// maxReportBytes limits the total size of a report's strings, which the leader keeps in memory.
const maxReportBytes = 1 << 10

// Report serves POST /trust on the leader. It records the calling machine's authority.Report and
// responds with the current authority.Trust.
func (g *Registrar) Report(w http.ResponseWriter, r *http.Request) {
	var report authority.Report
	if !decode(w, r, &report) {
		return
	}
	m, err := peerMachine(r)
	if err != nil {
		http.Error(w, errs.Text(err), http.StatusForbidden)
		return
	}
	if len(report.Signer)+len(report.Newest)+len(report.Address) > maxReportBytes {
		http.Error(w, "the report is too long", http.StatusBadRequest)
		return
	}
	a := g.Authority()
	var resp trustResponse
	if resp.Trust, err = a.Trust(); err != nil {
		http.Error(w, errs.Text(err), http.StatusInternalServerError)
		return
	}
	resp.Signer = a.Signer()
	g.mu.Lock()
	g.reports.put(machineReport{m, report, time.Now()})
	resp.IntervalMillis = g.reports.interval().Milliseconds()
	g.mu.Unlock()
	respond(w, resp)
}
