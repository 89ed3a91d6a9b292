package sim

import (
	"cmp"
	"maps"
	"slices"

	"mezzo/agent/core"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/checkpoint"
)

// disk is what an agent keeps in its work_dir. Only the routes are written without a sync.
type disk struct {
	agentID  *v1.AgentID // nil until the agent has registered
	agents   []string    // all IDs that it has had
	boot     int         // machine.boots when the agent registered
	records  map[core.Key][]byte
	progress []byte          // the record of package progress
	history  map[string]bool // the IDs of the tasks that have ended
	store

	routes, olderRoutes []byte // the last two saved views of the cluster network
}

func newDisk() disk {
	return disk{records: map[core.Key][]byte{}, history: map[string]bool{}, store: newStore()}
}

// change sets a record, or removes it if value is nil.
type change struct {
	key   core.Key
	value []byte
}

func (d *disk) apply(changes []change) {
	for _, c := range changes {
		if d.records[c.key] = c.value; c.value == nil {
			delete(d.records, c.key)
		}
	}
}

// load decodes the records.
func (d *disk) load(w *world) (r core.Recovered, converted []*v1.Resource) {
	r.Updates = map[string]*v1.TaskStatus{}
	byID := func(a, b core.Key) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Kind, b.Kind)) }
	for _, key := range slices.SortedFunc(maps.Keys(d.records), byID) {
		switch data := d.records[key]; key.Kind {
		case core.FrameworkRecord:
			r.Frameworks = append(r.Frameworks, decode[checkpoint.Framework](w, data))
		case core.TaskRecord:
			life := decode[checkpoint.Life](w, d.records[core.Key{Kind: core.LifeRecord, ID: key.ID}])
			r.Tasks = append(r.Tasks, core.RecoveredTask{Task: decode[checkpoint.Task](w, data), Life: life})
		case core.UpdateRecord:
			r.Updates[key.ID] = decode[v1.TaskStatus](w, data)
		case core.OperationRecord:
			r.Operations = append(r.Operations, decode[checkpoint.Operation](w, data))
		case core.ConvertedRecord:
			converted = decode[checkpoint.Converted](w, data).GetResources()
		case core.LifeRecord:
		default:
			w.fail(Broken, "the simulation lacks the agent's records of kind %d", key.Kind)
		}
	}
	return r, converted
}
