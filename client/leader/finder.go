// Package leader finds the leading master for clients of the HTTP API, although other masters are
// dead or frozen.
//
// It probes a master with a GET request for the path of an API. A follower redirects that request to
// the leader, or responds with 503 during an election. The leader refuses it, because calls must use
// POST. A probe changes nothing, so several masters can be probed at once, and the client then sends
// its call only to a leader that has just answered. Mesos's masters respond in the same way.
//
// This package is a shell: it does I/O and uses the clock.
package leader

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
)

// Detector lists the masters. election.Detector implements it.
type Detector interface {
	// Detect returns the master after previous, or the first one if previous is "".
	Detect(ctx context.Context, previous string) (addr string, err error)
}

// Finder searches for the leader, and remembers the last one. It is safe for concurrent use.
type Finder struct {
	Masters Detector
	HTTP    *http.Client   // the client that will send the calls, so that they reuse the probe's connection
	Path    string         // the API that the caller uses, such as "/api/v1"
	Backoff backoff.Policy // spaces the rounds of a search

	last atomic.Pointer[found] // the leader that was found last, which is probed first; nil at first
}

// found is a leader, with the time of its answer.
type found struct {
	addr string
	at   time.Time
}

// Recent returns the leader that Find has found within maxAge, or "".
func (f *Finder) Recent(maxAge time.Duration) string {
	if last := f.last.Load(); last != nil && time.Since(last.at) < maxAge {
		return last.addr
	}
	return ""
}

// Find returns the address of the leader. It probes the masters in rounds. Each master has a
// liveness.HeadStart before the next one is probed too, and a slow master's answer still counts in a
// later round. After each round without a leader, Find calls failed, which ends the search by
// returning an error.
//
// Followers too can reject a probe, for example for its login. Find returns such a master only if a
// follower names it or none has accepted the probe, so that the call fails with its explanation.
//
// Errors: those of failed and of the Detector; the cause of ctx.
func (f *Finder) Find(ctx context.Context, failed func(*NotFoundError) error) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &search{finder: f, start: time.Now(), masters: map[string]*master{}, answers: make(chan answer)}
	retry := liveness.NewRetry(f.Backoff)
	for s.leader == "" {
		outcome, err := s.runRound(ctx)
		if err == nil && s.leader == "" {
			if addr := s.rejecter(outcome); addr != "" {
				return addr, nil
			}
			err = failed(outcome)
		}
		if err != nil {
			return "", err
		}
		s.await(ctx, retry.Next(), func() bool { return false })
	}
	f.last.Store(&found{s.leader, time.Now()})
	return s.leader, nil
}

// Leads reports whether the master at addr confirms within liveness.Suspect that it leads.
func (f *Finder) Leads(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	leads, _, _ := f.probe(ctx, addr)
	return leads
}

// candidates returns the Detector's masters. It waits only briefly for a Detector that knows no
// leader, and then returns an error that wraps liveness.ErrSilent.
func (f *Finder) candidates(ctx context.Context) (addrs []string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, liveness.Suspect, liveness.ErrSilent)
	defer cancel()
	for addr := ""; len(addrs) < maxMasters; addrs = append(addrs, addr) {
		addr, err = f.Masters.Detect(ctx, addr)
		if err != nil && ctx.Err() != nil && !errors.Is(err, liveness.ErrSilent) {
			err = fmt.Errorf("%w: %w", err, liveness.ErrSilent)
		}
		if err != nil || slices.Contains(addrs, addr) {
			break
		}
	}
	return addrs, err
}

// errRejected means that a server has answered a probe without showing whether it leads.
var errRejected = errors.New("the request was rejected")

// probe reports whether the master at addr leads. If not, it returns the leader that this master
// names, if any.
func (f *Finder) probe(ctx context.Context, addr string) (leads bool, named string, err error) {
	ctx, cancel := context.WithTimeout(ctx, liveness.CallTimeout)
	defer cancel()
	noRedirects := *f.HTTP
	noRedirects.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	_, _, err = httpcall.Read(ctx, &noRedirects, "http://"+addr, httpcall.Request{Path: f.Path, MaxBytes: 1 << 20})
	switch answer, refused := errors.AsType[*httpcall.Error](err); {
	case err == nil:
		return false, "", fmt.Errorf("%w: 200 OK", errRejected)
	case !refused:
		return false, "", err
	case answer.Status == http.StatusTemporaryRedirect:
		to, err := url.Parse(answer.Header.Get("Location"))
		if err != nil {
			return false, "", err
		}
		return false, to.Host, nil
	case errors.Is(answer, errs.Unavailable):
		return false, "", nil
	case answer.Status == http.StatusMethodNotAllowed:
		return true, "", nil
	default:
		return false, "", fmt.Errorf("%w: %d %s", errRejected, answer.Status, http.StatusText(answer.Status))
	}
}
