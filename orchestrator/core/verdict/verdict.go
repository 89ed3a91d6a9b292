// Package verdict judges the plan of a request: it gives each change one outcome and a reason, and the whole plan one too. Clients
// only print the result. It reads only the status of the project and stores nothing, so a new leader gives the same verdict.
//
//mezzo:pure package
package verdict

import (
	"fmt"
	"slices"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

const (
	// siteCheckTime is how long it takes until the status shows that a task has closed the port of its host name. Agents check that
	// port every second. No plan with a site succeeds sooner, because the site may have been broken when the request arrived.
	siteCheckTime = 2 * time.Second
	// returnTime is how long an unchanged service without a ready replica may take to start a task, counted from the request.
	// It covers a failover, and the restart of services whose tasks an operator has torn down.
	returnTime = 5 * time.Second
	// patience limits the wait for services that have neither a rollout nor anything else under way.
	patience = time.Duration(spec.DefaultDeadline)
)

// judge is the state of one call of Judge.
type judge struct {
	api.Verdict
	wait     *api.Wait
	services map[string]*api.Service
	// wasMoving has the task IDs in Wait.Moving.
	wasMoving map[string]bool
	// awaitsAll is set if the rollouts of unchanged services count too: the plan changes nothing, so the user has repeated an
	// earlier command, or the plan's release has taken those rollouts over, and can still fail with them.
	awaitsAll bool
}

// Judge returns the verdict on a plan. p is nil if the project does not exist. releases are the project's, the newest first.
func Judge(now time.Time, w *api.Wait, p *api.Project, releases []api.Release) api.Verdict {
	j := judge{wait: w, services: map[string]*api.Service{}, wasMoving: map[string]bool{}}
	for _, id := range w.Moving {
		j.wasMoving[id] = true
	}
	j.Project, j.Moving, j.Changes = p, slices.Clone(w.Moving), []api.ChangeVerdict{}
	if p == nil {
		p = &api.Project{}
	}
	quiet := w.Waited() // how long no rollout has been under way
	for i, s := range p.Services {
		j.services[s.Name] = &p.Services[i]
		quiet = min(quiet, now.Sub(s.Rollout.Ended))
	}
	release := decisive(w.Release, releases)
	isOpen := release.Failing || release.Outcome == api.InProgress && slices.ContainsFunc(p.Services, isRolling)
	j.awaitsAll = isOpen || !slices.ContainsFunc(w.Changes, isChange)
	for _, c := range w.Changes {
		outcome, reason := j.change(c)
		j.Changes = append(j.Changes, api.ChangeVerdict{Service: c.Service, Outcome: outcome, Reason: reason})
	}
	if j.Failure = release.Failure; release.Outcome == api.RolledBack {
		j.concludeReturn(p, &release)
		return j.Verdict
	}
	j.conclude(p, isOpen, quiet)
	if j.Outcome == api.InProgress {
		j.RecheckSeconds = untilNextLimit(w.Waited()).Seconds()
	}
	if j.Failure != nil && j.Outcome != api.InProgress {
		j.Outcome, j.Reason = api.GaveUp, append(j.Reason, release.FailureLines()...)
	}
	return j.Verdict
}

// untilNextLimit returns the time until a wait reaches the next of the short limits, or 0 if it has passed them all.
func untilNextLimit(waited time.Duration) time.Duration {
	if waited < siteCheckTime {
		return siteCheckTime - waited
	}
	return max(returnTime-waited, 0)
}

// decisive returns the release whose outcome is that of the release with a number: itself, or the one that has taken it over.
// The result is the zero value if there is none.
func decisive(number uint64, releases []api.Release) api.Release {
	i := slices.IndexFunc(releases, func(r api.Release) bool { return r.Number == number })
	for ; i >= 0; i-- {
		if releases[i].Outcome != api.Superseded {
			return releases[i]
		}
	}
	return api.Release{}
}

// conclude sets the outcome of a plan whose release is not rolled back. isOpen is set if that release may still fail.
func (j *judge) conclude(p *api.Project, isOpen bool, quiet time.Duration) {
	var waiting, failed, down []string
	active, rolling, mayBeClosed := false, isOpen, false
	for i, c := range j.Changes {
		s := j.services[c.Service]
		mayBeClosed = mayBeClosed || hasSites(s) && j.wait.Waited() < siteCheckTime
		switch {
		case c.Outcome == api.Succeeded:
		case c.Outcome == api.InProgress:
			waiting, active, rolling = append(waiting, c.Service), active || isActive(s), rolling || isRolling(*s)
		case isChange(j.wait.Changes[i]), s == nil, s.Rollout.Outcome != api.Succeeded:
			failed = append(failed, c.Service)
		default:
			down = append(down, c.Service)
		}
	}
	switch j.Outcome = api.InProgress; {
	case p.Blocked != "" && (isOpen || len(waiting) > 0):
		j.giveUp("no task can be launched: " + p.Blocked)
	case isOpen, active:
	case len(failed) > 0: // The services that wait may depend on one that has failed.
		j.giveUp(fmt.Sprintf("%s failed; `mezzo describe %s/%s` shows more", list(failed), j.wait.Project, failed[0]))
	case len(waiting) > 0 && !rolling && quiet > patience:
		j.giveUp(fmt.Sprintf("%s made no progress in %v; the cluster goes on trying", list(waiting), patience))
	case len(waiting) > 0:
	case len(down) > 0:
		j.giveUp(fmt.Sprintf("%s is down or keeps failing, although this command has not changed it; `mezzo describe %s/%s` shows why",
			list(down), j.wait.Project, down[0]))
	case !mayBeClosed:
		j.Outcome = api.Succeeded
	}
}

// giveUp fails the plan, and with it the changes that have no result yet.
func (j *judge) giveUp(reason ...string) {
	j.Outcome, j.Reason = api.GaveUp, reason
	for i, c := range j.Changes {
		if c.Outcome == api.InProgress {
			j.Changes[i].Outcome = api.GaveUp
		}
	}
}

// concludeReturn sets the outcome of a plan whose release is rolled back automatically. The plan ends when the earlier release runs.
func (j *judge) concludeReturn(p *api.Project, r *api.Release) {
	f := r.Failure
	for i := range j.Changes {
		switch c := &j.Changes[i]; {
		case c.Service == f.Service:
			c.Outcome, c.Reason = api.RolledBack, fmt.Sprintf("release %d failed, and was rolled back: %s", r.Number, f.Cause)
		case isChange(j.wait.Changes[i]):
			c.Outcome, c.Reason = api.RolledBack, fmt.Sprintf("release %d was rolled back because of %s: %s", r.Number, f.Service, f.Cause)
		}
	}
	returns := func(s api.Service) bool { return isRolling(s) || s.State == api.Removing && s.Ready == 0 }
	if slices.ContainsFunc(p.Services, returns) && p.Blocked == "" {
		j.Outcome, j.Reason = api.InProgress, []string{fmt.Sprintf("%s has failed; rolling back to release %d", f.Service, f.WentBackTo)}
		return
	}
	j.giveUp(r.FailureLines()...)
	j.Outcome = api.RolledBack
}

// list joins the first few names.
func list(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
