package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/logs"
	"mezzo/cli/volume"
	"mezzo/client"
	"mezzo/internal/pause"
)

// waitFlags are the flags of the commands that change services, and then wait for the result.
type waitFlags struct {
	detach  bool
	timeout time.Duration
}

func addWaitFlags(cmd *cobra.Command) *waitFlags {
	w := &waitFlags{}
	cmd.Flags().BoolVarP(&w.detach, "detach", "d", false, "return once the change is saved, without waiting for the tasks")
	cmd.Flags().DurationVar(&w.timeout, "timeout", 0, "stop waiting after this `duration`, and fail; the cluster goes on")
	return w
}

// finish waits until the services of a submitted plan have converged, and prints their state. It fails unless
// all changes have succeeded.
func (w *waitFlags) finish(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, plan *services.Plan, asJSON bool) error {
	r := newRollout(d, op, plan)
	var err error
	if !w.detach {
		err = r.await(ctx, w.timeout)
		if err == nil && r.project != nil {
			r.awaitSites(ctx, w.timeout)
		}
	}
	switch {
	case ctx.Err() != nil:
		op.Progress("stopped waiting, but the change continues; `mezzo services %s` shows its progress", plan.Project)
	case asJSON:
		return errors.Join(err, op.PrintAny(struct {
			Plan    *services.Plan    `json:"plan"`
			Project *services.Project `json:"project,omitempty"`
		}{plan, r.project}))
	case r.project != nil && len(r.project.Services) > 0:
		for i, s := range r.project.Services {
			if failure := output.OneLine(cmp.Or(s.Detail, s.Message)); strings.Contains(r.shown[s.Name], failure) {
				r.project.Services[i].Message = "" // it is on the screen already
			}
		}
		return errors.Join(output.PrintServices(d.Stdout, []services.Project{*r.project}, false /* owners */, d.HasColour()), err)
	}
	return err
}

// rollout follows the services of a plan that was submitted.
type rollout struct {
	d       cmdutil.Deps
	op      *cmdutil.Operator
	plan    *services.Plan
	project *services.Project // as last seen; nil if it does not exist
	shown   map[string]string // the last progress line of each service
	seen    map[string]bool   // all progress lines so far
	began   time.Time         // when the waiting began
	changed time.Time         // when the last line was added to seen
	moving  map[string]bool   // the IDs of the tasks that a rebalance has wanted to move
	adopted map[string]uint64 // the versions of the rollouts that an earlier command has begun, by service; see adopt

}

func newRollout(d cmdutil.Deps, op *cmdutil.Operator, plan *services.Plan) *rollout {
	return &rollout{
		d: d, op: op, plan: plan, shown: map[string]string{}, seen: map[string]bool{}, moving: map[string]bool{}, adopted: map[string]uint64{},
	}
}

// verdict is how far a change has got.
type verdict int

const (
	pending verdict = iota
	succeeded
	failed
)

func (r *rollout) await(ctx context.Context, timeout time.Duration) error {
	r.began = time.Now()
	r.changed = r.began
	for wait := 50 * time.Millisecond; ; wait = min(wait*5/4, time.Second) {
		if err := r.awaitData(ctx, timeout); err != nil {
			return err
		}
		status, err := r.op.Services().Status(ctx, services.Scope{Team: r.plan.Team, Project: r.plan.Project})
		switch {
		case err == nil:
			r.project = nil
			if len(status.Projects) > 0 {
				r.project = &status.Projects[0]
			}
			if done, err := r.judge(ctx); done {
				return r.withRelease(err)
			}
		case ctx.Err() != nil || !client.IsTransient(err) || time.Since(r.changed) > spec.DefaultDeadline.D():
			return fmt.Errorf("the change is saved, but its progress is unknown: %w", err)
		default:
			r.show("", output.OneLine(err.Error())+"; still waiting", false /* failure */)
		}
		if timeout > 0 && time.Since(r.began) > timeout {
			return fmt.Errorf("not done after %v; the cluster goes on. `mezzo services %s` shows the state", timeout, r.plan.Project)
		}
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
	}
}

// awaitData follows the moves and the restores with which the plan keeps data, if there are any now. They may begin later than
// the rollout. It returns nil at the timeout.
func (r *rollout) awaitData(ctx context.Context, timeout time.Duration) error {
	kept := keptVolumes(r.plan)
	if len(kept) == 0 {
		return nil
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.began.Add(timeout))
		defer cancel()
	}
	followed, err := volume.AwaitTransfers(ctx, r.d, r.op, r.plan.Team, kept)
	if followed {
		r.changed = time.Now()
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// judge prints what has changed, and reports whether the waiting is over. The error names the failed services.
func (r *rollout) judge(ctx context.Context) (done bool, err error) {
	if failed := r.failedRelease(); failed != nil && failed.Failure.WentBackTo != 0 {
		return r.judgeReturn(ctx, failed)
	}
	var failures, waiting, notReady []string
	active, rolling, idle := false, false, isIdle(r.plan)
	sitesAreKnown := true
	for _, c := range r.plan.Changes {
		s := r.service(c.Service)
		c = r.adopt(c, s)
		v, text := judgeChange(c, s)
		if c.Action == services.Adjust && s != nil {
			v, text = r.judgeMoves(s, v, text)
		}
		unchanged := c.Action == services.Unchanged && s != nil
		if unchanged {
			v = judgeUnchanged(s, idle, time.Since(r.began))
		}
		if hasSites(s) {
			sitesAreKnown = time.Since(r.began) >= siteCheckTime
			if !servesSites(s) && (v == succeeded || unchanged && v == pending) {
				v, text = judgeUnserved(s, time.Since(r.began)), text+"; its host names lead to no ready replica"
			}
		}
		if (!unchanged || v != succeeded || r.shown[c.Service] != "") && !r.soonHealthy(s, v) {
			r.show(c.Service, text, s != nil && s.Reason == reasons.Retrying)
		}
		switch {
		case v == failed && unchanged:
			notReady = append(notReady, c.Service)
		case v == failed:
			failures = append(failures, c.Service)
		case v == pending:
			waiting = append(waiting, c.Service)
			active = active || s.State != services.Waiting && s.State != services.Degraded && !isDownAndIdle(s) && !stillServes(s)
			rolling = rolling || isRolling(s)
		}
	}
	switch {
	case len(waiting) > 0 && r.project.Blocked != "":
		return true, fmt.Errorf("no task can be launched: %s", output.OneLine(r.project.Blocked))
	case len(failures) > 0 && r.awaitsVerdict():
		return false, nil
	case len(failures) > 0 && !active: // the services that wait may depend on one that has failed
		if r.project != nil {
			_ = resolve.AddJobTasks(ctx, r.op, r.project) // the output is only a hint
		}
		for _, name := range failures[:min(len(failures), 5)] {
			r.printLastOutput(ctx, r.service(name))
		}
		return true, fmt.Errorf("%s failed; `mezzo describe %s/%s` shows more", output.Abridged(failures, 5), r.plan.Project, failures[0])
	case len(waiting) > 0 && !active && !rolling && time.Since(r.changed) > spec.DefaultDeadline.D(): // a rollout has its own deadline
		return true, fmt.Errorf("%s made no progress in %v; the cluster goes on trying", strings.Join(waiting, ", "), spec.DefaultDeadline)
	case len(waiting) == 0 && len(notReady) > 0:
		return true, notReadyError(r.plan.Project, notReady)
	}
	return len(waiting) == 0 && sitesAreKnown, nil
}

// soonHealthy reports whether a new service only waits for the end of update_config.monitor. That gets a line only if it takes long.
func (r *rollout) soonHealthy(s *services.Service, v verdict) bool {
	if v != pending || s == nil || s.State != services.Starting {
		return false
	}
	return s.Ready >= s.Desired && s.Message == "" && time.Since(r.changed) < 15*time.Second
}

func (r *rollout) service(name string) *services.Service {
	if r.project != nil {
		if i := slices.IndexFunc(r.project.Services, func(s services.Service) bool { return s.Name == name }); i >= 0 {
			return &r.project.Services[i]
		}
	}
	return nil
}

// steadyMessage returns the message of a service without the state of its next attempt, which changes every second.
func steadyMessage(s *services.Service) string {
	if s.Reason == reasons.Retrying {
		return output.OneLine(s.Detail) + "; trying again"
	}
	return output.OneLine(s.Message)
}

// show prints the progress line of a service, unless it is the same as before. It prints each failure only once.
// A line that it has seen before is no progress, so the wait for a service that keeps crashing ends.
func (r *rollout) show(service, text string, failure bool) {
	line := strings.TrimPrefix(service+": "+text, ": ")
	key := line
	if s := r.service(service); failure && s != nil && s.Detail != "" {
		key = service + ": " + s.Detail // The state before it goes from "starting" to "failing".
	}
	if r.shown[service] == line || failure && r.seen[key] {
		return
	}
	r.shown[service] = line
	if !r.seen[key] {
		r.seen[key] = true
		r.changed = time.Now()
	}
	r.op.Progress("%s", line)
}

// judgeMoves corrects the result of judgeChange for a rebalance, during which the service stays healthy.
func (r *rollout) judgeMoves(s *services.Service, v verdict, text string) (verdict, string) {
	moving, stayed := 0, 0
	for _, t := range s.Tasks {
		if t.Moving {
			r.moving[t.ID] = true
			moving++
		} else if r.moving[t.ID] && t.Ready {
			stayed++
		}
	}
	switch {
	case moving > 0:
		return pending, strings.TrimSuffix("moving "+output.Counted(moving, "replica")+": "+steadyMessage(s), ": ")
	case stayed > 0 && v == succeeded:
		return failed, output.Counted(stayed, "replica") + " could not move in time"
	}
	return v, text
}

// judgeChange returns how far a change has got, and a line that says so. s is nil if the service does not exist.
func judgeChange(c services.Change, s *services.Service) (verdict, string) {
	switch {
	case s == nil && c.Action == services.Remove:
		return succeeded, "removed"
	case s == nil:
		return failed, "another request has removed it"
	case c.Action == services.Remove && s.State != services.Removing:
		return failed, "another request has started it again"
	}
	text := output.StateText(s.State)
	if s.Desired > 0 && !s.IsJob() && s.State != services.Removing && s.State != services.Completed {
		text += fmt.Sprintf(", %d of %d ready", min(s.Ready, s.Desired), s.Desired)
	}
	if s.State == services.Updating {
		text += fmt.Sprintf(", %d updated", s.UpToDate)
	}
	if s.Message != "" {
		text += ": " + steadyMessage(s)
	}
	if c.Action == services.StopTasks {
		return judgeStop(s, text)
	}
	sameVersion := c.Action == services.Adjust || c.Action == services.StartTasks
	newTasks := c.Action == services.Create || c.Action == services.Update || c.Action == services.Resize
	ours := s.Rollout != nil && (newTasks && s.Rollout.Version >= c.Version || sameVersion && s.Rollout.Version == c.Version)
	switch {
	case s.State == services.Stopping || s.State == services.Stopped:
		return failed, "another request has stopped it"
	case s.State == services.RollingBack || ours && s.Rollout.Outcome == services.InProgress:
		return pending, text
	case ours && s.Rollout.Outcome == services.RolledBack:
		return failed, "the rollout failed, and this service was rolled back: " + output.OneLine(s.Rollout.Message)
	case ours && s.Rollout.Outcome == services.GaveUp:
		return failed, "the rollout failed: " + output.OneLine(cmp.Or(s.Rollout.Message, steadyMessage(s)))
	case ours && s.Rollout.Version > c.Version:
		return failed, "another request has replaced this update"
	case c.Action == services.Update && s.Rollout != nil && s.Rollout.Version == s.Version && s.Version < c.Version:
		return failed, "a rollback has replaced this update"
	case s.State == services.Failed || isCrashing(s) && s.Ready < s.Desired:
		return failed, text
	case ours && !s.NextRun.IsZero(): // the command does not wait for a scheduled run
		return succeeded, text
	case s.State == services.Healthy || s.State == services.Scheduled || s.State == services.Completed || s.OnlyClosedPort():
		return succeeded, text
	}
	return pending, text
}

// printLastOutput prints the end of the output of the service's latest failed task, if there is any. It
// usually says what is wrong.
func (r *rollout) printLastOutput(ctx context.Context, s *services.Service) {
	if s == nil {
		return
	}
	ended := resolve.Selection{Slot: -1}.Tasks(*s, true /* ended */)
	if s.Rollout != nil {
		ended = slices.DeleteFunc(ended, func(t services.Task) bool { return t.Version != s.Rollout.Version })
	}
	isUnready := func(t services.Task) bool { return t.State == "TASK_RUNNING" && !t.Ready }
	if i := slices.IndexFunc(s.Tasks, isUnready); i >= 0 && len(ended) == 0 {
		ended = s.Tasks[i : i+1] // It keeps running, although its check fails.
	}
	if len(ended) == 0 {
		return
	}
	last := slices.MaxFunc(ended, func(a, b services.Task) int { return a.Ended.Compare(b.Ended) })
	r.printOutput(resolve.ReplicaName(s.Name, last), logs.WhyFailed(ctx, r.d, r.op, views.FullID(r.project.FrameworkID, last.ID)))
}

// printOutput prints the last lines of a task's output, unless there are none.
func (r *rollout) printOutput(name, text string) {
	if text == "" {
		return
	}
	r.op.Progress("the last output of %s:", name)
	for line := range strings.Lines(text) {
		fmt.Fprintf(r.d.Stderr, "  %s\n", output.Printable(line))
	}
}
