package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/internal/errs"
)

// Reasons for the end of a term.
var (
	errSilence = fmt.Errorf("another master may lead: ZooKeeper has not answered for most of the session timeout: %w",
		errs.Unavailable)
	errExpired  = fmt.Errorf("another master may lead: ZooKeeper has ended the session: %w", errs.Unavailable)
	errRemoved  = fmt.Errorf("another master may lead: this master's znode was removed: %w", errs.Unavailable)
	errResigned = errors.New("this master has resigned")
)

// asksPerLease is how often the servers are asked during a lease. The servers count the session
// timeout from an earlier request, so the time between two requests must be short compared with the
// third of the timeout that the lease leaves.
const asksPerLease = 8

// term is one candidacy, and the term that follows if this master is elected.
type term struct {
	s    session      // the ZooKeeper session; it serves only this candidacy
	log  *slog.Logger // the contender's log
	path string       // znode under which all masters contend
	name string       // name of this master's znode below path

	ctx    context.Context           // ends with the candidacy, or with the term
	end    context.CancelCauseFunc   // cancels ctx with the reason
	won    chan struct{}             // closed when this master is elected
	closed chan struct{}             // closed when the session is closed
	until  atomic.Pointer[time.Time] // end of the lease; never nil

	// Only run uses the following fields.

	leads   bool            // this master was elected
	expiry  *time.Timer     // fires at until; armed only while leads is set
	asking  bool            // a question is sent and not answered; there is only one at a time
	changed <-chan struct{} // closed when the candidates change; nil if no watch is set
	answers chan answer     // capacity 1
}

// answer is the result of asking ZooKeeper for the candidates.
type answer struct {
	askedAt time.Time // the lease counts from here, not from the arrival of the answer
	names   []string
	changed <-chan struct{}
	err     error
}

func newTerm(ctx context.Context, s session, log *slog.Logger, path, name string) *term {
	t := &term{
		s: s, log: log, path: path, name: name,
		won: make(chan struct{}), closed: make(chan struct{}), answers: make(chan answer, 1),
	}
	t.ctx, t.end = context.WithCancelCause(ctx)
	t.until.Store(new(time.Time))
	return t
}

// Context implements Term.
func (t *term) Context() context.Context { return t.ctx }

// Until implements Term.
func (t *term) Until() time.Time { return *t.until.Load() }

// Resign implements Term. It ends the session, and with it this master's znode.
func (t *term) Resign() {
	t.end(errResigned)
	<-t.closed
}

// run asks ZooKeeper for the candidates, after each change and often enough to renew the lease,
// until the term ends. It closes the session then.
func (t *term) run() {
	defer close(t.closed)
	defer t.s.close()
	t.expiry = time.NewTimer(0)
	<-t.expiry.C
	tick := time.NewTicker(t.s.lease() / asksPerLease)
	defer tick.Stop()
	t.ask()
	for t.ctx.Err() == nil {
		select {
		case <-t.ctx.Done():
		case <-t.expiry.C:
			t.end(errSilence)
		case <-t.s.expired():
			t.end(errExpired)
		case <-tick.C:
			t.ask()
		case <-t.changed:
			t.changed = nil
			t.ask()
		case a := <-t.answers:
			t.asking = false
			t.handle(a)
		}
	}
	t.expiry.Stop()
	if t.leads {
		t.log.Info("leadership ended", "znode", t.name, "err", context.Cause(t.ctx))
	}
}

// ask asks for the candidates, unless an answer is still outstanding.
func (t *term) ask() {
	if t.asking {
		return
	}
	t.asking = true
	watch := t.changed == nil
	go func() {
		a := answer{askedAt: time.Now()}
		if a.err = t.s.prove(t.path + "/" + t.name); a.err == nil {
			a.names, a.changed, a.err = t.s.children(t.path, watch)
		}
		t.answers <- a
	}()
}

// handle renews the lease after an answer, begins the term if this master has the lowest number,
// and ends it if its znode is gone. An error means nothing, not even that the session is lost: the
// next tick asks again.
func (t *term) handle(a answer) {
	select {
	case <-t.s.expired(): // the answer may be from the library's next session, which does not count
		t.end(errExpired)
		return
	default:
	}
	if a.err != nil && !errors.Is(a.err, errs.NotFound) {
		t.log.Debug("no answer from ZooKeeper", "err", a.err)
		return
	}
	if a.changed != nil {
		t.changed = a.changed
	}
	names := contenders(a.names)
	if !slices.Contains(names, t.name) {
		t.end(errRemoved)
		return
	}
	until := a.askedAt.Add(t.s.lease())
	t.until.Store(&until)
	left := time.Until(until)
	if !t.leads && names[0] == t.name && left > 0 {
		t.leads = true
		t.log.Info("elected as leading master", "znode", t.name)
		close(t.won)
	}
	if t.leads {
		t.expiry.Reset(left)
	}
	if t.changed == nil {
		t.ask() // the candidates changed while the question was under way
	}
}
