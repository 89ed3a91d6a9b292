package replicas

import (
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/readiness"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
)

// misboundTime is the least time for which a task may listen only on other ports or addresses than those that it awaits. A program
// may open a port for metrics first, or prepare itself on the loopback address.
const misboundTime = time.Minute

// noteDefect records whether a task that runs will not become ready. That fails its slot in the rollout, without a wait for the
// deadline. The task keeps running, and may still recover.
func noteDefect(t *state.Task) {
	s, defect := t.Service(), ""
	switch why := t.WhyNotReady(); {
	case t.Serving():
	case t.ShimIsSilent():
		defect = t.Defect
	case why == readiness.CheckMissing:
		defect = "can't run its health check: " + t.CheckFailure + "; add the program to the image, or change the check"
	case why == readiness.ServerError && hasHadItsTime(t):
		defect = "is not ready: " + status.ServerErrorText(t)
	case why == readiness.ListensElsewhere && hasHadItsTime(t):
		defect = "refuses connections to a port that it must serve: " + t.NotListening + status.ReadyPortsAdvice(t)
	case why == readiness.Unhealthy || !t.Confirmed: // The master's answers to a new leader lack the agent's labels.
		defect = t.Defect
	}
	t.Update(func(r *state.TaskRecord) { r.Defect = defect })
	counts := defect != "" && t.Version.IsCurrent() && s.Rollout.InProgress() && s.Rollout.Released()
	if counts && t.Slot.FailedIn != s.Rollout.ID {
		t.Slot.Edit().FailedIn = s.Rollout.ID
	}
}

// hasHadItsTime reports whether a task has listened in the wrong place, or has answered with server errors, for too long.
func hasHadItsTime(t *state.Task) bool {
	s, own := t.Service(), t.Spec()
	end := t.Misbound.Add(max(misboundTime, own.Update.Deadline.D()/10))
	end = state.Latest(end, t.Running.Add(2*s.SlowestStart))
	if h := own.Task.Health; h != nil {
		end = state.Latest(end, t.Running.Add(h.StartPeriod.D()))
	}
	return t.Confirmed && t.InContact() && s.DueOrRequeue(end)
}

// noteServed records the ports on which all ready tasks of a version have listened. A port that only some open, such as that of an
// elected leader, must not keep the others from being ready. v may be nil.
func noteServed(s *state.Service, v *state.Version) {
	if v == nil {
		return
	}
	var served labels.PortList
	tasks, silent := 0, 0 // silent counts the replicas that listen nowhere
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			switch {
			case !t.Serving() || t.Lost() || t.Version.Template != v.Template:
			case t.Listening == "" && t.NotListening == "":
				// With a published port, the agent has yet to report. Beside a second task, this one is only being replaced.
				if len(v.Spec.Task.Ports) == 0 && len(sl.Tasks) == 1 {
					silent++
				}
			case tasks > 0:
				served, tasks = served.Common(t.Listening), tasks+1
			default:
				served, tasks = t.Listening, 1
			}
		}
	}
	if tasks > 0 && silent > 0 {
		served, tasks = "", tasks+silent
	}
	if tasks == 1 && v.Compared { // The task that is left may be the leader.
		served = served.Common(v.Served)
	}
	if compared := v.Compared || tasks > 1; tasks > 0 && (served != v.Served || compared != v.Compared) {
		r := v.Edit()
		r.Served, r.Compared = served, compared
	}
}
