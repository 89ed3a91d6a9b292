package agent

import (
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/traffic"
	"mezzo/agent/traffic/listeners"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/v1/executor"
	"mezzo/api/wire/link"
	"mezzo/network/view"
)

// This file decides which signals wait until their task has left routing. Package traffic decides for how long.

// holds reports whether an effect would stop a task that still gets traffic. If so, sync returns the effect later. For a task without
// sockets, that is the next call of sync, because such a task has no request to finish and refuses new ones anyway.
func (r *router) holds(effect core.Effect) bool {
	target, isSignal := targetOf(effect)
	if !isSignal || r.tracker.Len() == 0 || !r.tracker.Hold(time.Now(), target, effect) {
		return false
	}
	if !r.hasSockets(target.Container) {
		r.tracker.SkipDrain(time.Now(), target)
	}
	return true
}

// targetOf returns what an effect stops, or false if it stops nothing.
func targetOf(effect core.Effect) (traffic.Target, bool) {
	switch e := effect.(type) {
	case core.Act:
		return traffic.Target{Container: e.Container}, e.Do == task.SendTERM || e.Do == task.SendKILL
	case core.ToExecutor:
		target := traffic.Target{Container: e.Container, Task: e.Event.GetKill().GetTaskId().GetValue()}
		return target, e.Event.GetType() == executor.Event_KILL || e.Event.GetType() == executor.Event_SHUTDOWN
	}
	return traffic.Target{}, false
}

// noticeKill skips the drain of a task if its kill asks for that. kill may be nil.
func (r *router) noticeKill(kill *link.KillTask) {
	if !kill.GetKillPolicy().GetSkipDrain() {
		return
	}
	owner := view.Owner{Framework: kill.GetFrameworkId().GetValue(), ID: kill.GetTaskId().GetValue()}
	if target, ok := r.tracker.TargetOf(owner); ok {
		r.tracker.SkipDrain(time.Now(), target)
	}
}

// newSocketCheck returns a function that reports whether a container listens or has a connection. It reports true if that is unknown.
func newSocketCheck(containers Containers) func(ids.ContainerID) bool {
	return func(id ids.ContainerID) bool {
		ns := containers.Network(id)
		if ns == nil {
			return true
		}
		count, err := listeners.Count(ns.Path())
		return err != nil || count > 0
	}
}
