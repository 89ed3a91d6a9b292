package workload

// An agent can repeat a task's terminal update while the acknowledgement is on its way, and the framework can launch a task
// with the same ID meanwhile. The repeated update must not end that task, because the agent goes on to run it.

// endKey identifies the terminal update of a task.
type endKey struct {
	task taskKey
	uuid string
}

// recentEnds has the terminal updates that frameworks have acknowledged, and that their agent may still repeat.
type recentEnds struct{ newer, older map[endKey]bool }

func (r *recentEnds) add(t *Task) {
	if r.newer == nil {
		r.newer = map[endKey]bool{}
	}
	r.newer[endKey{t.key(), string(t.UpdateUUID)}] = true
}

// IsOfPredecessor reports whether an update belongs to an earlier task that had the same ID as t.
func (a *Agent) IsOfPredecessor(t *Task, uuid []byte) bool {
	key := endKey{t.key(), string(uuid)}
	return t.Live() && (a.ends.newer[key] || a.ends.older[key])
}

// ForgetOldEnds forgets the updates that were acknowledged before its previous call. Call it when the agent answers a ping.
func (a *Agent) ForgetOldEnds() { a.ends = recentEnds{older: a.ends.newer} }
