package core

import (
	"fmt"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// startFailures is how often a replica of a new service must fail in a row before its start counts as failed. Many
// programs exit until their database is up.
const startFailures = 5

// rollout is the latest attempt to bring a service to a version. It is stored as JSON.
type rollout struct {
	// ID is new for each rollout, and again when it turns into a rollback.
	ID      uint64      `json:"id"`
	Version uint64      `json:"version"` // that the user asked for
	Policy  spec.Update `json:"policy"`
	Outcome api.Outcome `json:"outcome"`
	Message string      `json:"message,omitempty"` // why it failed
	// Submission is the ID of the submission that began it, if that had one.
	Submission string `json:"submission,omitempty"`

	Started  time.Time `json:"started"`
	Progress time.Time `json:"progress"` // Policy.Deadline counts from here
	NextTurn time.Time `json:"next_turn,omitzero"`
	Failed   time.Time `json:"failed,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`

	Scales   bool `json:"scales,omitempty"`   // it only changes the number of replicas
	Replaces bool `json:"replaces,omitempty"` // it replaces tasks of a version that has worked
	Released bool `json:"released,omitempty"` // the dependencies are met
	Back     bool `json:"back,omitempty"`     // it has failed, and returns to the stable version
	Returns  bool `json:"returns,omitempty"`  // a user has asked for this return to an earlier version
	Paused   bool `json:"paused,omitempty"`   // it has failed, and gives no more turns
	Resumes  bool `json:"resumes,omitempty"`  // it starts a stopped service, so no task starts until it is Released
	Cramped  bool `json:"cramped,omitempty"`  // a slot found no room to start first
}

// held reports whether slots keep their versions.
func (r *rollout) held() bool { return !r.Released || r.Paused }

// grant makes sure that the deadline is at least d away.
func (r *rollout) grant(now time.Time, d time.Duration) {
	if least := now.Add(min(d-r.Policy.Deadline.D(), 0)); r.Progress.Before(least) {
		r.Progress = least
	}
}

// standing is how far a service is, for those that depend on it.
type standing struct {
	started, healthy, completed bool
	working                     bool      // its rollout is in progress
	failed                      time.Time // when its rollout failed; zero if it has not
	down                        bool      // it has failed for good
}

// begin starts a rollout of a version.
func (s *service) begin(v *version, policy spec.Update) {
	s.prepareRollout(v, policy)
	s.report(api.RolloutEvent, "rollout of version %d begins", v.Number)
}

// beginScaling starts a rollout that only changes the number of replicas.
func (s *service) beginScaling() {
	s.prepareRollout(s.current, s.current.spec.Update)
	s.Rollout.Scales = true
}

func (s *service) prepareRollout(v *version, policy spec.Update) {
	now := s.core.now
	if s.core.cfg.paused() && s.current != nil && (v.hash != s.current.hash || whyOutdated(s) != "") { // as in freeze
		s.Stable = 0
	}
	s.Frozen = ""
	resumes := halted(s)
	stopper{s}.endStop()
	stable := s.version(s.Stable)
	replaces := stable != nil && stable.Template != v.Template
	for _, sl := range s.slots {
		for _, t := range sl.Tasks {
			replaces = replaces || (stable != nil || t.version.StandsFor != "") && t.version.Template != v.Template
		}
	}
	s.Rollout = rollout{
		ID: s.Rollout.ID + 1, Version: v.Number, Policy: policy, Outcome: api.InProgress, Started: now, Progress: now, Replaces: replaces,
		Resumes: resumes,
	}
	s.setCurrent(v)
}

// replicasWith returns the number of replicas once v is the current version. A manual scale stays unless v changes the spec's count.
func replicasWith(s *service, v *version) int {
	n := s.Replicas
	if s.current == nil || s.current.spec.Replicas != v.spec.Replicas && v.spec.Autoscale == nil {
		n = v.spec.Replicas
	}
	if a := v.spec.Autoscale; a != nil {
		n = max(a.Min, min(n, a.Max))
	}
	return n
}

// setCurrent makes v the version that the tasks should have.
func (s *service) setCurrent(v *version) {
	s.Replicas = replicasWith(s, v)
	if s.current == nil || scheduleOf(s.current) != scheduleOf(v) {
		s.Job.Scheduled = s.core.now
	}
	s.current = v
	s.Current = v.Number
	s.standing = standing{working: true}
	s.claimVolumes()
	s.trimVersions()
	s.save()
	s.unsettle()
}

// dependency returns the first dependency that the service waits for, or nil.
func (s *service) dependency() (d *spec.Dependency, on standing, failed bool) {
	for i := range s.current.spec.DependsOn {
		next := &s.current.spec.DependsOn[i]
		other := s.project.services[next.Service]
		if other == nil || other.Removed {
			if !next.Optional && d == nil {
				d = next
			}
			continue
		}
		st := other.standing
		met := next.Until == spec.Started && st.started || next.Until == spec.Healthy && st.healthy || st.completed
		// If both were changed together, the new version may need the other's new version.
		broken := st.down || !st.failed.IsZero() && !st.failed.Before(s.Rollout.Started) && (!met || other.Rollout.Back || other.Rollout.Paused)
		switch {
		case broken && !next.Optional:
			return next, st, true
		case !met && !broken && d == nil:
			d, on = next, st
		}
	}
	return d, on, false
}

// release lets the rollout go ahead once the dependencies are met. It fails if one of them fails.
func (s *service) release() {
	r := &s.Rollout
	if r.Released {
		delete(s.project.waiting, s)
		return
	}
	s.project.waiting[s] = true
	d, on, failed := s.dependency()
	var why string
	switch {
	case d == nil:
		goAhead(s)
		return
	case r.Outcome != api.InProgress:
		return
	case failed:
		why = fmt.Sprintf("it depends on %s, which has failed", d.Service)
	case on.working || s.blocked() != "": // The other service has its own deadline.
		r.Progress = s.core.now
		return
	case s.reached(r.Progress.Add(r.Policy.Deadline.D())):
		why = fmt.Sprintf("it depends on %s, which was not %s within %s", d.Service, d.Until, r.Policy.Deadline)
	default:
		return
	}
	if r.Replaces && s.Stable != 0 && s.Stable != s.Current && s.current.spec.Job == nil {
		s.rollBack(why) // No task has changed yet.
	} else {
		s.finish(api.GaveUp, why)
	}
}

// goAhead ends the wait of a service's rollout for its dependencies.
func goAhead(s *service) {
	r := &s.Rollout
	delete(s.project.waiting, s)
	r.Released = true
	r.Outcome, r.Message = api.InProgress, ""
	r.Progress, r.Failed, r.Ended = s.core.now, time.Time{}, time.Time{}
	s.save()
}

// publish updates the service's standing, and settles the services that wait for it.
func (s *service) publish() {
	r, n := &s.Rollout, &s.census
	st := standing{working: r.Outcome == api.InProgress, failed: r.Failed}
	switch {
	case s.Removed:
		st = standing{}
	case stopped(s) && s.current.spec.Job == nil:
		st = standing{}
	case !r.Released:
	case s.current.spec.Job != nil:
		if last := (job{s}).lastRun(); last != nil && s.Job.Template == s.current.Template {
			st.completed = last.Outcome == api.Succeeded
			st.down = last.Outcome == api.GaveUp
			st.started = last.active() && n.running > 0
		}
	case r.Replaces && st.working: // Dependents follow when the update has succeeded.
	default:
		idle := n.slots == n.completed && r.Outcome != api.InProgress
		st.healthy = idle || n.proven > 0 || (s.current.checked() || !st.working) && n.serving > 0
		st.started = st.healthy || n.running > 0
		st.down = n.slots > 0 && n.gaveUp == n.slots
	}
	if st != s.standing {
		s.standing = st
		for _, other := range sortedServices(s.project.waiting) {
			other.unsettle()
		}
	}
}

// progress records that a task has proven itself.
func (s *service) progress(t *task) {
	if t.version.Template != s.current.Template {
		return
	}
	if s.Stable == 0 { // From now on, a bad update has something to return to.
		s.markStable()
	}
	if s.Rollout.Outcome == api.InProgress && t.slot.FailedIn != s.Rollout.ID {
		s.Rollout.Progress = s.core.now
		s.save()
	}
}

func (s *service) markStable() {
	if s.current.StandsFor != "" {
		return
	}
	s.Stable = s.Current
	s.current.Good = true
	s.core.store.put(s.key("version", s.Current), s.current)
	s.save()
}

// tooManyFailed reports whether more replicas have failed in an update than its policy allows.
func (s *service) tooManyFailed(n census) bool {
	return s.Rollout.Replaces && float64(n.failed) > s.Rollout.Policy.MaxFailureRatio*float64(n.slots)
}

// judge ends the rollout of a service that is not a job, if it has succeeded or failed.
func (s *service) judge() {
	r, n := &s.Rollout, s.census
	if !r.Released || r.Outcome == api.Succeeded || r.Outcome == api.RolledBack {
		return
	}
	working := r.Outcome == api.InProgress
	if working && s.tooManyFailed(n) && r.Policy.OnFailure != spec.Continue {
		s.fail(fmt.Sprintf("%d of %s failed; %s", n.failed, replicasText(n.slots), s.status().lastFailure()))
		return
	}
	// Replicas that fail within MaxFailureRatio don't hold up the end.
	tolerated := working && r.Replaces && !s.tooManyFailed(n) && n.proven > 0 && n.outdated == 0 && n.inFlight == 0 && n.unplaced == 0 &&
		n.proven+n.failed >= n.slots
	// The replica of a missing agent gets its update when the agent returns.
	if (n.proven == n.slots || tolerated || n.proven > 0 && n.proven+n.stranded == n.slots) && (n.slots > 0 || !s.current.spec.Global) {
		s.markStable()
		r.Paused = false
		if r.Back {
			s.finish(api.RolledBack, r.Message)
		} else {
			r.Failed = time.Time{}
			s.finish(api.Succeeded, "")
		}
		return
	}
	if !working {
		return
	}
	hopeless := n.gaveUp > 0
	for _, sl := range s.slots {
		hopeless = hopeless || !sl.Retired && sl.Failures >= startFailures
	}
	from := r.Progress
	if r.NextTurn.After(from) {
		from = r.NextTurn
	}
	switch {
	case hopeless && (!r.Replaces || n.outdated == 0 && n.inFlight == 0):
		s.finish(api.GaveUp, s.status().lastFailure())
	case s.blocked() != "" || !s.reached(from.Add(r.Policy.Deadline.D())) || !s.reached(endOfStartPeriod(s)):
	case n.proven > 0 && n.proven+n.unplaced == n.slots && !r.Back: // The version works, and the old one would not fit either.
		s.markStable()
		s.finish(api.GaveUp, s.status().explain())
	default:
		s.fail(fmt.Sprintf("no progress for %s; %s", r.Policy.Deadline, s.status().explain()))
	}
}

// fail applies Update.OnFailure.
func (s *service) fail(why string) {
	r := &s.Rollout
	returns := r.Policy.OnFailure == spec.Rollback && s.Stable != 0 && s.Stable != s.Current
	switch {
	case r.Back:
		r.Paused = true
		s.finish(api.GaveUp, r.Message+"; the rollback failed too: "+why)
	case !r.Replaces || r.Policy.OnFailure == spec.Continue:
		s.finish(api.GaveUp, why)
	case returns && s.current.spec.OneShot() && hasRun(s, s.version(s.Stable), false /* asked */): // It stays failed, as a job does.
		s.finish(api.GaveUp, fmt.Sprintf("%s; there is no rollback, because version %d must not run twice", why, s.Stable))
	case returns && initializing(s) != nil:
		r.Paused = true
		s.finish(api.GaveUp, why+"; the update is paused, because a rollback could leave incomplete data: wait, or run `mezzo rollback`")
	case returns:
		s.rollBack(why)
	default:
		r.Paused = true
		s.finish(api.GaveUp, why+"; the update is paused: run `mezzo rollback`, or `mezzo up` to go on")
	}
	s.unsettle()
}

// rollBack turns a failed rollout into a return to the stable version.
func (s *service) rollBack(why string) {
	r, now := &s.Rollout, s.core.now
	s.report(api.RolloutEvent, "version %d failed, returning to version %d: %s", s.Current, s.Stable, why)
	r.ID++
	r.Policy = s.current.spec.Rollback
	r.Message = why
	r.Back, r.Released = true, true
	r.Returns = false
	r.Failed, r.Progress, r.NextTurn = now, now, time.Time{}
	s.setCurrent(s.version(s.Stable))
}

func (s *service) finish(outcome api.Outcome, message string) {
	r := &s.Rollout
	r.Outcome, r.Message, r.Ended = outcome, message, s.core.now
	s.trimVersions()
	s.save()
	switch {
	case r.Scales && outcome == api.Succeeded:
		s.report(api.RolloutEvent, "scaling to %s has succeeded", replicasText(s.Replicas))
	case r.Scales && outcome == api.GaveUp:
		s.report(api.RolloutEvent, "scaling to %s has failed: %s", replicasText(s.Replicas), message)
	case outcome == api.Succeeded:
		s.report(api.RolloutEvent, "rollout of version %d has succeeded", r.Version)
	case outcome == api.RolledBack && s.census.slots > 0 && s.census.completed == s.census.slots:
		s.report(api.RolloutEvent, "version %d is back; it has completed, and does not run again", s.Current)
	case outcome == api.RolledBack:
		s.report(api.RolloutEvent, "version %d runs again", s.Current)
	default:
		r.Failed = s.core.now
		s.report(api.RolloutEvent, "rollout of version %d has failed: %s", r.Version, message)
	}
}
