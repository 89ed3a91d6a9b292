// Package operations sends agents the steps on volumes that a team's core wants, and returns their reports. It adds
// the keys, which the core never sees, and asks again until a step has ended.
//
// It is a shell: it does I/O and uses the clock.
package operations

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/agentcall"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// Repositories knows where snapshots go, and has their keys.
type Repositories interface {
	// Bucket returns the configured "s3://BUCKET/PREFIX", or "" if snapshots go to other agents.
	Bucket() string
	// Access opens one repository of a team. store is the agent that has the repository, and empty for S3. worker is the agent that
	// gets the result.
	Access(ctx context.Context, team string, r volumes.Repository, store, worker volumes.Endpoint) (volumes.Access, error)
}

// Config has what a Runner needs.
type Config struct {
	Team         string
	Repositories Repositories // nil if the masters can't store keys
	Agents       *agentcall.Client
	// Locate returns the endpoint of an agent. Errors: errs.Unavailable.
	Locate func(context.Context, volumes.Place) (volumes.Endpoint, error)
	// Patience is how long an agent may be silent before its step fails. 0 means liveness.StallTimeout.
	Patience time.Duration
}

// progressInterval is how long an agent holds a request while its step runs.
const progressInterval = 2 * time.Second

// Runner follows the steps of one core. One goroutine, that of the core, calls all its methods.
type Runner struct {
	cfg     Config
	ctx     context.Context
	stop    context.CancelFunc
	running supervise.Group
	reports chan Report
	current map[string]*step // by ID: the steps whose last report has not reached the core
	ended   []*step          // the steps whose last report has reached the core since the last Perform
}

// step is one effect.Operation, with the goroutine that follows it.
type step struct {
	effect.Operation
	release context.CancelFunc // makes the goroutine delete the step on the agent, and end
}

// Report is an agent's report about a step. Pass it to Runner.Take.
type Report struct {
	step   *step
	report volumes.Report
}

// New returns a Runner that works until Close, or until ctx ends.
func New(ctx context.Context, cfg Config) *Runner {
	if cfg.Patience == 0 {
		cfg.Patience = liveness.StallTimeout
	}
	ctx, stop := context.WithCancel(ctx)
	return &Runner{cfg: cfg, ctx: ctx, stop: stop, reports: make(chan Report), current: map[string]*step{}}
}

// Close stops asking. The steps go on at their agents, where the next Runner finds them.
func (r *Runner) Close() {
	r.stop()
	r.running.Wait()
}

// Reports returns the channel on which the reports of all steps arrive.
func (r *Runner) Reports() <-chan Report { return r.reports }

// Take returns the core's event for a Report, unless the core has canceled the step meanwhile.
func (r *Runner) Take(news Report) (_ event.OperationResult, ok bool) {
	if r.current[news.step.ID] != news.step {
		return event.OperationResult{}, false
	}
	if news.report.Ended {
		delete(r.current, news.step.ID)
		r.ended = append(r.ended, news.step)
	}
	return event.OperationResult{ID: news.step.ID, Report: news.report}, true
}

// Perform begins and cancels steps. Call it after each commit: agents keep a report until its result is saved.
func (r *Runner) Perform(e *effect.Effects) {
	for _, s := range r.ended {
		s.release()
	}
	r.ended = nil
	for _, w := range e.Operations {
		if r.current[w.ID] != nil {
			continue
		}
		ctx, release := context.WithCancel(r.ctx)
		s := &step{Operation: w, release: release}
		r.current[w.ID] = s
		r.running.Go(ctx, func() { r.follow(ctx, s) })
	}
	for _, id := range e.Cancel {
		if s := r.current[id]; s != nil {
			delete(r.current, id)
			s.release()
		}
	}
}

// follow passes on the reports of a step. When ctx ends, it makes the agent forget the step.
func (r *Runner) follow(ctx context.Context, s *step) {
	var last volumes.Report
	retry, heard := liveness.NewRetry(backoff.Cluster), time.Now()
	for !last.Ended && ctx.Err() == nil {
		report, err := r.ask(ctx, s.Operation)
		switch {
		case err == nil:
			heard = time.Now()
			retry.Reset()
		case isFinal(err):
			report = volumes.Report{Ended: true, Failure: volumes.Other, Error: errs.Text(err)}
		case time.Since(heard) < r.cfg.Patience:
			_ = pause.For(ctx, retry.Next()) // the loop notices the end of ctx
			continue
		default:
			// The core may ask for this step again, so the agent must keep it.
			r.send(ctx, s, volumes.Report{
				Ended: true, Failure: volumes.Unreachable, Error: fmt.Sprintf("agent %s does not answer: %s", s.Agent.Host, errs.Text(err)),
			})
			return
		}
		if !reflect.DeepEqual(report, last) {
			r.send(ctx, s, report)
		}
		last = report
	}
	<-ctx.Done()
	if r.ctx.Err() == nil {
		// If this fails, the agent drops the step after volumes.AbandonAfter.
		if worker, err := r.locate(r.ctx, s.Agent); err == nil {
			_ = r.call(r.ctx, worker, s.ID, httpcall.Request{Method: http.MethodDelete}, nil)
		}
	}
}

func (r *Runner) send(ctx context.Context, s *step, report volumes.Report) {
	select {
	case r.reports <- Report{s, report}:
	case <-ctx.Done():
	}
}

// isFinal reports whether the same request would fail again.
func isFinal(err error) bool {
	for _, class := range []error{errs.Invalid, errs.Forbidden, errs.NotFound, errs.Conflict, errs.Unsupported, errs.Corrupt} {
		if errors.Is(err, class) {
			return true
		}
	}
	return false
}

// ask sends the order for a step, with fresh keys, and returns the agent's report.
func (r *Runner) ask(ctx context.Context, w effect.Operation) (report volumes.Report, err error) {
	worker, err := r.locate(ctx, w.Agent) // only once, so that the order goes to the machine that its tickets name
	if err != nil {
		return report, err
	}
	order := volumes.Order{Team: r.cfg.Team, Step: w.Step}
	for _, repository := range w.Step.Repositories() {
		access, err := r.access(ctx, repository, worker)
		if errors.Is(err, errStoreAway) {
			return volumes.Report{Ended: true, Failure: volumes.Unreachable, Error: errs.Text(err)}, nil
		}
		if err != nil {
			return report, err
		}
		order.Access = append(order.Access, access)
	}
	query := url.Values{"wait": {progressInterval.String()}}
	if err := r.call(ctx, worker, w.ID, httpcall.Request{Method: http.MethodPut, Query: query, JSON: order}, &report); err != nil {
		return report, err
	}
	return report, checkReport(w.Step, &report)
}

var errStoreAway = errors.New("the agent with the repository is away")

func (r *Runner) access(ctx context.Context, repository volumes.Repository, worker volumes.Endpoint) (volumes.Access, error) {
	if r.cfg.Repositories == nil {
		return volumes.Access{}, fmt.Errorf("these masters can't store keys for snapshots; give them a --work_dir: %w", errs.Unsupported)
	}
	var at volumes.Endpoint
	if store := repository.Store; store.S3 == "" {
		var err error
		if at, err = r.locateStore(ctx, store); err != nil {
			return volumes.Access{}, err
		}
	}
	return r.cfg.Repositories.Access(ctx, r.cfg.Team, repository, at, worker)
}

// locateStore waits for the agent that has a repository, which may not have found a new leader yet.
func (r *Runner) locateStore(ctx context.Context, store volumes.Store) (volumes.Endpoint, error) {
	retry := liveness.NewRetry(backoff.Cluster)
	for began := time.Now(); ; {
		at, err := r.cfg.Locate(ctx, store.Place())
		if err == nil {
			return at, nil
		}
		if time.Since(began) >= r.cfg.Patience {
			return at, fmt.Errorf("%w: %s", errStoreAway, store.Host)
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return at, err
		}
	}
}

// locate returns the endpoint of the agent of a step.
func (r *Runner) locate(ctx context.Context, agent volumes.Place) (volumes.Endpoint, error) {
	ctx, cancel := httpcall.WithTimeout(ctx)
	defer cancel()
	return r.cfg.Locate(ctx, agent)
}

// call sends a request about the step with an ID to an agent. No other machine gets the request, which may contain keys.
func (r *Runner) call(ctx context.Context, to volumes.Endpoint, id string, request httpcall.Request, answer any) error {
	ctx, cancel := httpcall.WithTimeout(ctx)
	defer cancel()
	request.Path = volumes.StepsPath + "/" + id
	request.MaxBytes = maxReportBytes
	return r.cfg.Agents.Decode(ctx, to, request, answer)
}
