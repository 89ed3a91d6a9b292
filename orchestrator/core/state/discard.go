package state

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
)

// Discard is a plan to remove a project, or one-off jobs, from the records of a team whose scheduler is suspended.
// It is computed from the raw records, without a Store, because loading or reconciling the records may be the very
// thing that exhausts the master. All volumes and snapshots are kept.
//
// To carry out the plan, save Marks, then kill Tasks, and then save Steps in order. The records stay loadable after
// each step. If the process is interrupted after Marks, either the team's scheduler or a second Discard completes
// the removal.
type Discard struct {
	Services []string          // the names of the project's services, sorted
	Marks    [][]effect.Record // mark each service as removed, so that nothing restarts its tasks
	Tasks    []string          // the IDs of the tasks that may still run
	Steps    [][]effect.Record // delete the records; each step must be saved in one transaction
}

// StoredProjects returns the sorted names of the projects that have a service among the given records.
func StoredProjects(records map[string][]byte) []string {
	names := map[string]bool{}
	for key := range records {
		if path := strings.Split(key, "/"); path[0] == "service" && len(path) > 2 && path[1] != "" {
			names[path[1]] = true
		}
	}
	return sorted.Keys(names)
}

// PlanDiscard plans the removal of a project from the given records. The plan also deletes the project's records
// that can't be decoded.
func PlanDiscard(now time.Time, records map[string][]byte, project string) (d Discard) {
	keys := map[[2]string][]string{} // of the project's records, by their kind and service
	var history, volumes []string    // the keys of the project's releases, and of all volumes
	for _, key := range sorted.Keys(records) {
		switch path := strings.Split(key, "/"); {
		case path[0] == "volume":
			volumes = append(volumes, key)
		case len(path) < 3 || path[1] != project:
		case path[0] == "service":
			d.Services = append(d.Services, path[2])
		case path[0] == "release", path[0] == "shelf":
			history = append(history, key)
		default:
			keys[[2]string{path[0], path[2]}] = append(keys[[2]string{path[0], path[2]}], key)
		}
	}
	hasVolumes := d.forgetWriters(records, volumes, project)
	d.deleteEach(history)
	for _, name := range d.Services {
		key := "service/" + project + "/" + name
		last := []effect.Record{{Key: key}} // A service can't be loaded without its versions, so they go together.
		for _, version := range keys[[2]string{"version", name}] {
			last = append(last, effect.Record{Key: version})
		}
		var r ServiceRecord
		if json.Unmarshal(records[key], &r) == nil {
			r.Removed, r.RemovedAt = true, now
			d.Marks = append(d.Marks, []effect.Record{{Key: key, Value: Encode(&r)}})
		}
		claims := storedClaims(records, &r)
		if claims != nil && hasVolumes && !r.Unclaimed { // as after `mezzo down`, so that the next `mezzo up` asks about the data
			last = append(last, effect.Record{Key: "claims/" + claims.Title(), Value: Encode(claims)})
		}
		for _, slot := range keys[[2]string{"slot", name}] {
			d.deleteSlot(slot, records[slot], hasVolumes || claims == nil || len(claims.Mounts) > 0)
		}
		d.deleteEach(keys[[2]string{"run", name}])
		d.Steps = append(d.Steps, last)
	}
	if len(d.Steps) > 0 {
		d.Steps[len(d.Steps)-1] = append(d.Steps[len(d.Steps)-1], effect.Record{Key: "project/" + project})
		d.Steps[len(d.Steps)-1] = append(d.Steps[len(d.Steps)-1], dropOriginsAndMigrations(records, project)...)
	}
	return d
}

// StoredJob is a single one-off job, or what still waits or runs of an array or a gang.
type StoredJob struct {
	Parts []*ServiceRecord // the job, or its elements; OneOff is set in each
	keys  []string         // of their services, versions and slots
}

// StoredJobs returns the one-off jobs in some records that wait or run, by their IDs. It omits those that it can't decode.
func StoredJobs(records map[string][]byte) map[string]*StoredJob {
	jobs, wholeOf := map[string]*StoredJob{}, map[string]*StoredJob{}
	keys := sorted.Keys(records)
	for _, key := range keys {
		name, isJob := strings.CutPrefix(key, "service//")
		r := &ServiceRecord{}
		if !isJob || json.Unmarshal(records[key], r) != nil || r.OneOff == nil {
			continue
		}
		id := cmp.Or(r.OneOff.Entry.Array, name)
		if jobs[id] == nil {
			jobs[id] = &StoredJob{}
		}
		jobs[id].Parts, wholeOf[name] = append(jobs[id].Parts, r), jobs[id]
	}
	for _, key := range keys {
		if path := strings.Split(key, "/"); len(path) > 2 && path[1] == "" && wholeOf[path[2]] != nil {
			wholeOf[path[2]].keys = append(wholeOf[path[2]].keys, key)
		}
	}
	return jobs
}

// DeleteJob adds one step that deletes a job's records and saves some others. A gang can't be loaded without one of its ranks.
func (d *Discard) DeleteJob(records map[string][]byte, job *StoredJob, others ...effect.Record) {
	claims := storedClaims(records, job.Parts[0]) // All elements have the same task.
	var own Discard
	for _, key := range job.keys {
		if strings.HasPrefix(key, "slot/") {
			own.deleteSlot(key, records[key], claims == nil || len(claims.Mounts) > 0)
		} else {
			own.deleteEach([]string{key})
		}
	}
	d.Tasks = append(d.Tasks, own.Tasks...)
	d.Steps = append(d.Steps, append(slices.Concat(own.Steps...), others...))
}

func (d *Discard) deleteEach(keys []string) {
	for _, key := range keys {
		d.Steps = append(d.Steps, []effect.Record{{Key: key}})
	}
}

// deleteSlot adds a step that deletes a slot's record, and adds the slot's tasks to d.Tasks. If mayWrite is set,
// the same step saves the tasks as abandoned, which keeps new writers off their agents until they are known to have
// ended.
func (d *Discard) deleteSlot(key string, data []byte, mayWrite bool) {
	var r SlotRecord
	_ = json.Unmarshal(data, &r) // The scheduler kills the tasks of a damaged slot as strays.
	step := []effect.Record{{Key: key}}
	for _, t := range r.Tasks {
		d.Tasks = append(d.Tasks, t.ID)
		if mayWrite {
			step = append(step, effect.Record{Key: "abandoned/" + t.ID, Value: Encode(t.Agent)})
		}
	}
	d.Steps = append(d.Steps, step)
}

// forgetWriters adds steps that remove the project's services from the Writers of every volume, as
// Service.MarkRemoved does. keys are the keys of all volume records. It reports whether the project owns a volume.
func (d *Discard) forgetWriters(records map[string][]byte, keys []string, project string) (hasVolumes bool) {
	isOurs := func(title string) bool { return strings.HasPrefix(title, project+"/") }
	for _, key := range keys {
		var r VolumeRecord
		if json.Unmarshal(records[key], &r) != nil {
			continue
		}
		hasVolumes = hasVolumes || r.Project == project
		if slices.ContainsFunc(r.Writers, isOurs) {
			r.Writers = slices.DeleteFunc(r.Writers, isOurs)
			d.Steps = append(d.Steps, []effect.Record{{Key: key, Value: Encode(&r)}})
		}
	}
	return hasVolumes
}

// dropOriginsAndMigrations returns the deletions that Store.DropOrigins and Store.dropMigrations would make once the project has no
// services. Both kinds of records stay as long as the project has data that they describe.
func dropOriginsAndMigrations(records map[string][]byte, project string) (deletions []effect.Record) {
	keepOrigins, keepMigrations := false, false
	for _, key := range sorted.Keys(records) {
		var v VolumeRecord
		var deleted DeletedRecord
		switch kind, name, _ := strings.Cut(key, "/"); {
		case kind == "volume" && json.Unmarshal(records[key], &v) == nil && v.Project == project:
			keepOrigins = keepOrigins || v.Kind != HostPaths && !v.External
			keepMigrations = keepMigrations || v.Kind != HostPaths
		case kind == "deleted" && json.Unmarshal(records[key], &deleted) == nil && deleted.Volume.Project == project:
			keepOrigins, keepMigrations = true, true
		case kind == "migration" && strings.HasPrefix(name, project+"/"):
			deletions = append(deletions, effect.Record{Key: key})
		}
	}
	if keepMigrations {
		deletions = nil
	}
	if key := "origin/" + project; !keepOrigins && records[key] != nil {
		deletions = append(deletions, effect.Record{Key: key})
	}
	return deletions
}

// storedClaims returns the claims of a service's current version, or nil if that can't be decoded.
func storedClaims(records map[string][]byte, r *ServiceRecord) *Claims {
	var v VersionRecord
	var s spec.Service
	key := (&Service{ServiceRecord: *r}).key("version", r.CurrentNumber)
	if cmp.Or(json.Unmarshal(records[key], &v), json.Unmarshal(v.SpecJSON, &s)) != nil {
		return nil
	}
	return ClaimsOf(r.Project, &s, r.Replicas)
}
