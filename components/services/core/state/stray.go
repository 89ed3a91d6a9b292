package state

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/components/services/core/effect"
	"mezzo/internal/sorted"
)

// A stray is a live task that no slot has. The core forgets a lost task when a user gives up its volume, and if its agent
// returns, the task is a stray. After a new subscription, an offer may arrive before the status that reveals that. So the store
// saves the ID of such an abandoned task, and new writers stay off its agent until it has ended.

// UpdateStray handles a status of a task that the records lack. It kills the task, unless it may have to adopt it, and
// keeps new writers off its agent until it has ended.
func (st *Store) UpdateStray(status *v1.TaskStatus) {
	ref := effect.TaskRef{Task: status.GetTaskId().GetValue(), Agent: status.GetAgentId().GetValue()}
	k, state := &st.Cluster, status.GetState()
	isAbandoned := k.Abandoned[ref.Task] != ""
	if IsLive(state) {
		if state != v1.TaskState_TASK_KILLING && (!st.Paused() || isAbandoned) {
			st.Effects.Kill = append(st.Effects.Kill, ref)
		}
		if k.Strays[ref.Agent] == nil {
			k.Strays[ref.Agent] = map[string]bool{}
		}
		k.Strays[ref.Agent][ref.Task] = true
		return
	}
	if isAbandoned && !IsLost(state) {
		st.forgetAbandoned(ref.Task)
	}
	if k.Strays[ref.Agent][ref.Task] {
		k.DropStray(ref)
		if len(k.Strays[ref.Agent]) == 0 {
			st.ReviveOffers()
		}
	}
}

// DropStray forgets a stray.
func (k *Cluster) DropStray(ref effect.TaskRef) {
	delete(k.Strays[ref.Agent], ref.Task)
	if len(k.Strays[ref.Agent]) == 0 {
		delete(k.Strays, ref.Agent)
	}
}

// HasStray reports whether an agent runs, or may run, a task that no slot has.
func (k *Cluster) HasStray(agent string) bool {
	for _, other := range k.Abandoned {
		if other == agent {
			return true
		}
	}
	return len(k.Strays[agent]) > 0
}

// Abandon forgets a lost task that may still write to a volume.
func (t *Task) Abandon() {
	t.Forget()
	t.RememberAbandoned()
}

// RememberAbandoned keeps new writers off the task's agent until the task is known to have ended.
func (t *Task) RememberAbandoned() {
	store := t.Store()
	store.Cluster.Abandoned[t.ID] = t.Agent
	store.Journal.Put("abandoned/"+t.ID, t.Agent)
}

// ReleaseAbandoned forgets all abandoned tasks, because the framework ends. Agents keep new writers away from the tasks of a
// removed framework.
func (st *Store) ReleaseAbandoned() {
	for _, id := range sorted.Keys(st.Cluster.Abandoned) {
		st.forgetAbandoned(id)
	}
}

func (st *Store) forgetAbandoned(id string) {
	delete(st.Cluster.Abandoned, id)
	st.Journal.Put("abandoned/"+id, nil)
	st.ReviveOffers()
}

// askAboutAbandoned asks the master about the abandoned tasks of the selected agents.
func (st *Store) askAboutAbandoned(selected func(agent string) bool) {
	for _, id := range sorted.Keys(st.Cluster.Abandoned) {
		if agent := st.Cluster.Abandoned[id]; selected(agent) {
			st.Effects.Reconcile = append(st.Effects.Reconcile, effect.TaskRef{Task: id, Agent: agent})
		}
	}
}
