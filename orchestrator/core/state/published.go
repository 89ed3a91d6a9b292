package state

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/effect"
)

// The master knows a published port only while a task has it. Between two tasks, another team could take the port, and with it the
// service's clients. So the scheduler lists the ports that its services own in each REQUEST, and the master keeps them for the team.

// portBytes is an upper bound on the stored size of one entry of ServiceRecord.Published.
const portBytes = 28

// NotePublished updates ServiceRecord.Published and the store's list of owned ports. A service owns a port on all agents from the
// moment that one of its tasks runs with that port, because only then is it certain that no other team has it, or at once if
// the team owns the port already. The service gives the port up when it is removed, or when no version that it still runs or may
// launch publishes the port.
// A job owns no ports, so that the jobs of two teams can use one port at different times.
func (s *Service) NotePublished() {
	var owned []effect.Port
	for _, v := range s.Versions {
		if !s.Removed && v.Spec.Job == nil && v.InUse() {
			owned = append(owned, v.ownedPorts()...)
		}
	}
	slices.SortFunc(owned, effect.Port.Compare)
	if owned = slices.Compact(owned); !slices.Equal(owned, s.Published) {
		s.Edit().Published = owned
		s.Store.PortsChanged = true
	}
}

// ownedPorts returns the version's ports on all agents. If no task of the version is running, it returns only the ports that the
// team owns already. So a service takes a port over from another one that the same request removes, as in a rename.
func (v *Version) ownedPorts() (ports []effect.Port) {
	for _, p := range v.Spec.Task.Ports {
		if !p.Local && p.Host == "" {
			ports = append(ports, effect.Port{Number: p.Published, UDP: p.UDP})
		}
	}
	isNew := func(p effect.Port) bool {
		_, isOwn := slices.BinarySearchFunc(v.service.Published, p, effect.Port.Compare)
		_, isTeams := slices.BinarySearchFunc(v.service.Store.KeptPorts, p, effect.Port.Compare)
		return !isOwn && !isTeams
	}
	if slices.ContainsFunc(ports, isNew) && !v.hasRunningTask() {
		return slices.DeleteFunc(ports, isNew)
	}
	return ports
}

func (v *Version) hasRunningTask() bool {
	isRunning := func(t *Task) bool { return t.Version == v && t.State == v1.TaskState_TASK_RUNNING }
	return v.Tasks > 0 && slices.ContainsFunc(v.service.Slots, func(sl *Slot) bool { return slices.ContainsFunc(sl.Tasks, isRunning) })
}

// PublishedPorts returns the ports that the team's services own, sorted.
func (st *Store) PublishedPorts() (all []effect.Port) {
	for _, p := range st.Projects {
		for _, s := range p.Services {
			all = append(all, s.Published...)
		}
	}
	slices.SortFunc(all, effect.Port.Compare)
	return slices.Compact(all)
}
