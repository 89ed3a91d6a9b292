// Package proposal collects the result of checking a user's request: the plan, or the reasons for a refusal. A request changes
// nothing until its proposal is applied, so the same code serves its dry run.
//
//mezzo:pure package
package proposal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// Refusal is the error of a request that has changed nothing. It wraps an *api.Refusal with all problems, and a class
// of package errs.
type Refusal struct {
	Problems []api.Problem
	Class    error
}

func (r *Refusal) Error() string { return (&api.Refusal{Problems: r.Problems}).Error() }

// Unwrap returns the problems and the class.
func (r *Refusal) Unwrap() []error { return []error{&api.Refusal{Problems: r.Problems}, r.Class} }

// Rewrite is a service whose spec a request replaces, or that it creates or removes.
type Rewrite struct {
	Service string
	Volume  string         // set in place of the others if the request keeps, moves or restores that volume
	Earlier *state.Granted // the version that a rollback returns to; nil for other requests
}

// Proposal is a checked request: what it would change, and the steps that do so.
type Proposal struct {
	Store      *state.Store
	Author     state.Author   // zero in a dry run
	Submission string         // Submission.ID; empty for a command
	Choice     api.DataChoice // the user's answers
	Plan       api.Plan
	Rewrites   []Rewrite

	refusal Refusal
	open    []api.Problem // one for each question without an answer
	steps   []func()
	uses    int // the sum of the arguments of CheckUses
}

// New returns a proposal without changes. project may be empty.
func New(store *state.Store, project string) *Proposal {
	p := &Proposal{Store: store, Plan: api.Plan{Project: project, Changes: []api.Change{}}}
	if existing := store.Projects[project]; existing != nil {
		p.Plan.Revision = existing.Revision
	}
	return p
}

// Refuse adds a problem of a service, or of the whole request if service is empty. The first class of package errs stays.
func (p *Proposal) Refuse(class error, service, format string, args ...any) {
	p.refusal.Class = cmp.Or(p.refusal.Class, class)
	if len(p.refusal.Problems) < api.MaxProblems {
		p.refusal.Problems = append(p.refusal.Problems, api.Problem{Service: service, Message: fmt.Sprintf(format, args...)})
	}
}

// Refused reports whether the request has a problem.
func (p *Proposal) Refused() bool { return p.refusal.Class != nil }

// ExceedsLimit reports whether the request's first problem is a limit. Checking it for further problems could take too long.
func (p *Proposal) ExceedsLimit() bool { return errors.Is(p.refusal.Class, errs.Exhausted) }

// OwnName returns the own name of a volume or a copy that the request names. If that is a former name, it refuses the request.
func (p *Proposal) OwnName(given string) (own string, ok bool) {
	own, err := p.Store.OwnName(given)
	if err != nil {
		p.Refuse(errs.Conflict, "", "%s", errs.Text(err))
	}
	return own, err == nil
}

// Warn adds a warning to the plan.
func (p *Proposal) Warn(format string, args ...any) {
	p.Plan.Warnings = append(p.Plan.Warnings, fmt.Sprintf(format, args...))
}

// Risk adds a warning that predicts a loss of data or an outage, and that clients therefore ask the user about.
func (p *Proposal) Risk(format string, args ...any) {
	p.Warn(format, args...)
	p.Plan.Risks = append(p.Plan.Risks, fmt.Sprintf(format, args...))
}

// Note adds a note to the plan.
func (p *Proposal) Note(format string, args ...any) {
	p.Plan.Notes = append(p.Plan.Notes, fmt.Sprintf(format, args...))
}

// maxQuestions limits the questions that a plan shows. The others need an answer too.
const maxQuestions = 100

// Ask adds a question, and returns what Choice does about it: q.Keep or another of its answers, or "" if it is open.
func (p *Proposal) Ask(q api.DataQuestion) (answer string) {
	answer = q.Answer(p.Choice)
	if answer != "" && answer == q.Keep {
		p.Rewrites = append(p.Rewrites, Rewrite{Volume: p.Store.Resolve(q.Volume)})
	}
	if answer == "" && len(p.open) < api.MaxProblems {
		text := q.Text
		for _, way := range [][2]string{
			{api.KeepDataFlag, q.Keep}, {api.LeaveDataFlag, q.Leave}, {api.ShareDataFlag, q.Share}, {api.RerunFlag, q.Rerun}, {api.SkipFlag, q.Skip},
		} {
			if way[1] != "" {
				text += fmt.Sprintf("; pass %s to %s", way[0], way[1])
			}
		}
		p.open = append(p.open, api.Problem{Message: text})
	}
	if shown := len(p.Plan.Questions); shown < maxQuestions || answer == "" && shown < 2*maxQuestions {
		p.Plan.Questions = append(p.Plan.Questions, q)
	}
	return answer
}

// RequireAnswers refuses the request if a question is open. Apply calls it.
func (p *Proposal) RequireAnswers() {
	for _, problem := range p.open {
		p.Refuse(failure.Unconfirmed.Wrap(errs.Conflict), "", "%s", problem.Message)
	}
	p.open = nil
}

// Do adds a step for Apply.
func (p *Proposal) Do(step func()) { p.steps = append(p.steps, step) }

// HasSteps reports whether Apply would do anything.
func (p *Proposal) HasSteps() bool { return len(p.steps) > 0 }

// Add adds a change. step is nil if there is nothing to do.
func (p *Proposal) Add(change api.Change, step func()) {
	p.Plan.Changes = append(p.Plan.Changes, change)
	p.warnOfInitializing(change)
	if step != nil {
		p.Do(step)
	}
}

// warnOfInitializing adds a warning if a change stops a task that may be setting up its data. On a new volume that is a risk, because
// the next task would take the half-written files for a complete database. Data that was there before is complete.
func (p *Proposal) warnOfInitializing(change api.Change) {
	s := p.Store.Service(p.Plan.Project, change.Service)
	if !s.Exists() || s.Current.Spec.Job != nil {
		return
	}
	const text = "this stops the task of %s on %s, which has never been healthy; if it was still setting up its data, that data is incomplete"
	replaces := change.Action == api.Update || change.Action == api.Remove
	stops := change.Action == api.StopTasks ||
		slices.ContainsFunc(change.Differences, func(d api.Difference) bool { return d.Field == "replicas" && d.New == "0" })
	switch t := s.Initializing(); {
	case t != nil && t.Creates && (replaces || stops):
		p.Risk(text, s.Name, t.Host)
	case t != nil && replaces:
		p.Warn(text, s.Name, t.Host)
	}
}

// CheckRevision refuses the request, and returns false, if the project's revision is not the wanted one. nil allows any.
func (p *Proposal) CheckRevision(wanted *uint64) bool {
	if wanted == nil || *wanted == p.Plan.Revision {
		return true
	}
	p.Refuse(errs.Conflict, "", "project %s has changed since the plan (revision %d, not %d); plan again",
		p.Plan.Project, p.Plan.Revision, *wanted)
	return false
}

// CheckLimit refuses a request after which the team would have n of something, if that exceeds limit.
func (p *Proposal) CheckLimit(what string, n, limit int) {
	if n > limit {
		p.Refuse(errs.Exhausted, "", "you would have %d %s in this role, and the limit is %d; remove some", n, what, limit)
	}
}

// CheckNewVolumes refuses a request that adds more volumes than the tenant has room for.
func (p *Proposal) CheckNewVolumes(added int) {
	if added > 0 {
		what := "volumes"
		if len(p.Store.Trash) > 0 {
			what = "volumes, with the deleted ones that `mezzo volumes purge` frees,"
		}
		p.CheckLimit(what, len(p.Store.Volumes)+len(p.Store.Trash)+added, state.MaxVolumes)
	}
}

// CheckUses counts pairs of a replica and a volume of its own, and refuses a request that has too many in all. Call it before such
// pairs are listed. It returns false if the request is refused, for any reason; the caller must then not list them.
func (p *Proposal) CheckUses(added int) bool {
	p.uses += added
	if !p.Refused() && p.uses > state.MaxUses {
		p.Refuse(errs.Exhausted, "", "the replicas would mount more than %d volumes of their own; use fewer volumes or services", state.MaxUses)
	}
	return !p.Refused()
}

// Result returns the plan, and changes nothing.
//
// Errors: *Refusal.
func (p *Proposal) Result() (api.Plan, error) {
	if p.Refused() {
		return api.Plan{}, &p.refusal
	}
	slices.SortFunc(p.Plan.Changes, func(a, b api.Change) int { return cmp.Compare(a.Service, b.Service) })
	return p.Plan, nil
}

// Apply is like Result, but first performs the steps of a request that is not refused.
func (p *Proposal) Apply() (api.Plan, error) {
	p.RequireAnswers()
	if !p.Refused() && len(p.steps) > 0 {
		if len(p.Plan.Changes) > 0 {
			p.Plan.Revision = p.Store.NextRevision(p.Plan.Project)
		}
		for _, step := range p.steps {
			step()
		}
	}
	return p.Result()
}

// ApplyAs is like Apply, for steps that record their author.
func (p *Proposal) ApplyAs(by state.Author) (api.Plan, error) {
	p.Author = by
	return p.Apply()
}
