package certificates

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/time/rate"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/ingress"
	"mezzo/internal/cadence"
	"mezzo/internal/sorted"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/certificates/core"
	"mezzo/replog/state"
)

const (
	roundInterval = time.Second
	// deliveryPatience is how long a change of a site waits for agents that have not confirmed it.
	deliveryPatience = 5 * time.Second
	// servingPatience is how long a site may be without any proxy before that counts as its problem.
	servingPatience = 30 * time.Second
	// maxCommitBytes is the size from which the rest of the changes go into another transaction.
	maxCommitBytes = 1 << 20
)

// The first byte of a variable tells whether the rest is encrypted.
const plainMark, sealedMark = 'p', 's'

// listing describes a site's entry in the agents' table.
type listing struct {
	ingress.Site
	serial  int       // of the first table with this entry
	since   time.Time // when that table was made
	isFirst bool      // the agents had no certificate for the name before
}

// term is one term of leadership.
type term struct {
	// These fields never change.
	*Server
	ctx       context.Context // ends with the term, or after a failed write
	fail      context.CancelCauseFunc
	store     state.Store
	fleet     *fleet
	loggingIn chan struct{} // has a value while a job logs in, so that only one job creates the account
	updating  sync.Mutex    // is held from Deps.Names until its result is applied, so that an older list can't replace a newer one

	mu         sync.Mutex                // protects the fields below, and is held while changes are stored
	state      *core.State               // equals the log whenever mu is free, unless ctx has ended
	saved      map[string]state.Variable // by the name of the core's record
	owners     map[string]string         // the team of each name, as the fleet counts its requests
	listings   map[string]*listing       // the sites of the latest table, by host name
	serial     int                       // of the latest table; 0 before the first
	thumbprint string                    // in the latest table
	progress   progress                  // as of the latest round
	uploads    map[string]*rate.Limiter  // by team
}

// Run manages the certificates until ctx ends.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	store := s.deps.Ensemble.Term()
	if store == nil {
		return nil // the term has ended already
	}
	ctx, fail := context.WithCancelCause(ctx)
	t := &term{
		Server: s, ctx: ctx, fail: fail, store: store, fleet: newFleet(s), loggingIn: make(chan struct{}, 1),
		state: core.New(core.Config{Server: s.cfg.Server, WeeklyLimit: s.cfg.WeeklyLimit, Secured: s.deps.SealKey != nil}),
		saved: map[string]state.Variable{}, owners: map[string]string{}, listings: map[string]*listing{}, uploads: map[string]*rate.Limiter{},
	}
	defer func() {
		s.current.Store(nil)
		fail(nil)
		supervise.Locked(&t.mu, func() {}) // the next run must not load its state during a write of this one
		s.deps.Client.CloseIdleConnections()
	}()
	if err := t.load(); err != nil {
		return err
	}
	for {
		var next <-chan time.Time
		if interval := t.round(); interval > 0 {
			next = cadence.After(interval)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.wake:
		case <-next:
		}
	}
}

// round applies the current names, starts the jobs that are due, and returns the time until the next round. That is 0 if only a change
// of the names needs another round.
func (t *term) round() (interval time.Duration) {
	var jobs []*core.Job
	err := t.update(func(s *core.State) error {
		now := time.Now()
		t.progress = t.fleet.progress()
		jobs = s.Due(now, func(host string) core.Delivery { return t.delivery(now, t.listings[host]) })
		return t.issueLocally(now)
	})
	if err != nil {
		return hurryInterval
	}
	t.current.Store(t)
	for _, j := range jobs {
		supervise.Go(t.ctx, func() { t.perform(j) })
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.listings {
		if t.isDelivering(time.Now(), l) {
			return hurryInterval
		}
	}
	if len(t.state.Sites) > 0 {
		return roundInterval
	}
	return 0
}

// isDelivering reports whether it is still worth waiting for agents to confirm a listing. The caller holds t.mu.
func (t *term) isDelivering(now time.Time, l *listing) bool {
	return min(t.progress.some, t.progress.all) < l.serial && now.Sub(l.since) < deliveryPatience
}

// delivery tells whether the proxies can answer the challenges of a site. l is nil until a table lists the site.
func (t *term) delivery(now time.Time, l *listing) core.Delivery {
	switch {
	case l == nil || t.isDelivering(now, l):
		return core.Delivering
	case t.progress.some >= l.serial:
		return core.Delivered
	case t.progress.hopeless || now.Sub(l.since) >= servingPatience:
		return core.Undeliverable
	}
	return core.Delivering
}

// issueLocally gives the local names their certificates, and creates the key of the ACME account once a public name needs it.
func (t *term) issueLocally(now time.Time) error {
	for host, site := range t.state.Sites {
		if core.IsLocal(host) && !site.Needed.IsZero() {
			root, err := localRoot(t.state)
			if err != nil {
				return err
			}
			cert, err := issueLocal(now, root, host)
			if err != nil {
				return err
			}
			t.state.SetIssued(now, site, cert)
		}
		if c := t.state.Cluster; c.Account == "" && !core.IsLocal(host) && t.deps.SealKey != nil {
			_, c.Account = newKey()
			t.state.SetCluster(c)
		}
	}
	return nil
}

// localRoot returns the certificate authority for local names. It creates one if there is none.
func localRoot(s *core.State) (_ *core.Certificate, err error) {
	c := s.Cluster
	if c.Local == nil {
		if c.Local, err = newLocalRoot(time.Now()); err != nil {
			return nil, err
		}
		s.SetCluster(c)
	}
	return c.Local, nil
}

// perform checks a name, and pursues an order if the core allows that.
func (t *term) perform(j *core.Job) {
	defer t.Wake()
	t.mu.Lock()
	accountKey, thumbprint := t.state.Cluster.Account, t.thumbprint
	t.mu.Unlock()
	finding := t.check(j, thumbprint)
	_, key := newKey()
	mayOrder := false
	err := t.change(func(s *core.State) error {
		mayOrder = s.Checked(time.Now(), j, finding, key)
		return nil
	})
	if err == nil && mayOrder {
		outcome := t.order(j, accountKey)
		_ = t.change(func(s *core.State) error { // after an error, the next leader continues the order
			s.Finished(time.Now(), j, outcome)
			return nil
		})
	}
}

// update is like change, but first passes the current names to the core.
func (t *term) update(f func(*core.State) error) error {
	t.updating.Lock()
	defer t.updating.Unlock()
	names, known := t.deps.Names()
	if !known {
		return errNotLoaded
	}
	return t.change(func(s *core.State) error {
		s.Update(time.Now(), names)
		return f(s)
	})
}

// change calls f with t.mu held, stores what has changed even if f fails, and then brings the agents' table up to date.
//
// Errors: that of f; errs.Unavailable.
func (t *term) change(f func(*core.State) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return errNotLoaded
	}
	refusal := f(t.state)
	if err := t.save(t.state.Changes()); err != nil {
		t.fail(fmt.Errorf("store the certificates: %w: %w", err, errs.Unavailable))
		return errNotLoaded
	}
	if t.state.Cluster.HadSites || t.deps.Restored() {
		t.publish()
	}
	return refusal
}

// publish gives the fleet a new table if the sites have changed. The first call starts the fleet.
func (t *term) publish() {
	for host, team := range t.owners {
		if site := t.state.Sites[host]; site == nil || site.Team != team {
			delete(t.owners, host)
			t.fleet.resetCount(host, false)
		}
	}
	next := ingress.Table{Thumbprint: t.thumbprint}
	if t.thumbprint == "" {
		if key, err := decodeKey(t.state.Cluster.Account); err == nil {
			next.Thumbprint, _ = acme.JWKThumbprint(key.Public()) // it supports the keys of newKey
		}
	}
	hasChanged := t.serial == 0 || next.Thumbprint != t.thumbprint
	listings := make(map[string]*listing, len(t.listings))
	for _, host := range sorted.Keys(t.state.Sites) {
		site := t.state.Sites[host]
		if _, isCounted := t.owners[host]; !isCounted {
			t.owners[host] = site.Team
			t.fleet.resetCount(host, true)
		}
		if !site.InUse() {
			continue
		}
		entry := ingress.Site{Name: host, Principal: teams.Principal(site.Team), Service: site.Service(), Options: site.Options()}
		if c := site.Current(); c != nil {
			entry.Chain, entry.Key = c.Chain, c.Key
		}
		l := t.listings[host]
		if l == nil || l.Site != entry || next.Thumbprint != t.thumbprint {
			isFirst := l == nil && t.current.Load() == t || l != nil && l.Chain == "" // a term's first round finds the sites of the last term
			l = &listing{Site: entry, serial: t.serial + 1, since: time.Now(), isFirst: isFirst}
			hasChanged = true
		}
		listings[host] = l
		next.Sites = append(next.Sites, entry)
	}
	if !hasChanged && len(listings) == len(t.listings) {
		return
	}
	t.serial++
	t.listings, t.thumbprint = listings, next.Thumbprint
	t.fleet.setTable(t.serial, next)
	if t.serial == 1 {
		supervise.Go(t.ctx, func() { t.fleet.run(t.ctx) })
	}
}

// sealName ties an encrypted record to its name. It must not change.
func sealName(record string) string { return "the certificates' record " + record }

// load reads the stored records. It encrypts those that were stored while the cluster was unsecured.
//
// Errors: errs.Corrupt; errs.Unavailable.
func (t *term) load() (err error) {
	unsealed := map[string][]byte{}
	for _, v := range t.deps.Ensemble.State().All(t.deps.Prefix) {
		name := strings.TrimPrefix(v.Name(), t.deps.Prefix)
		t.saved[name] = v
		mark, value := v.Value()[0], v.Value()[1:]
		switch {
		case t.deps.SealKey == nil && mark == sealedMark:
			err = fmt.Errorf("they are encrypted, so this master needs --tls: %w", errs.Corrupt)
		case mark == sealedMark:
			value, err = t.deps.SealKey.Open(sealName(name), value)
		case t.deps.SealKey != nil:
			unsealed[name] = value
		}
		if err == nil {
			err = t.state.Load(name, value)
		}
		if err != nil {
			return fmt.Errorf("read the stored certificates: %w", err)
		}
	}
	if err := t.save(unsealed); err != nil {
		return fmt.Errorf("encrypt the certificates: %w: %w", err, errs.Unavailable)
	}
	return nil
}

// save stores records. The changes of one job always fit into one transaction.
func (t *term) save(changes map[string][]byte) error {
	var txn state.Txn
	size := 0
	for i, name := range sorted.Keys(changes) {
		v, exists := t.saved[name]
		if !exists {
			v = state.New(t.deps.Prefix + name)
		}
		if value := changes[name]; value != nil {
			value, err := t.encode(name, value)
			if err != nil {
				return err
			}
			txn.Put = append(txn.Put, v.Mutate(value))
			size += len(value)
		} else if exists {
			txn.Delete = append(txn.Delete, v)
			delete(t.saved, name)
		}
		if size < maxCommitBytes && i < len(changes)-1 || len(txn.Put)+len(txn.Delete) == 0 {
			continue
		}
		stored, ok, err := supervise.Commit(t.ctx, t.store.Commit, txn)
		if err != nil {
			return err
		} else if !ok {
			return errs.Conflict // only a later leader writes these variables
		}
		for _, v := range stored {
			t.saved[strings.TrimPrefix(v.Name(), t.deps.Prefix)] = v
		}
		txn, size = state.Txn{}, 0
	}
	return nil
}

func (t *term) encode(name string, value []byte) ([]byte, error) {
	if t.deps.SealKey == nil {
		return append([]byte{plainMark}, value...), nil
	}
	sealed, err := t.deps.SealKey.Seal(sealName(name), value)
	return append([]byte{sealedMark}, sealed...), err
}
