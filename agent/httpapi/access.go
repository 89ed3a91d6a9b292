package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/launch"
	"mezzo/agent/workdir"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/executor"
)

// guarded wraps each handler in the guard's checks. Requests to a path that access.AgentPaths does not list are
// refused, so a new endpoint can't be left unprotected by mistake.
func (s *Server) guarded(handlers map[string]http.HandlerFunc) map[string]http.HandlerFunc {
	out := make(map[string]http.HandlerFunc, len(handlers))
	for path, next := range handlers {
		rule, known := access.AgentPaths[path]
		out[path] = func(w http.ResponseWriter, r *http.Request) {
			if !known {
				http.Error(w, fmt.Sprintf("nobody may use %s: package access does not know it", path), http.StatusForbidden)
			} else if r = s.Guard.Enter(w, r, rule); r != nil {
				next(w, r)
			}
		}
	}
	return out
}

// changing lists the calls that change the agent's state.
var changing = []agent.Call_Type{
	agent.Call_SET_LOGGING_LEVEL, agent.Call_PRUNE_IMAGES, agent.Call_REMOVE_VOLUME,
	agent.Call_LAUNCH_NESTED_CONTAINER, agent.Call_LAUNCH_CONTAINER, agent.Call_LAUNCH_NESTED_CONTAINER_SESSION,
	agent.Call_KILL_NESTED_CONTAINER, agent.Call_KILL_CONTAINER, agent.Call_REMOVE_NESTED_CONTAINER, agent.Call_REMOVE_CONTAINER,
	agent.Call_ATTACH_CONTAINER_INPUT,
}

// mayCall reports whether the caller of r may make a call. If not, it answers r.
func (s *Server) mayCall(w http.ResponseWriter, r *http.Request, call *agent.Call) bool {
	area := access.Read
	if slices.Contains(changing, call.GetType()) {
		area = access.Write
	}
	if !s.Guard.LoggedIn(w, r, area) {
		return false
	}
	needs, known := access.AgentCall(call, owners{s, r.Context()})
	if !known {
		return true // the agent does not know it either, and says so
	}
	if !s.Guard.Allow(w, r, needs...) {
		return false
	}
	if area == access.Write {
		what := call.GetType().String()
		if len(needs) > 0 && needs[0].Object.Container != "" {
			what += fmt.Sprintf(" in container %.300s", needs[0].Object.Container)
		}
		s.Guard.Changed(r, what)
	}
	return true
}

// owners implements access.Node: it looks up the user and the principal of a container, to authorize a call.
type owners struct {
	s   *Server
	ctx context.Context
}

// Container implements access.Node.
func (o owners) Container(id *v1.ContainerID) access.Around {
	snap, err := o.s.Snapshot(o.ctx)
	if err != nil {
		return access.Around{}
	}
	// Callers choose the IDs of nested containers, and may choose that of a task. So the parents must match too.
	is, in := ids.ContainerID(id.GetValue()), ids.ContainerID(id.GetParent().GetValue())
	if id.GetParent().GetParent() != nil {
		return access.Around{}
	}
	around := func(f core.Framework, c *v1.CommandInfo, image bool) access.Around {
		return access.Around{User: userOf(f, c), Principal: f.Info.GetPrincipal(), FrameworkUser: f.Info.GetUser(), Image: image}
	}
	for _, f := range snap.all() {
		for _, t := range f.Tasks {
			if t.Container == is && t.Parent == in && !t.Custom { // a custom executor's tasks are in its container
				return around(f, t.Info.GetCommand(), launch.HasImage(t.Info.GetContainer()))
			}
		}
		for _, x := range f.Executors {
			if x.Container == is && in == "" {
				return around(f, x.Info.GetCommand(), x.Group || launch.HasImage(x.Info.GetContainer())) // a group has no process
			}
		}
	}
	return access.Around{}
}

func userOf(f core.Framework, c *v1.CommandInfo) string {
	if c.GetUser() != "" {
		return c.GetUser()
	}
	return f.Info.GetUser()
}

// mayBe reports whether the caller of r may call as an executor. If not, it answers r. A caller
// that shows a container's token can only be that container's executor; people and frameworks
// can't be executors at all.
func (s *Server) mayBe(w http.ResponseWriter, r *http.Request, call *executor.Call) bool {
	caller := guard.Caller(r.Context())
	c := caller.Container
	switch {
	case caller.Principal != "":
		http.Error(w, "executors log in with the token in MESOS_EXECUTOR_AUTHENTICATION_TOKEN, not as "+caller.Principal, http.StatusForbidden)
		return false
	case c == nil || string(c.Framework) == call.GetFrameworkId().GetValue() && string(c.Executor) == call.GetExecutorId().GetValue():
		return true
	}
	http.Error(w, fmt.Sprintf("the token is that of executor %s of framework %s", c.Executor, c.Framework), http.StatusForbidden)
	return false
}

// visible returns a snapshot that contains only what the caller in ctx may see. If the caller may see a task or an
// executor but not its sandbox, the field Run is cleared.
func (s *Server) visible(ctx context.Context) (*Snapshot, error) {
	snap, err := s.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	policy, caller := s.Guard.Policy(), guard.Caller(ctx)
	all := true
	for _, a := range []access.Action{
		access.ViewFrameworks, access.ViewTasks, access.ViewExecutors, access.ViewContainers, access.ViewStandaloneContainers,
		access.AccessSandboxes, access.ViewRoles, access.ViewFlags,
	} {
		all = all && policy.AllowsAll(caller, a)
	}
	if all {
		return snap, nil
	}
	may := func(a access.Action, f core.Framework, user string) bool {
		return policy.Allows(caller, access.Need{Action: a, Object: access.Object{Value: user, Owner: f.Info.GetPrincipal()}})
	}
	hidden := map[ids.ContainerID]bool{}
	tasks := func(f core.Framework, list []core.Task) (out []core.Task) {
		for _, t := range list {
			user := userOf(f, t.Info.GetCommand())
			if !may(access.ViewTasks, f, user) {
				continue
			}
			if !may(access.AccessSandboxes, f, user) {
				t.Run = workdir.Run{}
			}
			if !may(access.ViewContainers, f, user) {
				hidden[t.Container] = true
			}
			out = append(out, t)
		}
		return out
	}
	frameworks := func(list []core.Framework) (out []core.Framework) {
		for _, f := range list {
			if !may(access.ViewFrameworks, f, f.Info.GetUser()) {
				continue
			}
			f.Tasks, f.Completed = tasks(f, f.Tasks), tasks(f, f.Completed)
			var executors []core.Executor
			for _, x := range f.Executors {
				user := userOf(f, x.Info.GetCommand())
				if !may(access.ViewExecutors, f, user) {
					continue
				}
				if !may(access.AccessSandboxes, f, user) {
					x.Run = workdir.Run{}
				}
				if !may(access.ViewContainers, f, user) {
					hidden[x.Container] = true
				}
				executors = append(executors, x)
			}
			f.Executors = executors
			out = append(out, f)
		}
		return out
	}
	some, view := *snap, *snap.View
	some.View, some.partial, some.hidden = &view, true, hidden
	view.Frameworks, view.Completed = frameworks(view.Frameworks), frameworks(view.Completed)
	view.Nested = some.nestedFor(
		policy.AllowsAll(caller, access.ViewStandaloneContainers), policy.AllowsAll(caller, access.AccessSandboxes))
	view.Operations = slices.DeleteFunc(slices.Clone(view.Operations), func(o *v1.Operation) bool {
		of := o.GetFrameworkId().GetValue() // empty for those of operators
		return of != "" && !slices.ContainsFunc(some.all(), func(f core.Framework) bool { return f.Info.GetId().GetValue() == of })
	})
	some.hidesVolumesOf = func(principal string) bool {
		return !policy.Allows(caller, access.Need{Action: access.ViewFrameworks, Object: access.Object{Owner: principal}})
	}
	some.hidesRole = func(role string) bool {
		return !policy.Allows(caller, access.Need{Action: access.ViewRoles, Object: access.Object{Value: role}})
	}
	some.hidesFlags = !policy.Allows(caller, access.Need{Action: access.ViewFlags})
	view.Agent = access.HideReserved(view.Agent, some.hidesRole)
	some.ownLog = policy.Allows(caller, access.Need{Action: access.AccessMesosLogs})
	return &some, nil
}

// nestedFor filters s.Nested for a reader, after the tasks and executors of s have been filtered. A nested
// container is visible if its outermost container is, and the same goes for their sandboxes. The arguments say
// whether standalone containers, and their sandboxes, are visible.
func (s *Snapshot) nestedFor(standalone, standaloneSandboxes bool) (out []core.Nested) {
	sandbox := map[ids.ContainerID]bool{} // for each container in s, whether s shows its sandbox
	for _, t := range s.tasks() {
		sandbox[t.Container] = t.Run != workdir.Run{}
	}
	for _, f := range s.all() {
		for _, x := range f.Executors {
			sandbox[x.Container] = x.Run != workdir.Run{}
		}
	}
	for _, n := range s.Nested {
		open, shown := sandbox[n.Outermost]
		if n.Framework == "" {
			open, shown = standaloneSandboxes, standalone
		}
		if !open {
			n.Dir = ""
		}
		if shown {
			out = append(out, n)
		}
	}
	return out
}
