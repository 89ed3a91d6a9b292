package httpapi

import (
	"net/http"
	"sync"
	"time"

	"mezzo/access/guard"
	"mezzo/access/limits"
	"mezzo/api/intake"
	"mezzo/master/core"
	"mezzo/master/loop"
)

// limiter enforces the per-principal limits on call rate, memory and open streams. It wraps
// limits.Tracker in a mutex, and is safe for concurrent use.
type limiter struct {
	mu      sync.Mutex
	tracker *limits.Tracker
}

func newLimiter(c limits.Config) *limiter { return &limiter{tracker: limits.New(c)} }

// account returns the account that is charged for the memory of a principal's calls.
func (l *limiter) account(principal string) intake.Account { return account{l, principal} }

// account implements intake.Account.
type account struct {
	limiter   *limiter
	principal string
}

// Take charges n more bytes to the principal. The first argument is what the same call was charged
// before. It matters because a call may exceed the limit if no other call of the principal uses
// memory.
func (a account) Take(charged, n int64) error {
	a.limiter.mu.Lock()
	defer a.limiter.mu.Unlock()
	return asLimitError(a.limiter.tracker.Take(a.principal, charged, n))
}

// Return refunds n bytes.
func (a account) Return(n int64) {
	a.limiter.mu.Lock()
	defer a.limiter.mu.Unlock()
	a.limiter.tracker.Return(a.principal, n)
}

// open counts a stream of a principal until done is called.
//
// Errors: errs.Exhausted if the principal has too many.
func (l *limiter) open(principal string) (done func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.tracker.Open(principal); err != nil {
		return nil, asLimitError(err)
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.tracker.Close(principal)
	}, nil
}

// counts returns the call counters of each principal, for metrics.
func (l *limiter) counts() map[string]limits.Count {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tracker.Counts()
}

// accountedPrincipal returns the principal whose limits apply to a request: the authenticated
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
		fail(w, asLimitError(err))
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
		fail(w, loop.ErrStopped)
		return false
	}
}

// limitError marks an error caused by a principal exceeding its own limits. Its HTTP status is 429
// instead of 503, because the master itself is not overloaded.
type limitError struct{ error }

func (e limitError) Unwrap() error { return e.error }

// asLimitError wraps an error of package limits in a limitError. It returns nil if err is nil.
func asLimitError(err error) error {
	if err == nil {
		return nil
	}
	return limitError{err}
}
