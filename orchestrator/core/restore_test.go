package core

import (
	"maps"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/taskinfo"
)

// playRestore performs the lines of a script that concern backups, as the shell would.
func (w *world) playRestore(verb string, args []string) {
	switch verb {
	case "backup":
		w.backup = maps.Clone(w.records)
	case "restore":
		w.logf("restore")
		w.records, w.restored = maps.Clone(w.backup), w.now
		w.failover(duration(append(args, "1s")[0]))
		w.pass(0)
		w.adoptTasks()
	case "resume":
		w.adoptTasks()
		w.reviewBackup(true /* final */)
		w.flush(nil, nil)
		w.logf("resume")
		w.restored, w.resumed, w.ended = time.Time{}, w.now, nil
		w.failover(0)
	case "copy":
		w.machine(args[1]).volumes[args[0]] = true
	case "use":
		m := w.machine(args[1])
		w.printPlan(w.core.UseVolume(w.now, api.Command{Volume: args[0], Force: len(args) > 2}, m.place()))
		w.wake = w.now
	}
}

// These verbs perform single steps of the pause:
//
//	review_backup            shows what the end of the pause would do
//	restore_ended SERVICE    a task ends while no master runs, and then the backup is restored
//	adopt_tasks              as after the return of an agent
//	adopt_listed ID HOST     the master lists only this one-off job, which must not be adopted yet
//	erase_copy VOLUME HOST   undoes "copy"
func init() {
	addVerbs(map[string]verb{
		"review_backup": func(w *world, _ []string) { w.reviewBackup(false /* final */) },
		"adopt_tasks":   func(w *world, _ []string) { w.adoptTasks() },
		"restore_ended": func(w *world, args []string) {
			p := w.ready(args[0])[0]
			w.ended = append(w.ended, w.describeFound(p))
			w.end(p, v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_AGENT_DISCONNECTED, "its lease has expired")
			w.playRestore("restore", nil)
		},
		"adopt_listed": func(w *world, args []string) {
			found := adoption.Found{Task: args[0], Agent: w.machine(args[1]).id, Host: args[1], Spec: new(parseService(args[0]))}
			w.print("not adopted yet: %d", w.core.Adopt(w.now, []adoption.Found{found}))
		},
		"erase_copy": func(w *world, args []string) { delete(w.machine(args[1]).volumes, args[0]) },
	})
}

func (w *world) reviewBackup(final bool) {
	inventory := adoption.Inventory{Asked: map[string]bool{}, Volumes: map[string][]volumes.Place{}}
	for _, m := range slices.DeleteFunc(slices.Clone(w.agents), func(m *machine) bool { return m.lost }) {
		inventory.Asked[m.id] = true
		for _, name := range sorted.Keys(m.volumes) {
			inventory.Volumes[name] = append(inventory.Volumes[name], m.place())
		}
	}
	for _, f := range w.core.Review(w.now, inventory, final) {
		w.print("review: %s: %s", f.Name, f.Message)
	}
	w.wake = w.now
}

// adoptTasks shows the core the tasks of the connected agents, by way of their real TaskInfos.
func (w *world) adoptTasks() {
	var all []adoption.Found
	for _, p := range w.tasks {
		if p.agent.lost || p.Pull {
			continue
		}
		all = append(all, w.describeFound(p))
	}
	w.core.NoteEnded(w.now, w.ended)
	if n := w.core.Adopt(w.now, all); n > 0 {
		w.fatalf("%d tasks are not adopted", n)
	}
	w.wake = w.now
	w.pass(0)
}

func (w *world) describeFound(p *process) adoption.Found {
	info := must(taskinfo.Build(taskinfo.Launch{
		Task: p.Task, Agent: p.agent.id, Project: p.Project, Service: p.Spec, Version: p.Version, Slot: p.Slot, Run: p.Run,
		OneOff: p.OneOff, Volumes: p.Volumes,
	}))
	d, ok := taskinfo.Describe(&v1.Task{
		TaskId: info.TaskId, Name: info.Name, Labels: info.Labels, Container: info.Container, KillPolicy: info.KillPolicy,
		Statuses: []*v1.TaskStatus{p.status()},
	})
	if !ok {
		w.fatalf("%s is not recognized", p.name())
	}
	return adoption.Found{
		Task: p.Task, Agent: p.agent.id, Host: p.agent.host, Project: d.Project, Version: d.Version, Slot: d.Slot, Run: d.Run, Hash: d.Hash,
		Stopping: p.killed, Spec: d.Service, Volumes: d.Volumes, Own: d.Own, Inherited: d.Inherited,
		Size: sizing.Size{CPUMilli: int64(p.needs.Get("cpus")), MemMB: int64(p.Size.MemMB), MemLimitMB: int64(p.Size.MemLimitMB)},
	}
}
