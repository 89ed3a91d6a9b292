package core

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/services"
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

// proposal is a checked request: what it would change, and the steps that do so.
type proposal struct {
	core     *Core
	plan     api.Plan
	refusal  Refusal
	steps    []func()
	rewrites []Rewrite

	submission string // Submission.ID; empty for a command
}

func (c *Core) propose(project string) *proposal {
	p := &proposal{core: c, plan: api.Plan{Project: project, Changes: []api.Change{}}}
	if existing := c.projects[project]; existing != nil {
		p.plan.Revision = existing.Revision
	}
	return p
}

func (p *proposal) refuse(class error, service, format string, args ...any) {
	p.refusal.Class = cmp.Or(p.refusal.Class, class)
	if len(p.refusal.Problems) < api.MaxProblems {
		p.refusal.Problems = append(p.refusal.Problems, api.Problem{Service: service, Message: fmt.Sprintf(format, args...)})
	}
}

// checkRevision refuses the request, and returns false, if the project's revision is not the wanted one. nil allows any.
func (p *proposal) checkRevision(wanted *uint64) bool {
	if wanted == nil || *wanted == p.plan.Revision {
		return true
	}
	p.refuse(errs.Conflict, "", "project %s has changed since the plan (revision %d, not %d); plan again",
		p.plan.Project, p.plan.Revision, *wanted)
	return false
}

func (p *proposal) warn(format string, args ...any) {
	p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf(format, args...))
}

// add adds a change. step is nil if there is nothing to do.
func (p *proposal) add(change api.Change, step func()) {
	p.plan.Changes = append(p.plan.Changes, change)
	warnOfInitializing(p, change)
	if step != nil {
		p.steps = append(p.steps, step)
	}
}

func (p *proposal) result() (api.Plan, error) {
	if p.refusal.Class != nil {
		return api.Plan{}, &p.refusal
	}
	slices.SortFunc(p.plan.Changes, func(a, b api.Change) int { return cmp.Compare(a.Service, b.Service) })
	return p.plan, nil
}

func (p *proposal) apply() (api.Plan, error) {
	if p.refusal.Class == nil && len(p.steps) > 0 {
		if len(p.plan.Changes) > 0 {
			project := p.core.project(p.plan.Project)
			project.Revision++
			p.plan.Revision = project.Revision
			p.core.store.put("project/"+project.Name, project)
		}
		for _, step := range p.steps {
			step()
		}
	}
	return p.result()
}
