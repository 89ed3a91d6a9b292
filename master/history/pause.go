package history

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/backup"
	pb "mezzo/api/wire/registry"
	"mezzo/internal/sorted"
	"mezzo/master/registry"
)

// LastRestore returns the change that stores when the cluster was last restored, or when the pause after that ended.
func LastRestore(t time.Time) registry.Change {
	return registry.Change{Name: LastRestoreName, Value: t.UTC().AppendFormat(nil, time.RFC3339Nano)}
}

// LastRestoreName is the name of the variable that LastRestore sets. It is outside the registry, like Name.
const LastRestoreName = "registry.backup/restored"

// Pause returns the changes that pause a cluster whose state is older than its agents. stored and c are that state, and seen is the
// epoch of the mark that it lacks, or 0. Pause changes stored, and adds notes to the record.
//
// The changes remove the orders that may have been withdrawn since, and that would stop tasks:
//
//   - A drain would kill the tasks of an agent that has been reactivated. The agent only stays deactivated.
//   - A maintenance would shut down a machine that is up again, or move its replicas.
//   - An attestation would refuse an agent for its newer reservations. Without one, the agent's first report is believed.
//
// The last change overrules the marks. So if only the first few are saved, the next mark causes all of them again.
func Pause(stored *registry.State, c Chain, seen uint64, record *backup.Restore) (changes []registry.Change) {
	note := func(format string, args ...any) { record.Notes = append(record.Notes, fmt.Sprintf(format, args...)) }
	for _, id := range sorted.Keys(stored.Agents) {
		a := stored.Agents[id]
		host := cmp.Or(a.GetInfo().GetHostname(), string(id))
		switch {
		case a.GetState() == pb.Agent_GONE:
		case a.GetDrain() != nil:
			a.Deactivated = true
			note("agent %s was being drained, and is only deactivated now: run `mezzo drain` again, or reactivate it", host)
		case a.GetDeactivated():
			note("agent %s is deactivated, as in the restored state", host)
		}
		a.Drain, a.DrainSince = nil, 0
		a.Dossier = nil
		changes = append(changes, registry.Agent(ids.AgentID(a.GetId()), a))
	}
	for _, window := range stored.Maintenance.GetSchedule().GetWindows() {
		for _, machine := range window.GetMachineIds() {
			note("the maintenance of %s is cancelled: schedule it again if it is still due",
				cmp.Or(machine.GetHostname(), machine.GetIp()))
		}
	}
	changes = append(changes, registry.Maintenance(&pb.Maintenance{}))
	return append(changes, LastRestore(record.Restored), pauseVariable(record),
		registry.Change{Name: Name, Value: c.overrule(record.Restored, seen).Encode()})
}

func pauseVariable(record *backup.Restore) registry.Change {
	text, err := json.Marshal(record)
	if err != nil { // The year is beyond 9999. Only the existence of the variable decides.
		text = []byte("{}")
	}
	return registry.Change{Name: registry.RestoreName, Value: text}
}
