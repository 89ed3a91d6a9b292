package master

import (
	"cmp"
	"context"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/history"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/master/core"
	"mezzo/master/documents"
	"mezzo/master/operation"
	"mezzo/master/workload"
	"mezzo/resources"
)

// read returns what the caller of ctx may see of the state.
func (m *Master) read(ctx context.Context) (*core.Snapshot, error) {
	s, err := m.loop().read()
	if err != nil {
		return nil, err
	}
	return m.visible(ctx, s), nil
}

// document returns a document about what the caller of ctx may see of the present state.
func (m *Master) document(ctx context.Context, f *documents.Format, name string, write documentWriter) (*documents.Document, error) {
	all, err := m.loop().readView()
	if err != nil {
		return nil, err
	}
	return m.documentOf(ctx, all, f, name, write)
}

// documentWriter writes a document about a snapshot.
type documentWriter = func(*documents.Writer, *core.Snapshot)

// documentOf returns a document about what the caller of ctx may see of a view. Callers that see everything
// share the documents that have the same name, unless it is empty.
func (m *Master) documentOf(
	ctx context.Context, all *view, f *documents.Format, name string, write documentWriter,
) (*documents.Document, error) {
	if seesAll(m.guard.Policy(), guard.Caller(ctx)) {
		return m.documents.Document(all.View, f, name, write)
	}
	return m.documents.Document(all.Part(func() *core.Snapshot { return m.visible(ctx, all.Snapshot()) }), f, "", write)
}

// visible returns the part of a snapshot that the caller of ctx may see. It returns s itself
// if that is all of it, so that answers which many callers share stay shared.
//
// Agents are shown to everybody, without resources that are reserved for roles which the caller may not see.
func (m *Master) visible(ctx context.Context, s *core.Snapshot) *core.Snapshot {
	policy, caller := m.guard.Policy(), guard.Caller(ctx)
	if seesAll(policy, caller) {
		return s
	}
	out, f := *s, newFilter(policy, caller)
	out.Frameworks, out.Completed = f.frameworks(s.Frameworks), f.frameworks(s.Completed)
	shown := map[string]bool{"": true} // operators' operations belong to no framework
	for _, list := range [][]core.FrameworkView{out.Frameworks, out.Completed} {
		for i := range list {
			shown[string(list[i].ID)] = true
		}
	}
	out.Executors = slices.DeleteFunc(slices.Clone(s.Executors), func(x *workload.Executor) bool {
		return !shown[string(x.Framework)] || f.hidden[x]
	})
	out.Operations = slices.DeleteFunc(slices.Clone(s.Operations), func(o *operation.Operation) bool { return !shown[string(o.Framework)] })
	out.Quotas = slices.DeleteFunc(slices.Clone(s.Quotas), func(q core.QuotaView) bool {
		return !policy.Allows(caller, access.Need{Action: access.GetQuotas, Object: access.Object{Value: q.Role}})
	})
	if !policy.AllowsAll(caller, access.ViewRoles) {
		hideReserved(&out, m.hiddenRole(ctx))
	}
	return &out
}

// hideReserved removes the resources that are reserved for hidden roles. Agents without such resources
// stay as they are, so that their encoded texts can be used again.
func hideReserved(s *core.Snapshot, hidden func(role string) bool) {
	decided := map[string]bool{}
	isHidden := func(role string) bool {
		h, known := decided[role]
		if !known {
			h = hidden(role)
			decided[role] = h
		}
		return h
	}
	s.Agents = slices.Clone(s.Agents)
	for i := range s.Agents {
		hideReservedOn(&s.Agents[i], isHidden)
	}
	s.Recovered = slices.Clone(s.Recovered)
	for i := range s.Recovered {
		s.Recovered[i] = access.HideReserved(s.Recovered[i], isHidden)
	}
}

// hideReservedOn removes the resources that are reserved for hidden roles from a copy of an agent.
func hideReservedOn(a *core.Agent, hidden func(role string) bool) {
	shown := func(r resources.Resource) bool { return r.ReservedTo() == "" || !hidden(r.ReservedTo()) }
	a.Info = access.HideReserved(a.Info, hidden)
	a.Total, a.Used, a.Offered = a.Total.Filter(shown), a.Used.Filter(shown), a.Offered.Filter(shown)
}

// seesChange reports whether a watcher may learn of a change. The rules are those of visible.
func seesChange(p *access.Policy, c access.Caller, change core.Effect) bool {
	framework := func(f *v1.FrameworkInfo) bool { return p.Allows(c, viewing(access.ViewFrameworks, f, "")) }
	task := func(f *v1.FrameworkInfo, t *workload.Task) bool {
		return framework(f) && p.Allows(c, viewing(access.ViewTasks, f, t.Info.GetUser()))
	}
	switch e := change.(type) {
	case core.TaskAdded:
		return task(e.Framework, e.Task)
	case core.TaskUpdated:
		return task(e.Framework, e.Task)
	case core.FrameworkAdded:
		return framework(e.Framework.Info)
	case core.FrameworkUpdated:
		return framework(e.Framework.Info)
	case core.FrameworkRemoved:
		return framework(e.Info)
	case core.AgentAdded, core.AgentRemoved, nil:
		return true
	}
	return seesAll(p, c)
}

// viewing returns what a caller needs to see something in framework f. user is the one that it runs as, or
// empty if that is the framework's.
func viewing(a access.Action, f *v1.FrameworkInfo, user string) access.Need {
	return access.Need{Action: a, Object: access.Object{Value: cmp.Or(user, f.GetUser()), Owner: f.GetPrincipal()}}
}

// hideRecords removes the records of ended tasks that the caller of ctx may not see. A record names its owner,
// because another tenant may have the framework's ID by now. If it names none, the framework with that ID decides.
func (m *Master) hideRecords(ctx context.Context, h *master.Response_GetHistory) error {
	if p, c := m.guard.Policy(), guard.Caller(ctx); seesAll(p, c) && p.AllowsAll(c, access.AccessSandboxes) {
		return nil
	}
	s, err := m.read(ctx)
	if err != nil {
		return err
	}
	shown, f := map[string]*core.FrameworkView{}, newFilter(m.guard.Policy(), guard.Caller(ctx))
	for _, list := range [][]core.FrameworkView{s.Frameworks, s.Completed} {
		for i := range list {
			shown[string(list[i].ID)] = &list[i]
		}
	}
	h.Records = slices.DeleteFunc(h.Records, func(r *history.Record) bool {
		of := shown[r.GetTask().GetFrameworkId().GetValue()]
		if r.GetPrincipal() != "" {
			of = &core.FrameworkView{Framework: core.Framework{Info: &v1.FrameworkInfo{Principal: r.Principal, User: r.FrameworkUser}}}
		}
		if of != nil && !f.may(access.AccessSandboxes, of, r.GetTask().GetUser()) {
			r.Stdout, r.Stderr = nil, nil // they are copies from the sandbox
		}
		return of == nil || !f.may(access.ViewFrameworks, of, "") || !f.may(access.ViewTasks, of, r.GetTask().GetUser())
	})
	return nil
}

// hiddenRole returns a function that reports whether the caller of ctx may not see a role.
func (m *Master) hiddenRole(ctx context.Context) func(role string) bool {
	return hiddenRoles(m.guard.Policy(), guard.Caller(ctx))
}

func hiddenRoles(policy *access.Policy, caller access.Caller) func(role string) bool {
	all := policy.AllowsAll(caller, access.ViewRoles)
	return func(role string) bool {
		return !all && !policy.Allows(caller, access.Need{Action: access.ViewRoles, Object: access.Object{Value: role}})
	}
}

// seesAll reports whether nothing of the state is hidden from a caller.
func seesAll(p *access.Policy, c access.Caller) bool {
	for _, a := range []access.Action{
		access.ViewFrameworks, access.ViewTasks, access.ViewExecutors, access.GetQuotas, access.ViewRoles, access.ViewFlags,
	} {
		if !p.AllowsAll(c, a) {
			return false
		}
	}
	return true
}

// filter removes the frameworks, tasks and executors that a caller may not see.
type filter struct {
	policy  *access.Policy
	caller  access.Caller
	decided map[access.Need]bool        // decisions so far: most tasks of a framework have the same user
	hidden  map[*workload.Executor]bool // the executors that were removed
}

func newFilter(p *access.Policy, c access.Caller) *filter {
	return &filter{p, c, map[access.Need]bool{}, map[*workload.Executor]bool{}}
}

// may reports whether the caller may perform action a on something in framework f. user is the one
// that it runs as, or empty if that is the framework's.
func (x *filter) may(a access.Action, f *core.FrameworkView, user string) bool {
	n := viewing(a, f.Info, user)
	allowed, known := x.decided[n]
	if !known {
		allowed = x.policy.Allows(x.caller, n)
		x.decided[n] = allowed
	}
	return allowed
}

// frameworks returns the frameworks in list that the caller may see, with the tasks and executors that
// it may see.
func (x *filter) frameworks(list []core.FrameworkView) []core.FrameworkView {
	out := make([]core.FrameworkView, 0, len(list))
	for i := range list {
		if f := list[i]; x.may(access.ViewFrameworks, &f, "") {
			user, hidden := "", !x.may(access.ViewTasks, &f, "") // the last decision, which is cheaper than a lookup
			hidesTask := func(t *workload.Task) bool {
				if next := t.Info.GetUser(); next != user {
					user, hidden = next, !x.may(access.ViewTasks, &f, next)
				}
				return hidden
			}
			f.Tasks, f.Unreachable, f.Completed = without(f.Tasks, hidesTask), without(f.Unreachable, hidesTask), without(f.Completed, hidesTask)
			f.Executors = without(f.Executors, func(e *workload.Executor) bool {
				hides := !x.may(access.ViewExecutors, &f, e.Info.GetCommand().GetUser())
				if hides {
					x.hidden[e] = true
				}
				return hides
			})
			out = append(out, f)
		}
	}
	return out
}

// without returns list without the elements that are hidden. It copies list only if there are any.
func without[T any](list []T, hidden func(T) bool) []T {
	if !slices.ContainsFunc(list, hidden) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), hidden)
}
