package results

// This file sends the requests for many attempts to their agents, and gives up on an agent that does not answer.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/web"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

const (
	// maxAgents limits the agents that are asked at one time, and perAgent the requests to each. An agent lets an account download
	// only two archives at a time.
	maxAgents = 16
	perAgent  = 2
	// maxTries limits the failures of one request while its agent answers.
	maxTries = 4
	// watchInterval is the time without data after which a source checks that its agent is alive.
	watchInterval = time.Second
	// healthTimeout limits that check. It leaves time for the direct way and for the masters' relay.
	healthTimeout = 3 * liveness.Suspect
)

// visit calls do for each attempt, with the agents that may have its sandbox, until one of them has it. It then passes the outcome,
// which is nil or a *MissingError, to done. Calls of do overlap, and calls of done don't. Any other error of do ends the visit.
func visit(
	ctx context.Context, op *cmdutil.Operator, attempts []attempt, do func(context.Context, *source, attempt) error, done func(attempt, error),
) error {
	if len(attempts) == 0 {
		return nil
	}
	agents, err := cmdutil.ReadList[views.Agent](ctx, op, "agents", nil, client.Everything)
	if err != nil {
		return err
	}
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var sources []*source
	for _, a := range agents.Items {
		sources = append(sources, newSource(ctx, op, a, &watchers))
	}
	byAgent := map[string][]attempt{}
	for _, a := range attempts {
		byAgent[a.agent] = append(byAgent[a.agent], a)
	}
	var all errgroup.Group
	all.SetLimit(maxAgents)
	var reporting sync.Mutex
	for _, own := range byAgent {
		all.Go(func() error {
			candidates := candidatesFor(own[0], sources)
			var requests errgroup.Group
			requests.SetLimit(perAgent)
			for i := 0; i < len(own) && ctx.Err() == nil; i++ {
				requests.Go(func() error {
					err := search(own[i], candidates, do)
					if ctx.Err() != nil || err != nil && causeOf(err) == "" {
						cancel(err)
						return nil
					}
					reporting.Lock()
					defer reporting.Unlock()
					done(own[i], err)
					return nil
				})
			}
			return requests.Wait()
		})
	}
	_ = all.Wait() // ctx has the error
	return context.Cause(ctx)
}

// candidatesFor returns the agents that may have the sandbox of an attempt. If its own agent is away, its machine may have come back
// with a new agent ID and the old files.
func candidatesFor(a attempt, all []*source) []*source {
	if i := slices.IndexFunc(all, func(s *source) bool { return s.view.ID == a.agent && s.view.IsRegistered() }); i >= 0 {
		return all[i : i+1]
	}
	return slices.DeleteFunc(slices.Clone(all), func(s *source) bool { return a.agent != "" && s.view.ID != a.agent && s.view.Host != a.host })
}

// search returns the outcome of the first candidate that has the attempt's sandbox. The results are gone only if all say so.
func search(a attempt, candidates []*source, do func(context.Context, *source, attempt) error) error {
	var gone, unreachable error
	for _, s := range candidates {
		switch err := s.repeat(func(ctx context.Context) error { return do(ctx, s, a) }); causeOf(err) {
		case Gone:
			gone = err
		case Unreachable:
			unreachable = err
		default:
			return err
		}
	}
	removed := &MissingError{Gone, failure.NotFound.Errorf("the machine %s is no longer in the cluster", cmp.Or(a.host, a.agent))}
	return cmp.Or(unreachable, gone, error(removed))
}

// source is an agent from which results are read. It is safe for concurrent use.
type source struct {
	op   *cmdutil.Operator
	view views.Agent // as it was at the beginning

	ctx        context.Context // ends with the visit, or with a *MissingError once the agent has been given up
	giveUp     context.CancelCauseFunc
	startWatch func()

	agent    atomic.Pointer[client.Agent] // nil until the agent is registered
	requests atomic.Int32                 // those under way
	heard    atomic.Bool                  // the agent has sent data since watch last looked
}

func newSource(ctx context.Context, op *cmdutil.Operator, view views.Agent, watchers *sync.WaitGroup) *source {
	s := &source{op: op, view: view}
	s.ctx, s.giveUp = context.WithCancelCause(ctx)
	s.startWatch = sync.OnceFunc(func() { watchers.Go(s.watch) })
	if view.IsRegistered() {
		s.agent.Store(op.AgentClient(&view))
	} else if view.Lost {
		s.giveUp(s.silent())
	}
	return s
}

func (s *source) silent() error {
	return &MissingError{Unreachable, failure.Unavailable.Errorf("the machine %s does not answer", s.view.Host)}
}

// watch gives the agent up once it has been silent for as long as a command waits for a leader. That outlasts a restart.
func (s *source) watch() {
	var silence time.Duration // is added up, because time also passes while this process is suspended
	for pause.For(s.ctx, watchInterval) == nil {
		began := time.Now()
		if s.heard.Swap(false) || s.requests.Load() == 0 || s.isAlive() {
			silence = 0
			continue
		}
		if silence == 0 && s.ctx.Err() == nil {
			s.op.Progress("waiting for the machine %s, which does not answer", output.OneLine(s.view.Host))
		}
		silence += watchInterval + min(time.Since(began), healthTimeout)
		if silence > s.op.LeaderTimeout {
			s.giveUp(s.silent())
		}
		ctx, cancel := context.WithTimeout(s.ctx, liveness.Suspect)
		if now, err := resolve.RegisteredAgent(ctx, s.op.Silenced(), s.view.ID); err == nil {
			s.agent.Store(s.op.AgentClient(now)) // It may have a new address, and a new client chooses its way again.
		}
		cancel()
	}
}

// isAlive reports whether the agent refuses a request without parameters. /health would not tell a sick agent from the relay's failure.
func (s *source) isAlive() bool {
	agent := s.agent.Load()
	if agent == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, healthTimeout)
	defer cancel()
	return client.StatusOf(agent.Do(ctx, client.Request{Path: web.ResultsPath}, nil)) == http.StatusBadRequest
}

// brokenError is the error of a request that may work if it is repeated.
type brokenError struct{ error }

// download sends one request, and passes the answer to use.
//
// Errors: *MissingError; brokenError; any other error must end the visit.
func (s *source) download(ctx context.Context, r client.Request, use func(io.Reader) error) error {
	agent := s.agent.Load()
	if agent == nil {
		return brokenError{s.silent()}
	}
	var unusable error // the error of use, unless the stream has broken
	err := agent.Download(ctx, r, func(body io.Reader) error {
		in := &watchedReader{Reader: body, heard: &s.heard}
		err := use(in)
		if err == nil {
			_, _ = in.Read(make([]byte, 1)) // Only an answer that was read to its end leaves its connection open.
		} else if !in.ended {
			unusable = err
		}
		return err
	})
	status, reason := client.StatusOf(err), client.ReasonOf(err)
	switch {
	case err == nil, causeOf(unusable) != "", errors.Is(unusable, syscall.ENOSPC), errors.Is(unusable, syscall.EDQUOT):
		return cmp.Or(unusable, err)
	case reason == reasons.ResultsGone:
		return &MissingError{Gone, fmt.Errorf("on %s, %w", s.view.Host, err)}
	case reason == reasons.NoSuchFile:
		return &MissingError{NoSuchPath, err}
	case reason == reasons.AgentLost:
		s.giveUp(s.silent())
		return s.silent()
	case status == http.StatusUnauthorized: // The leader has accepted the login, so this may be only one agent's wrong clock.
		s.giveUp(&MissingError{Uncopied, fmt.Errorf("on %s: %w", s.view.Host, s.op.Advise(err))})
		return context.Cause(s.ctx)
	case status == http.StatusForbidden:
		return s.op.Advise(err)
	case unusable != nil, status == http.StatusBadRequest:
		return &MissingError{Uncopied, err}
	}
	return brokenError{err}
}

// watchedReader notes that data arrives, and that the stream has ended.
type watchedReader struct {
	io.Reader
	heard *atomic.Bool
	ended bool // a Read has returned an error without data
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.heard.Store(true)
	}
	r.ended = r.ended || err != nil && (n == 0 || !errors.Is(err, io.EOF))
	return n, err
}

// repeat calls request until its error is no brokenError, or the agent has been given up.
func (s *source) repeat(request func(context.Context) error) error {
	s.startWatch()
	s.requests.Add(1)
	defer s.requests.Add(-1)
	retry := liveness.NewRetry(backoff.Cluster)
	for tries := 0; s.ctx.Err() == nil; _ = pause.For(s.ctx, retry.Next()) {
		err := request(s.ctx)
		broken, isBroken := errors.AsType[brokenError](err)
		if !isBroken && (err == nil || s.ctx.Err() == nil) {
			return err
		}
		if s.ctx.Err() != nil || !s.isAlive() { // Then watch decides.
			continue
		}
		tries++
		if tries < maxTries {
			continue
		}
		if status := client.StatusOf(broken.error); status != http.StatusServiceUnavailable && status != http.StatusTooManyRequests {
			return &MissingError{Uncopied, broken.error}
		}
		s.giveUp(&MissingError{Unreachable, fmt.Errorf("on %s: %w", s.view.Host, broken.error)}) // the other requests would fail too
	}
	return context.Cause(s.ctx)
}
