package intake

// A small request can get an answer of many megabytes, and the server pays for it twice: while it builds the answer, and
// until the client has read it. A Gate bounds both for every handler behind it, also for one that knows nothing of it:
//
//	waits for a turn ──▶ builds, with a turn ──▶ is sent, and charged ──▶ ends
//
// An account has few turns. A request keeps its turn until one of these happens:
//
//   - The handler returns.
//   - The handler writes an answer with a Content-Length, and the account has room for all of it. Without room, the answer is
//     charged too, but keeps its turn. So nothing is refused, and the slow clients of an account delay only that account.
//   - The handler begins a stream, with Flush or Hijack. Each large Write is charged from then on, and cuts the stream if the
//     account has no room.
//   - The handler calls EndTurn, because it will wait, or copy through a small buffer.
//
// A handler that forgets EndTurn or the Content-Length makes its own callers wait, but can't exhaust the server's memory.

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
)

// Lanes has a semaphore for each key. Enter fails only if ctx ends.
type Lanes interface {
	Enter(ctx context.Context, key string) (leave func(), err error)
}

// Gate bounds the memory of a server's answers. It is safe for concurrent use.
type Gate struct {
	Unsent *ledger.Shared                   // as Answer.Pool
	Fail   func(http.ResponseWriter, error) // writes a refusal
	// A turn is a place in both. ByRoute is the narrower one, so that a slow route leaves a caller turns for others.
	ByCaller, ByRoute Lanes

	mu    sync.Mutex
	holds map[holdKey]*hold // the answers that are being sent
}

// Pass describes a request to a Gate.
type Pass struct {
	Account string // pays for the unread bytes
	Caller  string // requests with the same Caller take turns; if it is empty, the request never waits
	Route   string // the path of the handler
	// Bounded is Route.Bounded of a master: the request begins without a turn, and no Write is refused.
	Bounded bool
}

// turn is the state of one request behind a Gate. Only the handler changes it.
type turn struct {
	gate *Gate
	pass Pass

	leave   func() // ends the turn; nil while the request has none
	release func() // refunds the charge for a whole answer; nil while there is none
	excess  bool   // the account had no room for that answer, so the turn must last
}

type (
	turnKey      struct{}
	inProcessKey struct{}
)

// InProcess returns a context for requests that the server's own components make. A Gate lets them pass: they have no slow
// client, and the request for which a component works may hold the turn that they would wait for.
func InProcess(ctx context.Context) context.Context {
	return context.WithValue(context.WithValue(ctx, inProcessKey{}, true), turnKey{}, (*turn)(nil))
}

// IsInProcess reports whether ctx comes from InProcess.
func IsInProcess(ctx context.Context) bool { return ctx.Value(inProcessKey{}) != nil }

func turnOf(ctx context.Context) *turn {
	t, _ := ctx.Value(turnKey{}).(*turn)
	return t
}

// Serve calls next once the request has a turn.
func (g *Gate) Serve(w http.ResponseWriter, r *http.Request, p Pass, next http.HandlerFunc) {
	if r.Context().Value(inProcessKey{}) != nil {
		next(w, r)
		return
	}
	t := &turn{gate: g, pass: p}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		t.pass.Route = "change " + p.Route // so that a change does not wait for reads
	}
	defer t.finish()
	r = r.WithContext(context.WithValue(r.Context(), turnKey{}, t))
	if !p.Bounded {
		if err := TakeTurn(r.Context()); err != nil {
			g.Fail(w, err)
			return
		}
	}
	a := &Answer{ResponseWriter: w, Pool: g.Unsent, Account: p.Account, Fail: g.Fail, turn: t}
	defer a.End()
	next(a, r)
}

// TakeTurn waits until the request of ctx has a turn. The handler must not call it while it holds a lock or a lane for which
// other handlers wait with their turns. Like the functions below, it does nothing unless the request is behind a Gate.
//
// Errors: errs.Unavailable if ctx ends.
func TakeTurn(ctx context.Context) (err error) {
	if t := turnOf(ctx); t != nil && t.leave == nil {
		t.leave, err = ExtraTurn(ctx)
	}
	return err
}

// ExtraTurn is TakeTurn for any goroutine of a stream, which builds one of its parts. The request itself must have no turn.
func ExtraTurn(ctx context.Context) (leave func(), err error) {
	t := turnOf(ctx)
	if t == nil || t.pass.Caller == "" {
		return func() {}, nil
	}
	leaveRoute, err := t.gate.ByRoute.Enter(ctx, t.pass.Route+" "+t.pass.Caller)
	if err != nil {
		return nil, errGone
	}
	leaveCaller, err := t.gate.ByCaller.Enter(ctx, t.pass.Caller)
	if err != nil {
		leaveRoute()
		return nil, errGone
	}
	return func() {
		leaveCaller()
		leaveRoute()
	}, nil
}

var errGone = fmt.Errorf("the request ended while it waited for others of its account: %w", errs.Unavailable)

// EndTurn ends the turn of the request of ctx. The handler must keep little memory that nothing else charges, until it calls
// TakeTurn again.
func EndTurn(ctx context.Context) { turnOf(ctx).end() }

// SelfBounded is EndTurn for a stream that charges its parts itself before it writes them. No Write is refused afterwards.
func SelfBounded(ctx context.Context) {
	if t := turnOf(ctx); t != nil {
		t.pass.Bounded = true
		t.end()
	}
}

// Hold charges an answer that the handler is about to write, in place of its Content-Length, until the handler calls release.
// The requests of an account that pass the same key share the answer's memory, and pay for it once. key may be nil.
func Hold(ctx context.Context, key any, bytes int) (release func()) {
	t := turnOf(ctx)
	if t == nil {
		return func() {}
	}
	t.hold(key, int64(bytes))
	return t.finish
}

func (t *turn) end() {
	if t != nil && t.leave != nil {
		t.leave()
		t.leave = nil
	}
}

// finish refunds the answer, and ends the turn.
func (t *turn) finish() {
	if t.release != nil {
		t.release()
	}
	t.release, t.excess = nil, false
	t.end()
}

func (t *turn) beginStream() {
	if t != nil && !t.excess {
		t.end()
	}
}

// isBounded reports whether something other than a refusal bounds the number of such answers.
func (t *turn) isBounded() bool { return t != nil && (t.pass.Bounded || t.leave != nil) }

// covers reports whether the whole answer is charged. If the request has a turn and h has a Content-Length, covers charges that.
func (t *turn) covers(h http.Header) bool {
	if t != nil && t.release == nil && t.leave != nil {
		if n, err := strconv.ParseInt(h.Get("Content-Length"), 10, 64); err == nil {
			t.hold(nil, n)
		}
	}
	return t != nil && t.release != nil
}

type holdKey struct {
	account string
	answer  any
}

// hold is the charge for one answer.
type hold struct {
	readers int
	excess  bool // the account had no room for it
}

// hold charges a whole answer, and ends the turn if the account has room for it.
func (t *turn) hold(answer any, bytes int64) {
	if bytes <= smallWriteBytes {
		t.release = func() {}
		t.end()
		return
	}
	g, key := t.gate, holdKey{t.pass.Account, answer}
	if answer == nil {
		key.answer = t
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	h := g.holds[key]
	if h == nil {
		h = &hold{excess: g.Unsent.Take(key.account, bytes) != nil}
		if h.excess {
			g.Unsent.Add(key.account, bytes)
		}
		if g.holds == nil {
			g.holds = map[holdKey]*hold{}
		}
		g.holds[key] = h
	}
	h.readers++
	t.excess = h.excess
	t.release = func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		h.readers--
		if h.readers == 0 {
			delete(g.holds, key)
			g.Unsent.Add(key.account, -bytes)
		}
	}
	if !h.excess {
		t.end()
	}
}
