package httpapi

import (
	"context"
	"net/http"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/launch"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/executor"
	"mezzo/api/mezzo/repository"
	"mezzo/api/wire/grant"
	"mezzo/internal/deadline"
	"mezzo/internal/httpserve"
)

// withGuard wraps each handler in the guard's checks. Requests to a path that access.AgentPaths does not list are
// refused, so a new endpoint can't be left unprotected by mistake.
func (s *Server) withGuard(handlers map[string]http.HandlerFunc) map[string]http.HandlerFunc {
	out := make(map[string]http.HandlerFunc, len(handlers))
	for path, next := range handlers {
		rule, known := access.AgentPaths[path]
		if rule.Area != access.Public {
			next = busy(next)
		}
		// A flood of anonymous requests must not fail /health, which answers at once, nor the store, which has its own limits.
		if path != "/health" && path != repository.BlobsAt {
			next = s.charged(next)
		}
		out[path] = func(w http.ResponseWriter, r *http.Request) {
			if !known {
				httpserve.Refuse(w, http.StatusForbidden, "access to %s is denied: the path has no entry in access.AgentPaths", path)
				return
			}
			r, checked := s.beforeDecoding(r, rule)
			s.Guard.Serve(w, r, checked, next)
		}
	}
	return out
}

// busy returns a handler whose connection is safe from the limit on waiting connections until next returns.
func busy(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer deadline.Busy(r)()
		next(w, r)
	}
}

// mutatingCalls lists the calls that change the agent's state.
var mutatingCalls = []agent.Call_Type{
	agent.Call_SET_LOGGING_LEVEL, agent.Call_PRUNE_IMAGES, agent.Call_REMOVE_VOLUME,
	agent.Call_LAUNCH_NESTED_CONTAINER, agent.Call_LAUNCH_CONTAINER, agent.Call_LAUNCH_NESTED_CONTAINER_SESSION,
	agent.Call_KILL_NESTED_CONTAINER, agent.Call_KILL_CONTAINER, agent.Call_REMOVE_NESTED_CONTAINER, agent.Call_REMOVE_CONTAINER,
	agent.Call_ATTACH_CONTAINER_INPUT, agent.Call_SIGNAL_TASK,
}

// authorizeCall reports whether the caller of r may make an operator API call. If not, it writes the
// error response. Calls that change state are recorded in the audit trail.
func (s *Server) authorizeCall(w http.ResponseWriter, r *http.Request, call *agent.Call) bool {
	return s.authorizeCalls(w, r, call)
}

// authorizeCalls is like authorizeCall for an action that needs the permissions of further calls. Only the first call gets an entry.
func (s *Server) authorizeCalls(w http.ResponseWriter, r *http.Request, call *agent.Call, further ...*agent.Call) bool {
	if !slices.Contains(mutatingCalls, call.GetType()) {
		return s.mayCall(w, r, call)
	}
	action := s.describeCall(r, call)
	s.Guard.Intend(r, action)
	if !s.mayCall(w, r, call) || slices.ContainsFunc(further, func(c *agent.Call) bool { return !s.mayCall(w, r, c) }) {
		return false
	}
	s.auditCall(r, action)
	return true
}

// mayCall is authorizeCall without the entry of a permitted call.
func (s *Server) mayCall(w http.ResponseWriter, r *http.Request, call *agent.Call) bool {
	area := access.Read
	if slices.Contains(mutatingCalls, call.GetType()) {
		area = access.Write
	}
	if !s.Guard.LoggedIn(w, r, area) {
		return false
	}
	lookup := &ownerLookup{s: s, ctx: r.Context()}
	// needs lists the permissions that the call requires, which may depend on a container's owner.
	needs, known := access.AgentCall(call, lookup)
	if lookup.err != nil {
		s.fail(w, r, lookup.err)
		return false
	}
	if !known {
		return true // safe, because Server.answer rejects unknown call types as unsupported
	}
	if !s.Guard.Allow(w, r, needs...) || !s.authorizeEntry(w, r, call) {
		return false
	}
	v := call.GetRemoveVolume()
	return v == nil || s.allowVolumeChange(w, r, v.GetPrincipal(), v.GetName())
}

// grantFor returns what the container or session may use that the caller in ctx launches with call.
func (s *Server) grantFor(ctx context.Context, call *agent.Call) (*grant.Grant, error) {
	lookup := &ownerLookup{s: s, ctx: ctx}
	g := s.Guard.Policy().CallGrant(guard.Caller(ctx), call, lookup)
	return g, lookup.err
}

// ownerLookup implements access.Node: it looks up the user and the principal of a container, to authorize a call.
type ownerLookup struct {
	s   *Server
	ctx context.Context
	err error // set if a lookup failed; the call must then be rejected
}

// Container returns the user and principal of the task or executor that runs in container id, or the
// zero value if there is none.
func (o *ownerLookup) Container(id *v1.ContainerID) access.ParentContainer {
	view, err := o.s.ViewOf(o.ctx, ids.ContainerID(id.GetValue())) // not a snapshot, because the call may be refused
	if err != nil {
		o.err = err
		return access.ParentContainer{}
	}
	// A caller may give a nested container the same ID as a task's container, so compare the parents too.
	self := ids.ContainerID(id.GetValue())
	parent := ids.ContainerID(id.GetParent().GetValue())
	if id.GetParent().GetParent() != nil { // a task has at most one ancestor, its group
		return access.ParentContainer{}
	}
	describe := func(f core.Framework, user string, g *grant.Grant, image bool, network request.Request) access.ParentContainer {
		return access.ParentContainer{
			User: user, Principal: f.Info.GetPrincipal(), FrameworkUser: g.DefaultUser(f.Info.GetUser()), Image: image,
			HostNetwork: network.OnHost(), Grant: g,
			EqualsRoot: !image && g.Allows(grant.Root) && o.s.EqualsRoot != nil && o.s.EqualsRoot(user),
		}
	}
	for _, f := range view.Frameworks {
		for _, t := range f.Tasks {
			if t.Container == self && t.Parent == parent && !t.Custom { // a custom executor's tasks are in its container
				network, _ := request.OfTask(t.Info, nil) // an invalid task was refused on arrival
				return describe(f, t.User, t.Grant, launch.HasImage(t.Info.GetContainer()), network)
			}
		}
		for _, x := range f.Executors {
			if x.Container == self && parent == "" {
				// A container without an image has access to the host's files, and passes it on to
				// nested containers. A group has no process and thus no such access, so it counts as
				// having an image.
				network, _ := request.OfContainer(x.Info.GetContainer())
				return describe(f, x.User, x.Grant, x.Group || launch.HasImage(x.Info.GetContainer()), network)
			}
		}
	}
	return access.ParentContainer{}
}

// userOf returns the user that a command names, which defaults to the framework's user.
func userOf(f core.Framework, c *v1.CommandInfo) string {
	if c.GetUser() != "" {
		return c.GetUser()
	}
	return f.Info.GetUser()
}

// authorizeExecutor reports whether the caller of r may act as the executor named in call. If not,
// it writes the error response. There are three kinds of callers:
//   - One that logged in as a principal is always rejected.
//   - One with a container's token may act only as that container's executor.
//   - An anonymous one passes. If executors must log in, the guard has already rejected it.
func (s *Server) authorizeExecutor(w http.ResponseWriter, r *http.Request, call *executor.Call) bool {
	caller := guard.Caller(r.Context())
	c := caller.Container // nil unless the caller presented a container's token
	switch {
	case caller.Principal != "":
		http.Error(w, "executors log in with the token in MESOS_EXECUTOR_AUTHENTICATION_TOKEN, not as "+caller.Principal, http.StatusForbidden)
		return false
	case c == nil || string(c.Framework) == call.GetFrameworkId().GetValue() && string(c.Executor) == call.GetExecutorId().GetValue():
		return true
	}
	httpserve.Refuse(w, http.StatusForbidden, "the token belongs to executor %s of framework %s", c.Executor, c.Framework)
	return false
}
