package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/channel"
	"mezzo/access/guard"
	"mezzo/access/limits"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/clientnet"
	"mezzo/internal/deadline"
	"mezzo/internal/lanes"
	"mezzo/master/core"
	"mezzo/master/loop"
)

// limiter charges requests to their accounts, and enforces --rate_limits. It is safe for concurrent use.
type limiter struct {
	ledger                                *ledger.Ledger
	requests, streams, callMemory, unsent *ledger.Shared // those of the ledger
	public                                *ledger.Shared // by address: the requests of strangers on public paths
	historyCalls, decoders                *lanes.Lanes   // by account
	answers                               *intake.Gate

	mu      sync.Mutex
	tracker *limits.Tracker // guarded by mu
}

const (
	// laneWidth is how many large calls one account may decode at a time, and how many calls of GET_HISTORY it may make. It is
	// below the gateway's maxHistoryCalls, so that one account can't take all of those.
	laneWidth = 2
	// One account builds up to maxTurns answers at a time, and maxTurnsOfRoute for the reads, or the changes, of one path.
	maxTurns, maxTurnsOfRoute = 6, 2
)

func newLimiter(l *ledger.Ledger, rates *v1.RateLimits) *limiter {
	return &limiter{
		ledger: l, requests: l.Shared(ledger.Requests), streams: l.Shared(ledger.Streams),
		callMemory: l.Shared(ledger.CallMemory), unsent: l.Shared(ledger.Unsent),
		historyCalls: lanes.New(laneWidth), decoders: lanes.New(laneWidth), tracker: limits.New(rates),
		answers: &intake.Gate{Unsent: l.Shared(ledger.Unsent), Fail: Fail, ByCaller: lanes.New(maxTurns), ByRoute: lanes.New(maxTurnsOfRoute)},
		public:  ledger.NewShared(ledger.Limit{What: "requests without credentials", Each: 4096, Total: 16_384, Fix: "wait for their answers"}),
	}
}

// charge returns the handler through which each admitted request of a route passes. It counts the request while it is in
// progress, with up to bodyBytes of its body, and bounds its answer with an intake.Gate. The guard must run before it.
//
// Strangers on public paths are counted by their address. With one account, each of them could stop all logins and joins.
func (l *limiter) charge(route Route, bodyBytes int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		pool, account := l.requests, guard.Account(r.Context())
		pass := intake.Pass{Account: account, Caller: account, Route: route.Path, Bounded: route.Bounded}
		if route.Access.Area == access.Public && guard.Caller(r.Context()).Owner() == "" {
			pool, account = l.public, clientnet.OfRemote(r.RemoteAddr)
			pass.Caller = "address:" + account
		}
		if channel.From(r.Context()).Machine.Kind == "" || pool != l.public { // the cluster's own machines are no strangers
			weight := deadline.Weight(r)
			if err := pool.Take(account, weight); err != nil {
				Fail(w, err)
				return
			}
			defer pool.Add(account, -weight)
			var done func()
			r, done = intake.CountBody(r, pool, account, bodyBytes)
			defer done()
		}
		defer deadline.Busy(r)()
		l.answers.Serve(w, r, pass, route.Handler.ServeHTTP)
	}
}

// enter waits for a place in the lane of the account of ctx. The callers of an open cluster share one account, and don't wait.
//
// Errors: errs.Unavailable if ctx ends.
func (l *limiter) enter(ctx context.Context, all *lanes.Lanes) (leave func(), err error) {
	account := guard.Account(ctx)
	if account == "" {
		return func() {}, nil
	}
	if leave, err = all.Enter(ctx, account); err != nil {
		return nil, fmt.Errorf("the request ended while it waited for others of its account: %w", errs.Unavailable)
	}
	return leave, nil
}

// callMemory implements intake.Account.
type callMemory struct {
	pool    *ledger.Shared
	account string
}

func (c callMemory) Take(charged, n int64) error { return c.pool.TakeFor(c.account, charged, n) }
func (c callMemory) Return(n int64)              { c.pool.Add(c.account, -n) }

// accountOf returns the account that pays for the memory of a call. In an open cluster, that is the one of the framework
// whose stream the call names.
func (h *callReader) accountOf(r *http.Request) string {
	if account := guard.Account(r.Context()); account != "" {
		return account
	}
	principal, _ := h.accountedPrincipal(r)
	return principal
}

// limits serves GET /limits: what the caller's accounts use, or all accounts whose frameworks it may see.
func (h *endpoints) limits(w http.ResponseWriter, r *http.Request) {
	own := guard.Account(r.Context())
	var ofCore []ledger.Use
	if err := h.loop().Inspect(own, func(c *core.Core) { ofCore = c.Accounts().Uses() }); err != nil {
		Fail(w, err)
		return
	}
	policy, caller := h.guard.Policy(), guard.Caller(r.Context())
	all := policy.AllowsAllObjects(caller, access.ViewFrameworks)
	RespondJSON(w, r, h.deps.Ledger.Report(time.Now(), ofCore, func(account string) bool {
		return account != loop.OwnAccount && (all || account == own || policy.Owns(caller, account))
	}))
}

// counts returns the call counters of each principal, for metrics.
func (l *limiter) counts() map[string]limits.Count {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tracker.Counts()
}

// accountedPrincipal returns the principal whose rate applies to a request: the authenticated
// caller, or else the owner of the stream in the Mesos-Stream-Id header. known is false if the
// request has neither.
func (h *callReader) accountedPrincipal(r *http.Request) (principal string, known bool) {
	if p := guard.Caller(r.Context()).Principal; p != "" {
		return p, true
	}
	s, _ := h.subscribers.Load(core.StreamID(r.Header.Get(streamHeader)))
	framework, known := s.(subscriber)
	return framework.principal, known
}

// throttle delays a framework's call according to --rate_limits. If the call is rejected or
// canceled, throttle writes the error response and returns false. As in Mesos, a framework that has
// neither subscribed nor logged in is not throttled.
func (h *callReader) throttle(w http.ResponseWriter, r *http.Request) bool {
	principal, known := h.accountedPrincipal(r)
	if !known {
		return true
	}
	l := h.limiter
	l.mu.Lock()
	wait, err := l.tracker.Arrive(time.Now(), principal)
	l.mu.Unlock()
	if err != nil {
		h.log.Debug("call refused", "principal", principal, "err", err)
		Fail(w, limitError{err})
		return false
	}
	if wait == 0 {
		return true
	}
	// Only a call that has to wait takes a place in the queue, and must give it up afterwards.
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.tracker.Leave(principal)
	}()
	// The request has been read in full. Clear its read deadline, which the wait may outlast.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.Context().Done(): // the client is gone, or the master stops
		Fail(w, loop.ErrStopped)
		return false
	}
}

// limitError marks a refusal by --rate_limits.
type limitError struct{ error }

func (e limitError) Unwrap() error { return e.error }

// isOwnLimit reports whether a caller has exceeded a limit of its own. The HTTP status is then 429 instead of 503, because
// the master itself is not overloaded.
func isOwnLimit(err error) bool {
	e, ofLedger := errors.AsType[*ledger.Error](err)
	return ofLedger && e.IsOwn() || errors.As(err, &limitError{})
}
