package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"mezzo/access/guard"
	"mezzo/access/trail"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/backup"
	"mezzo/internal/tasktool"
)

// copyOut begins the description of a download from a sandbox.
var copyOut = audit.Do("cp", "", "").With("direction", "out")

// auditCall records a call that is about to be performed. An executor makes such calls for each task and each check.
func (s *Server) auditCall(r *http.Request, a audit.Action) {
	if guard.Caller(r.Context()).Container != nil {
		s.Guard.AuditFrequent(r, audit.Allowed, a)
	} else {
		s.Guard.AuditLeaderless(r, audit.Allowed, a)
	}
}

// describeCall describes one of mutatingCalls for the audit trail.
func (s *Server) describeCall(r *http.Request, call *agent.Call) audit.Action {
	on := func(verb string, id *v1.ContainerID) audit.Action {
		return s.onContainer(r, audit.Do(verb, "", ""), id)
	}
	switch call.GetType() {
	case agent.Call_LAUNCH_NESTED_CONTAINER_SESSION:
		c := call.GetLaunchNestedContainerSession()
		return s.onContainer(r, describeCommand(c.GetCommand()).With("tty", c.GetContainer().GetTtyInfo() != nil), c.GetContainerId())
	case agent.Call_LAUNCH_NESTED_CONTAINER:
		return s.onContainer(r, describeCommand(call.GetLaunchNestedContainer().GetCommand()), call.GetLaunchNestedContainer().GetContainerId())
	case agent.Call_LAUNCH_CONTAINER:
		return s.onContainer(r, describeCommand(call.GetLaunchContainer().GetCommand()), call.GetLaunchContainer().GetContainerId())
	case agent.Call_KILL_NESTED_CONTAINER:
		return on("kill", call.GetKillNestedContainer().GetContainerId()).With("signal", call.GetKillNestedContainer().GetSignal())
	case agent.Call_KILL_CONTAINER:
		return on("kill", call.GetKillContainer().GetContainerId()).With("signal", call.GetKillContainer().GetSignal())
	case agent.Call_SIGNAL_TASK:
		return on("signal", call.GetSignalTask().GetContainerId()).With("signal", call.GetSignalTask().GetSignal())
	case agent.Call_REMOVE_NESTED_CONTAINER:
		return on("remove-container", call.GetRemoveNestedContainer().GetContainerId())
	case agent.Call_REMOVE_CONTAINER:
		return on("remove-container", call.GetRemoveContainer().GetContainerId())
	case agent.Call_ATTACH_CONTAINER_INPUT:
		return on("attach", call.GetAttachContainerInput().GetContainerId())
	case agent.Call_REMOVE_VOLUME:
		return trail.Owned(audit.Do("remove", "volume", call.GetRemoveVolume().GetName()), call.GetRemoveVolume().GetPrincipal())
	case agent.Call_SET_LOGGING_LEVEL:
		return audit.Do("set", "log-level", "").With("level", new(call.GetSetLoggingLevel().GetLevel()))
	case agent.Call_PRUNE_IMAGES:
		return audit.Do("prune", "image", "")
	default:
		return audit.Do(strings.ToLower(call.GetType().String()), "agent", "")
	}
}

// describeCommand returns the verb and the details of a command that a caller runs in a container. Arguments may be secret, so only
// those of mezzo's own program for cp appear.
func describeCommand(c *v1.CommandInfo) audit.Action {
	a, program, args := audit.Do("exec", "", "").With("user", c.GetUser()), c.GetValue(), c.GetArguments()
	if c.GetShell() { // the value is a whole command line
		return a.With("program", "/bin/sh")
	}
	if program == tasktool.Path && len(args) > 1 {
		operand := func(i int) string { return append(slices.Clone(args), "", "")[i] }
		switch args[1] {
		case tasktool.ListVerb:
			a.Verb = "list-files"
			return a.With("path", operand(2))
		case tasktool.PackVerb, tasktool.ReadVerb:
			a.Verb = "cp"
			return a.With("direction", "out").With("path", operand(2))
		case tasktool.UnpackVerb:
			a.Verb = "cp"
			return a.With("direction", "in").With("path", operand(2)).With("name", operand(3))
		case tasktool.ForwardVerb:
			a.Verb = "port-forward"
			return a.With("ports", cmp.Or(lastValue(c.GetEnvironment(), tasktool.ForwardedPorts), "any"))
		case tasktool.EnterVerb:
			program = operand(3)
		}
	}
	// A user may have quoted a whole command line, or begun it with PASSWORD=value.
	if end := strings.IndexAny(program, " \t\r\n="); end >= 0 {
		program = program[:end] + "…"
	}
	return a.With("program", program)
}

// lastValue returns the value that a variable gets, or "". It is empty for a secret too.
func lastValue(env *v1.Environment, name string) (value string) {
	for _, v := range env.GetVariables() {
		if v.GetName() == name {
			value = v.GetValue()
		}
	}
	return value
}

// onContainer returns a with the task that runs in a container, or in its nearest ancestor, as its object.
func (s *Server) onContainer(r *http.Request, a audit.Action, id *v1.ContainerID) audit.Action {
	a.Kind, a.Object = "container", id.GetValue()
	for c := id; c != nil; c = c.GetParent() {
		view, err := s.ViewOf(r.Context(), ids.ContainerID(c.GetValue()))
		if err != nil {
			break
		}
		for _, f := range view.Frameworks {
			for _, t := range f.Tasks {
				if own := containerOf(f, t); own.GetValue() == c.GetValue() && own.GetParent().GetValue() == c.GetParent().GetValue() {
					return onTask(a, f.Info.GetPrincipal(), t.Info.GetTaskId().GetValue(), t.Info.GetName(), t.Info.GetLabels())
				}
			}
			if c.GetParent() == nil { // a container of an executor
				return trail.Owned(a, f.Info.GetPrincipal())
			}
		}
	}
	return a
}

// onTask returns a with a task as its object, or with the task's service.
func onTask(a audit.Action, principal, id, name string, l *v1.Labels) audit.Action {
	a = trail.Owned(a, principal)
	if project, _ := labels.ServiceOf(name, l); project != "" {
		a.Kind, a.Object = "service", name
		return a.With("task", id)
	}
	a.Kind, a.Object = "task", id
	return a.With("task_name", name)
}

// onVolume describes an export or an import.
func onVolume(verb string, v backup.Volume) audit.Action {
	return trail.Owned(audit.Do(verb, "volume", v.Name), v.Principal)
}
