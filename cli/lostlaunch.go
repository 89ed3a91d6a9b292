package cli

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/history"
	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/internal/pause"
)

// A launch is lost if the leader, or its connection to the agent, fails before the agent gets it. `mezzo
// run` then launches the tasks again, with the same IDs. A task must never run twice, so this takes
// proof: the agent has registered without the task, although nobody can have acknowledged its end. The
// agent's history alone is no proof, because records can be lost, expired, or hidden from the user.

// mayHaveMissedEnd reports whether a master may have acknowledged the updates of m before the run
// subscribed again. It does that for a detached framework, and for any other after its failover timeout.
func (f *runFramework) mayHaveMissedEnd(m *member) bool {
	now := f.d.Now()
	away := max(now.Sub(m.launchedAt), now.Round(0).Sub(m.launchedAt)) // only the wall clock counts a laptop's sleep
	return f.detach || away >= failoverSeconds*time.Second
}

// isStale reports whether s answers a repeated question about an earlier, lost launch of m.
func (m *member) isStale(s *v1.TaskStatus) bool {
	return !m.reconciled && m.last == nil && s.GetReason() == v1.TaskStatus_REASON_RECONCILIATION && scheduler.Ended(s.GetState())
}

// record notes a status update. It returns false if reconciliation only confirms the known state.
func (m *member) record(s *v1.TaskStatus) (isNews bool) {
	isNews = m.last == nil || s.GetState() != m.last.GetState() || s.GetReason() != v1.TaskStatus_REASON_RECONCILIATION
	m.last = s
	if s.GetState() != v1.TaskState_TASK_STAGING && s.GetState() != v1.TaskState_TASK_UNREACHABLE {
		m.arrived = true
	}
	return isNews
}

// neverArrived reports whether the status s of m proves that the launch did not reach the agent. An
// agent gets all tasks of a group or none.
func (f *runFramework) neverArrived(ctx context.Context, m *member, s *v1.TaskStatus) bool {
	if s.GetReason() == v1.TaskStatus_REASON_INVALID_OFFERS {
		return true // the master rescinded the offer before it got our ACCEPT
	}
	unknownToAgent := s.GetState() == v1.TaskState_TASK_GONE && s.GetReason() == v1.TaskStatus_REASON_RECONCILIATION ||
		s.GetState() == v1.TaskState_TASK_DROPPED && s.GetReason() == v1.TaskStatus_REASON_AGENT_REREGISTERED
	if !unknownToAgent || slices.ContainsFunc(f.launched(), func(m *member) bool { return m.arrived }) {
		return false
	}
	if s.GetState() == v1.TaskState_TASK_GONE && m.unwatched {
		f.warn("task %s: it may or may not have run, so it is not launched again; `mezzo describe %[1]s` shows its record, if any", m.id())
		return false
	}
	// An agent whose checkpoint was damaged may have forgotten a task that ran.
	q := &history.Query{Task: proto.String(m.id()), FrameworkId: f.client.FrameworkID()}
	h, err := f.op.history(ctx, q, m.task.GetAgentId())
	return err == nil && h != nil && h.GetUnheardCount() == 0 && len(h.GetRecords()) == 0
}

// launchAgain forgets a launch that never arrived, and waits for another offer. If the tasks were
// being killed, it ends the run instead.
func (f *runFramework) launchAgain(ctx context.Context, m *member, s *v1.TaskStatus) error {
	f.mu.Lock()
	f.members = nil
	interrupted := f.interruptCount > 0
	f.mu.Unlock()
	if interrupted {
		_ = f.client.Teardown(ctx) // otherwise the master removes the framework later
		return errInterrupted
	}
	if s.GetReason() != v1.TaskStatus_REASON_INVALID_OFFERS {
		f.progress("task %s: the launch never reached %s; launching it again", m.id(), m.host)
	}
	return f.client.Revive(ctx)
}

// explainSilence says what the run waits for while a master leads, but a task's state is not known.
func (f *runFramework) explainSilence(ctx context.Context) {
	notice := remindAfter(remindInterval, f.warn)
	for pause.For(ctx, time.Second) == nil {
		members := f.launched()
		i := slices.IndexFunc(members, func(m *member) bool { return !m.reported.Load() })
		if i < 0 || f.client.Outage() != nil {
			notice = remindAfter(remindInterval, f.warn)
			continue
		}
		notice.remind("waiting for agent %s to report task %s; `mezzo agents` shows its state", members[i].host, members[i].id())
	}
}
