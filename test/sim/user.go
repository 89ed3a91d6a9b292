package sim

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/grant"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/state"
)

// user makes requests one after the other. It reaches every machine, and repeats a request until a leader answers.
type user struct {
	w        *world     // in which it acts
	requests []*request // without an answer; the first is under way
	asked    *term      // the leader that has the first; nil if none has

	file    map[string]*spec.Service // the services as the steps so far describe them, by name
	made    int                      // how many jobs the steps have described
	teams   map[string]string        // by the ID of a one-off job, or of an element; empty for mainTeam
	crashed map[string]bool          // the services of which a step has crashed a task, or that have gone back with such a one
	undone  map[string]bool          // the services that a failed release has removed again, until the next submission

	submissions int // how many it has made, without repetitions

	// What leaders have acknowledged.
	services map[string]*promise // by name
	oneOffs  []string            // IDs
	onHold   []string            // the IDs of the tasks that must not start now
	drains   int                 // how many drains and shutdowns have begun
	draining *drainage           // nil unless a step has drained a machine, which is not active again yet

	replacing *replacement // nil unless a step has replaced a machine, whose agent is not removed yet
	requested int          // how many requests there have been

	retried map[string]int // how often it may have retried each one-off job, array or gang
}

// promise is the state of a service after an acknowledged request.
type promise struct {
	spec *spec.Service // nil if it was removed
	at   time.Duration // when the user last submitted it; a command does not submit it

	restarted bool // a restart has followed, whose rollout hides the outcome of the one before
	scaled    *int // the replicas of the user's last scale, which a failed release brings back; nil without one
	returned  bool // a release has failed and gone back since the submission
}

// request is a change of the services.
type request struct {
	team         string // empty for mainTeam
	service      string // the name of the one that it changes; empty for a one-off job
	apply        func(*core.Core) error
	acknowledged func()
	attempts     int
}

var author = state.Author{Name: "ann", Grant: grant.Everything()}

func newUser(w *world) *user {
	u := &user{w: w, file: map[string]*spec.Service{}, teams: map[string]string{}, crashed: map[string]bool{}, services: map[string]*promise{}}
	u.retried, u.undone = map[string]int{}, map[string]bool{}
	w.outside.every(time.Second, u.ask)
	return u
}

// teamOf returns the team of a one-off job.
func (u *user) teamOf(id string) string { return cmp.Or(u.teams[id], mainTeam) }

// oneOff returns a one-off job as a leader shows it.
func (u *user) oneOff(t *term, id string) (api.OneOff, bool) {
	return t.tenantOf(u.teamOf(id)).core.OneOffs().Get(id)
}

// isBusy reports whether the operator has yet to finish a drain, the replacement of a machine, or a restore of the masters.
func (u *user) isBusy() bool {
	return u.draining != nil || u.replacing != nil || u.w.log.paused() || u.w.backups.unnoticed
}

// changes returns a number that grows with each request, drain and shutdown. It is never 0.
func (u *user) changes() int { return 1 + u.requested + u.drains }

func (u *user) add(r *request) {
	u.requests = append(u.requests, r)
	u.requested++
	u.ask()
}

// ask gives the first request to the leader, unless that has it.
func (u *user) ask() {
	t := u.w.leader()
	if len(u.requests) == 0 || t == nil || t == u.asked {
		return
	}
	if t.paused || u.w.backups.unnoticed {
		return
	}
	u.asked = t
	r := u.requests[0]
	tenant := t.tenantOf(cmp.Or(r.team, mainTeam))
	tenant.post(func() {
		if u.asked != t {
			return
		}
		tenant.inform(tenant.listAgents(), u.w.now, true /* wait */)
		// An earlier attempt may have removed the service, and so may a failed release.
		if err := r.apply(tenant.core); r.attempts == 0 && !u.undone[r.service] || !errors.Is(err, errs.NotFound) {
			u.w.must(err)
		}
		r.attempts++
		tenant.dirty = true
		tenant.answers = append(tenant.answers, func() {
			if u.asked == t {
				u.requests, u.asked = u.requests[1:], nil
				r.acknowledged()
				u.ask()
			}
		})
	})
}

// change asks for a change, after which a service has the given description, or is removed if that is nil.
// verb is empty for a submission.
func (u *user) change(name string, verb api.Verb, after *spec.Service, apply func(*core.Core) error) {
	if u.file[name] = after; after == nil {
		delete(u.file, name)
	}
	r := &request{service: name}
	r.apply = func(c *core.Core) error {
		if verb == "" && r.attempts == 0 {
			delete(u.undone, name)
		}
		return apply(c)
	}
	r.acknowledged = func() {
		p := &promise{spec: after, at: u.w.elapsed}
		before := u.services[name]
		if verb != "" {
			p.at, p.restarted, p.returned = before.at, before.restarted || verb == api.Restart, before.returned
		}
		if verb == api.Scale {
			p.scaled = new(after.Replicas)
		} else if before != nil {
			p.scaled = before.scaled
		}
		u.services[name] = p
	}
	u.add(r)
}

// noteReturn excuses the services that go back with a release that has just failed because of a crash, or of a fault that
// outlasts a rollout's deadline. That includes those of later submissions, if the release had no result yet.
func (u *user) noteReturn(c *core.Core) {
	all := c.Releases(project)
	i := slices.IndexFunc(all, func(r api.Release) bool { return r.Outcome == api.RolledBack && !r.Failure.Time.Before(u.w.now) })
	if i < 0 || !u.crashed[all[i].Failure.Service] && !slices.ContainsFunc(u.w.story.Steps, outlastsDeadline) {
		return
	}
	for _, p := range u.services { // The order does not matter.
		p.returned = true
	}
	for _, r := range all {
		for _, name := range r.Changed {
			if r.Number > all[i].Failure.WentBackTo {
				u.crashed[name] = true
				u.undone[name] = u.undone[name] || c.Spec(project, name) == nil
			}
		}
	}
}

// outlastsDeadline reports whether a step is a fault that lasts as long as a rollout may take.
func outlastsDeadline(s Step) bool {
	lasts, _ := time.ParseDuration(s[len(s)-1]) // 0 if it has no duration
	return s[0] != "wait" && lasts >= spec.DefaultDeadline.D()
}

// checkSaved checks that a team's core in a new leader has all that was acknowledged.
func (u *user) checkSaved(team string, c *core.Core) {
	for _, id := range u.oneOffs {
		if _, ok := c.OneOffs().Get(id); !ok && u.teamOf(id) == team && u.w.elapsed < time.Hour {
			u.w.fail(Lost, "the new leader does not know the one-off job %s", id)
		}
	}
	if team != mainTeam {
		return
	}
	for _, name := range sorted.Keys(u.services) {
		want, got := u.services[name].spec, c.Spec(project, name)
		switch {
		case len(u.requests) > 0 && u.requests[0].service == name: // it may or may not be saved
		case got == nil && u.undone[name]:
		case (want == nil) != (got == nil):
			u.w.fail(Lost, "the new leader has the service %s: %t, but the last answer said: %t", name, got != nil, want != nil)
		case want == nil || got.Hash() == want.Hash():
		case !slices.ContainsFunc(c.Specs(), func(s *spec.Service) bool { return s.Name == name && s.Hash() == want.Hash() }):
			u.w.fail(Lost, "the new leader lacks the last version of %s", name)
		}
	}
}
