// Package proposal collects the result of checking a user's request: the plan, or the reasons for a refusal. A request changes
// nothing until its proposal is applied, so the same code serves its dry run.
//
//mezzo:pure package
package proposal

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/components/services/core/state"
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
	Earlier *state.Granted // the version that a rollback returns to; nil for other requests
}

// Proposal is a checked request: what it would change, and the steps that do so.
type Proposal struct {
	Store      *state.Store
	Author     state.Author // zero in a dry run
	Submission string       // Submission.ID; empty for a command
	Plan       api.Plan
	Rewrites   []Rewrite

	refusal Refusal
	steps   []func()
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

// Warn adds a warning to the plan.
func (p *Proposal) Warn(format string, args ...any) {
	p.Plan.Warnings = append(p.Plan.Warnings, fmt.Sprintf(format, args...))
}

// Note adds a note to the plan.
func (p *Proposal) Note(format string, args ...any) {
	p.Plan.Notes = append(p.Plan.Notes, fmt.Sprintf(format, args...))
}

// Do adds a step for Apply.
func (p *Proposal) Do(step func()) { p.steps = append(p.steps, step) }

// Add adds a change. step is nil if there is nothing to do.
func (p *Proposal) Add(change api.Change, step func()) {
	p.Plan.Changes = append(p.Plan.Changes, change)
	p.warnOfInitializing(change)
	if step != nil {
		p.Do(step)
	}
}

// warnOfInitializing adds a warning if a change stops a task that may be setting up its data.
func (p *Proposal) warnOfInitializing(change api.Change) {
	s := p.Store.Service(p.Plan.Project, change.Service)
	stops := change.Action == api.Update || change.Action == api.Remove
	if !stops || !s.Exists() || s.Current.Spec.Job != nil {
		return
	}
	if t := s.Initializing(); t != nil {
		p.Warn("this stops the task of %s on %s, which has never been healthy; if it was still setting up its data, that data is incomplete",
			s.Name, t.Host)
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
		p.CheckLimit("volumes", len(p.Store.Volumes)+added, state.MaxVolumes)
	}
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
