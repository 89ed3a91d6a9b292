package release

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
)

// maxTextBytes limits each text of a stored failure.
const maxTextBytes = 1000

// verdictWait is how long the verdict on a failed release waits for a migration that may be about to allow a rollback.
const verdictWait = 30 * time.Second

// progress is what a service means for the current release.
type progress int

const (
	done progress = iota // it has succeeded, or the release does not wait for it
	underWay
	broken
)

func hasFailed(s *state.Service) bool {
	return s.Rollout.WentBack() || s.Rollout.Outcome() == api.GaveUp
}

// progressOf looks only at the state of the service, and at no event. So a new leader judges as the last one would have.
func (h *history) progressOf(r *record, m *member) progress {
	s := h.store.Service(h.name, m.Service)
	if m.Rollout == 0 || !s.Exists() {
		return done
	}
	ours := s.Rollout.ID == m.Rollout || s.Rollout.ID == m.Rollout+1 && s.Rollout.WentBack() // A return gets the next ID.
	switch {
	case !ours && r.isOpenFor(s) && h.hasLeft(r, s):
		return broken
	case !ours:
		return done
	case hasFailed(s):
		return broken
	case s.Rollout.InProgress():
		return underWay
	}
	return done
}

// isOpenFor reports whether the release has changed a service, and has yet to succeed.
func (r *record) isOpenFor(s *state.Service) bool {
	return r.Outcome != api.Succeeded && r.change(s.Name) != nil
}

// hasLeft reports whether a service has another version than the release gives it. A restart may only have pulled a newer image.
func (h *history) hasLeft(r *record, s *state.Service) bool {
	v := h.versionIn(r, s.Name)
	return !v.matches(s.Current) && !v.wasPulledAgain(s)
}

// wasPulledAgain reports whether a restart of this version has asked the registry for its image. k may be nil.
func (k *Kept) wasPulledAgain(s *state.Service) bool {
	return k != nil && k.Spec.Task.Image.AlwaysPull && s.Has(k.SpecJSON) && s.CurrentNumber > k.Number
}

// wasReverted reports whether a user has taken a service out of a release, with a rollback of that service. A scale
// or a restart may have followed.
func (h *history) wasReverted(r *record, s *state.Service) bool {
	return !s.Rollout.WentBack() && h.hasLeft(r, s)
}

// Watch has the next call of Judge look at a service that has just been reconciled.
func (k *Keeper) Watch(s *state.Service) {
	h := k.projects[s.Project]
	if h == nil {
		return
	}
	h.noteRisks(s)
	h.noteProgress(s)
	r := h.current()
	m := r.member(s.Name)
	// A restart, a retry or a start of a service takes over from the rollout that an open release waits for.
	takesOver := m != nil && m.Rollout != 0 && s.Rollout.ID > m.Rollout && r.isOpenFor(s)
	if takesOver && s.Rollout.Trigger == state.Deploy && !s.Rollout.WentBack() && !h.hasLeft(r, s) {
		m.Rollout = s.Rollout.ID
		h.save(r)
	}
	if r.Outcome != api.Succeeded {
		k.watched = append(k.watched, s)
	}
}

// Planner is what a Keeper needs of package admission.
type Planner interface {
	// GoBack takes the way back from a failed release, or returns why not.
	GoBack(*Return) error
	// RollbackQuestions returns the questions that a user's rollback of a project would raise.
	RollbackQuestions(project string) []api.DataQuestion
}

// Judge ends the releases whose services have all succeeded, or of which one has failed. It passes the way back from a failed
// release to the planner. Services may be dirty afterwards.
func (k *Keeper) Judge() {
	if len(k.watched) > 0 && k.store.Journal.Full() { // The way back must fit into one entry of the log.
		k.store.WakeAt(k.store.Now.Add(time.Millisecond))
		return
	}
	watched := k.watched
	k.watched = nil
	for _, s := range watched {
		if h := k.projects[s.Project]; h != nil {
			r := h.current()
			if m := r.member(s.Name); m != nil && !r.hasFailed() && h.progressOf(r, m) == broken {
				h.fail(h.store.Service(h.name, s.Name), k.Planner)
			}
		}
	}
	seen := map[*history]bool{nil: true}
	for _, s := range watched {
		if h := k.projects[s.Project]; !seen[h] {
			seen[h] = true
			h.succeedIfDone()
		}
	}
}

// succeedIfDone ends the current release if it waits for no service. One that has failed and stayed can still succeed.
func (h *history) succeedIfDone() {
	r := h.current()
	if r.Outcome == api.Succeeded || slices.ContainsFunc(r.Members, func(m member) bool { return h.progressOf(r, &m) != done }) {
		return
	}
	if r.hasFailed() {
		h.report(api.SeveritySuccess, "release %d has succeeded after all", r.Number)
	}
	r.Outcome, r.Failure, r.Consent = api.Succeeded, nil, nil
	h.save(r)
}

func (h *history) report(severity api.Severity, format string, args ...any) {
	h.store.Report(api.Event{
		Kind: api.RolloutEvent, Severity: severity, Scope: api.Scope{Project: h.name}, Message: fmt.Sprintf(format, args...),
	})
}

// span returns the releases that go back if a service fails, the newest first, and the one before them, which may be nil. They
// reach to the release that has changed the service, and include those that never got a result.
func (h *history) span(service string) (undone []*record, base *record) {
	line, found := h.line(), false
	for i, r := range line {
		if found && r.Outcome != api.Superseded {
			return line[:i], r
		}
		found = found || r.change(service) != nil
	}
	return line, nil
}

// fail records that the current release has failed because of a service, and goes back if that needs no person. It may
// put both off for up to verdictWait.
func (h *history) fail(s *state.Service, planner Planner) {
	current := h.current()
	undone, base := h.span(s.Name)
	if h.mayStopBlocking(undone, s) && !s.DueOrRequeue(s.Rollout.Failed.Add(verdictWait)) {
		s.RequeueAt(h.store.Now.Add(time.Second))
		return
	}
	f := api.ReleaseFailure{Time: h.store.Now, Service: s.Name, Cause: readable.Cut(s.Rollout.Message, maxTextBytes), Task: lastTask(s)}
	f.Brief = readable.Cut(status.RolloutCause(s), maxTextBytes)
	if h.wasReverted(current, s) {
		f.Cause, f.Stays = "a user has rolled it back before the release had succeeded", "that user has chosen only one service"
		f.Brief = f.Cause
	}
	f.Stays = cmp.Or(f.Stays, h.whyStay(undone, base))
	if f.Stays == "" {
		way, err := h.undo(undone, base, fmt.Sprintf("release %d has failed because of %s", current.Number, s.Name))
		if err == nil {
			err = planner.GoBack(way)
		}
		if err != nil {
			f.Stays = readable.Cut(errs.Text(err), maxTextBytes)
		}
	}
	outcome, result := api.GaveUp, "it is not rolled back automatically: "+f.Stays
	if f.Stays == "" {
		f.WentBackTo = base.Number
		outcome, result = api.RolledBack, fmt.Sprintf("the project returns to release %d", base.Number)
	}
	for _, r := range undone {
		if r.Outcome != api.Superseded && !r.hasFailed() {
			r.Outcome, r.Failure = outcome, new(f)
			h.save(r)
		}
	}
	if f.Stays != "" { // The next step must work, whatever has prevented the automatic rollback.
		current.Consent = flagsFor(planner.RollbackQuestions(h.name))
		h.save(current)
	}
	h.report(api.SeverityError, "release %d has failed because of %s; %s", current.Number, s.Name, result)
}

// lastTask returns the ID of the last task that has ended in the version of a service's rollout. If there is none, it returns one
// that fails its health check, or "".
func lastTask(s *state.Service) (id string) {
	var latest time.Time
	for _, t := range s.EndedTasks() {
		if t.VersionNumber == s.Rollout.Version && t.Ended.After(latest) {
			id, latest = t.ID, t.Ended
		}
	}
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks { // The rollback may be stopping it already.
			if id == "" && t.VersionNumber == s.Rollout.Version && (t.CheckFailure != "" || t.LastCheck != "") {
				id = t.ID
			}
		}
	}
	return id
}

// whyStay returns why only a person may undo some releases, or "".
func (h *history) whyStay(undone []*record, base *record) string {
	if base == nil {
		return "there is no earlier release that has worked"
	}
	for _, r := range undone {
		if why := h.whyIrreversible(r); why != "" {
			return why
		}
	}
	current := h.current()
	for i := range current.Members {
		m := &current.Members[i]
		switch s := h.store.Service(h.name, m.Service); {
		case h.progressOf(current, m) != broken || s.Rollout.WentBack():
		case s.Rollout.Policy.OnFailure != spec.Rollback:
			return fmt.Sprintf("the failure_action of %s is %s", s.Name, s.Rollout.Policy.OnFailure)
		case rollout.LacksOnlyRoom(s):
			return fmt.Sprintf("the new version of %s works, and only lacks capacity", s.Name)
		}
	}
	if base.hasFailed() {
		return fmt.Sprintf("release %d has failed too", base.Number)
	}
	return ""
}
