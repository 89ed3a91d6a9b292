package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/effect"
)

// The master knows a published port only while a task has it. Between two tasks, another team could take the port, and with it the
// service's clients. So the scheduler lists the ports that its services own in each REQUEST, and the master keeps them for the team.
// A new leader reads the same ports from the records, with StoredPorts, before it accepts any launch.

// portBytes is an upper bound on the stored size of one entry of ServiceRecord.Published.
const portBytes = 28

// NotePublished updates ServiceRecord.Published and the store's list of owned ports. A service owns a port on all agents from the
// moment that one of its tasks runs with that port, because only then is it certain that no other team has it, or at once if
// the team owns the port already. The service gives the port up when it is removed, or when no version that it still runs or may
// launch publishes the port.
// Each rollout calls NotePublished when it begins, so that a port passes from a removed service in the transaction of the request.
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
		isOwned := v.service.owns(p)
		if !isOwned {
			v.service.Store.EachService(func(other *Service) { isOwned = isOwned || other.owns(p) })
		}
		return !isOwned
	}
	if slices.ContainsFunc(ports, isNew) && !v.hasRunningTask() {
		return slices.DeleteFunc(ports, isNew)
	}
	return ports
}

func (s *Service) owns(p effect.Port) bool {
	_, found := slices.BinarySearchFunc(s.Published, p, effect.Port.Compare)
	return found
}

func (v *Version) hasRunningTask() bool {
	isRunning := func(t *Task) bool { return t.Version == v && t.State == v1.TaskState_TASK_RUNNING }
	return v.Tasks > 0 && slices.ContainsFunc(v.service.Slots, func(sl *Slot) bool { return slices.ContainsFunc(sl.Tasks, isRunning) })
}

// RollbackCondition returns a clause such as " if nobody has taken port 8000", for a message that suggests a rollback to the spec
// earlier. It returns "" if the service still holds all ports and host names of that spec. s may be nil.
func (s *Service) RollbackCondition(earlier *spec.Service) string {
	for _, p := range earlier.Task.Ports {
		same := func(own spec.Port) bool {
			return own.Published == p.Published && own.UDP == p.UDP && own.Host == p.Host
		}
		holds := func(v *Version) bool { return slices.ContainsFunc(v.Spec.Task.Ports, same) }
		switch {
		case s.Exists() && slices.ContainsFunc(s.Launchable(), holds):
		case p.Host != "":
			return " if nobody has taken the name " + p.Host
		default:
			return fmt.Sprint(" if nobody has taken port ", p.Published)
		}
	}
	return ""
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

// ServicePrefix begins the keys of all records that StoredPorts reads.
const ServicePrefix = "service/"

// StoredPorts is like PublishedPorts for records that are not loaded. It skips the records that it can't decode.
func StoredPorts(records map[string][]byte) (all []effect.Port) {
	for key, data := range records { // The result is sorted below.
		var r struct {
			Published []effect.Port `json:"published"`
		}
		name, isService := strings.CutPrefix(key, ServicePrefix)
		isOneOff := strings.HasPrefix(name, "/")
		if isService && !isOneOff && json.Unmarshal(data, &r) == nil {
			all = append(all, r.Published...)
		}
	}
	slices.SortFunc(all, effect.Port.Compare)
	return slices.Compact(all)
}
