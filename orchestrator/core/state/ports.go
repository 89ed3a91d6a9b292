package state

import (
	"slices"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/readiness"
	"mezzo/api/mezzo/services/spec"
)

// PortsToAwait returns the container ports on which a new task of the version must listen before it counts as
// ready. optional is the part of them for labels.OptionalPorts. The port of a host name is always required, whatever
// earlier tasks have done.
func (v *Version) PortsToAwait() (all, optional labels.PortList) {
	all, optional = v.inheritedPorts()
	sites := v.SitePorts()
	return labels.ListPorts(append(all.Ports(), sites.Ports()...)), optional.Without(sites)
}

// SitePorts returns the container ports to which the version's host names lead.
func (v *Version) SitePorts() labels.PortList {
	var ports []int
	for _, p := range v.Spec.Task.Ports {
		if p.Host != "" {
			ports = append(ports, p.Target)
		}
	}
	return labels.ListPorts(ports)
}

// inheritedPorts returns the part of PortsToAwait that comes from earlier tasks and from ReadyPorts.
//
// A new version must serve the ports that the stable version has served, whether or not they are published, because
// a reverse proxy or another service may connect to them. A version that has been stable is instead compared with
// its own past, so that a rollback never waits for a port that only the failed version opened.
//
// An unpublished port is optional if it may have been picked at random, or if the program is unchanged. An unchanged
// program can still open fewer ports, as when an elected leader returns as a follower. The port is also optional if the
// stable version never opened one of its published ports, because the new version may correct exactly that mistake.
func (v *Version) inheritedPorts() (all, optional labels.PortList) {
	model, task := v.service.Stable(), &v.Spec.Task
	if v.Good || model == nil {
		model = v
	}
	if task.NetworkMode != "" || model.Served == "" && len(task.ReadyPorts) == 0 {
		return "", ""
	}
	required, unpublished := followPublished(model, task)
	// A command that has completed is no server, even if it has opened a port.
	if task.ReadyPorts != nil || model.HasCompleted() {
		return labels.ListPorts(append(required, task.ReadyPorts...)), ""
	}
	all = labels.ListPorts(append(required, unpublished...))
	if !v.HasProgramOf(model) && !model.missedPublishedPort() {
		unpublished = slices.DeleteFunc(unpublished, model.hasFixedPort)
	}
	return all, labels.ListPorts(unpublished)
}

// followPublished sorts the ports that model has served into the targets of next's published ports, and the rest.
//
// If the file moves a published port, the new target is awaited instead of the old one. For example, if model served
// 80:8080, and next publishes 80:9090 or 90:9090, the new task must listen on 9090. A port that is merely no longer
// published is still awaited.
func followPublished(model *Version, next *spec.Task) (targets, unpublished []int) {
	served, before := model.Served.Ports(), &model.Spec.Task
	servedAs, isDropped := map[int]bool{}, map[int]bool{} // by published port, and by target
	for _, p := range before.Ports {
		if !p.UDP && slices.Contains(served, p.Target) {
			servedAs[p.Published] = true
			if !publishes(next, p.Target) {
				isDropped[p.Target] = true
			}
		}
	}
	hasMoved := false
	for _, p := range next.Ports {
		if p.UDP {
			continue
		}
		isMove := len(isDropped) > 0 && !publishes(before, p.Target)
		hasMoved = hasMoved || isMove
		if isMove || servedAs[p.Published] || slices.Contains(served, p.Target) {
			targets = append(targets, p.Target)
		}
	}
	return targets, slices.DeleteFunc(served, func(port int) bool { return publishes(next, port) || hasMoved && isDropped[port] })
}

func publishes(t *spec.Task, target int) bool {
	return slices.ContainsFunc(t.Ports, func(p spec.Port) bool { return !p.UDP && p.Target == target })
}

// missedPublishedPort reports whether the version publishes a TCP port on which its tasks have not listened.
func (v *Version) missedPublishedPort() bool {
	served := v.Served.Ports()
	return slices.ContainsFunc(v.Spec.Task.Ports, func(p spec.Port) bool { return !p.UDP && !slices.Contains(served, p.Target) })
}

// hasFixedPort reports whether a port in Served was certainly not picked at random: it is low, the spec names it, or
// two different tasks have listened on it.
func (v *Version) hasFixedPort(port int) bool {
	isNamed := publishes(&v.Spec.Task, port) || slices.Contains(v.Spec.Task.ReadyPorts, port)
	servedToo := func(other *Version) bool {
		return other.command() != v.command() && slices.Contains(other.Served.Ports(), port)
	}
	return !labels.MayBeRandom(port) || isNamed || v.Compared || slices.ContainsFunc(v.service.Versions, servedToo)
}

// HasProgramOf reports whether two versions describe the same task and image, as they do after `mezzo restart`.
func (v *Version) HasProgramOf(other *Version) bool {
	return v.Hash == other.Hash && v.Digest == other.Digest
}

// WhyNotReady returns readiness.Ready, or what keeps a running task from getting traffic.
func (t *Task) WhyNotReady() readiness.Cause { return t.Why(t.IsUnhealthy()) }

// OverlapAdvice returns the end of the message of a failed update, if a new task has run beside its old task and has never been ready.
// Only the orchestrator knows of the old task, which may hold a lock that the new one needs. Otherwise it returns "".
func (s *Service) OverlapAdvice() string {
	isOld := func(t *Task) bool { return t.Serving() && !t.Version.IsCurrent() }
	for _, sl := range s.Slots {
		last, isAdvised := sl.Last, false // The status of a live task that awaits a learned port names ready_ports already.
		if t := sl.Staying(); t != nil && t.Version.IsCurrent() {
			last, isAdvised = &t.TaskRecord, t.AwaitsLearnedPort()
		}
		if last == nil || last.VersionNumber != s.CurrentNumber || !slices.ContainsFunc(sl.Tasks, isOld) {
			continue
		}
		const stopFirst = "; if it can't get ready while the old task runs, set `deploy.update_config.order: stop-first`"
		switch why := last.Why(last.IsUnhealthy()); {
		case last.Running.IsZero() || last.HasBeenReady():
		case why == readiness.Unhealthy || why == readiness.ServerError || why.IsPort() && isAdvised:
			return stopFirst
		case why == readiness.NotListening || why == readiness.ListensElsewhere:
			return stopFirst + "; x-mezzo.ready_ports lists the unpublished ports to wait for"
		}
	}
	return ""
}

// AwaitsLearnedPort reports whether the task waits for a port only because an earlier task has listened on it, and not
// because the spec names it.
func (t *Task) AwaitsLearnedPort() bool {
	own := &t.Version.Spec.Task
	return own.ReadyPorts == nil && slices.ContainsFunc(t.Unopened.Ports(), func(port int) bool { return !publishes(own, port) })
}

// LacksSitePort reports whether a running task is not ready because of the port of one of its host names.
func (t *Task) LacksSitePort() bool {
	return t.Unopened != "" && t.Unopened.Common(t.Version.SitePorts()) != ""
}

// IsFallback reports whether a task that is not ready may still answer visitors, who reach it while no other task is ready. It
// is either spared despite its health check, or it has closed the port of one host name, and may serve the others.
func (t *Task) IsFallback() bool {
	return t.IsSpared() || t.HasBeenReady() && t.LacksSitePort() && t.Listening != ""
}

// ForgetPorts removes ports that the task has closed from the Served ports of its versions. A worker may open a port only
// while it handles one piece of work, and its successor must not wait for that port.
func (t *Task) ForgetPorts(closed labels.PortList) {
	for _, v := range t.Service().Versions {
		if v.Template == t.Version.Template && v.Served != "" {
			v.Edit().Served = v.Served.Without(closed)
		}
	}
}
