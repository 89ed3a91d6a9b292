package sim

import (
	"maps"
	"time"

	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/master/registry"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/messages"
)

// backups stands in for package backup, and for the operator who ends the pause after a restore. Only mainTeam is in a backup.
type backups struct {
	taken     time.Duration // when the last backup was made; 0 if none was
	registry  map[string][]byte
	services  map[string][]byte
	framework string
	position  uint64

	unnoticed bool          // the masters' disks have gone back, and no leader has paused yet
	restores  int           // how many there have been
	restored  time.Time     // when the last one was
	resumed   time.Time     // when the last pause ended
	led       time.Duration // restored by replicatedLog.led; the tasks of the backup count as running until then
}

// paused reports whether the log has the pause after a restore.
func (l *replicatedLog) paused() bool { return l.registry[registry.RestoreName] != nil }

// backUp copies the committed state of the masters, unless a restore would have to amend a drain.
func backUp(w *world, _ arguments) {
	if b, l := &w.backups, w.log; !w.user.isBusy() {
		b.taken, b.registry, b.services, b.framework = w.elapsed, maps.Clone(l.registry), maps.Clone(l.services[mainTeam]), l.frameworks[mainTeam]
		b.position = l.position
	}
}

// restoreMasters loses all masters, and restores them from the last backup.
func restoreMasters(w *world, _ arguments) {
	if w.loseMasters() {
		w.log.pause(0)
	}
}

// loseMasters replaces the masters' state with the last backup, unless the user waits for them. It reports whether it has done so.
func (w *world) loseMasters() bool {
	b, l := &w.backups, w.log
	if b.taken == 0 || w.user.draining != nil || w.user.replacing != nil || len(w.user.requests) > 0 {
		return false
	}
	w.stopMasters(3 * time.Second)
	l.registry, l.services[mainTeam], l.frameworks[mainTeam] = maps.Clone(b.registry), maps.Clone(b.services), b.framework
	l.position = b.position
	b.restores++
	b.restored, b.led = w.now, l.led()
	w.ledger.forget(b.taken)
	return true
}

// adopt passes the live tasks to the core, during the pause. Once all agents are back and nothing is left to adopt, it resumes.
func (t *tenant) adopt() {
	w, f := t.w, &t.framework
	state := &operator.Response_GetState{
		GetAgents: t.listAgents(), GetFrameworks: &operator.Response_GetFrameworks{}, GetTasks: &operator.Response_GetTasks{},
	}
	for _, one := range t.term.core.Snapshot().Sort().Frameworks {
		listed := &operator.Response_GetFrameworks_Framework{FrameworkInfo: one.Info}
		state.GetFrameworks.Frameworks = append(state.GetFrameworks.Frameworks, listed)
		for _, task := range one.Tasks {
			state.GetTasks.Tasks = append(state.GetTasks.Tasks, task.Proto())
		}
	}
	t.inform(state.GetAgents, w.now, true /* wait */)
	found := messages.FoundTasks(state)[t.team]
	if len(found) > 0 && len(found[f.id]) == 0 {
		*f = framework{tenant: t, id: sorted.Keys(found)[0]}
		t.handle(event.Disconnected{})
	}
	t.dirty = true
	if t.core.Adopt(t.host.now(), found[f.id]) > 0 || t.resumes {
		return
	}
	inventory := adoption.Inventory{Asked: map[string]bool{}, Volumes: map[string][]volumes.Place{}}
	for _, a := range state.GetAgents.GetAgents() {
		at := placeOf(a)
		if m := w.machine(at.Host); t.asker.reaches(m) && w.checks.inTouch(m, 5*time.Second) && m.disk.agentID.GetValue() == at.Agent {
			inventory.Asked[at.Agent] = true
			for name := range m.disk.volumes {
				if !m.mounts(name) {
					inventory.Volumes[name] = append(inventory.Volumes[name], at)
				}
			}
		}
	}
	if len(inventory.Asked) < len(w.machines) {
		return
	}
	for _, finding := range t.core.Review(t.host.now(), inventory, true /* final */) {
		w.logf("review: %s: %s", finding.Name, finding.Message)
	}
	t.resumes = true
	t.answers = append(t.answers, func() {
		w.log.append(t.term, entry{
			apply: func() {
				w.log.write(w.log.registry, registry.RestoreName, nil)
				w.backups.resumed = w.now
			},
			done: func() { w.strike(time.Millisecond, &t.host.faults.masterDown) }, // the pause lasts for the whole term
		})
	})
}
