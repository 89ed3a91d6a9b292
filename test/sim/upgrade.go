package sim

// The simulation can't run release 0.1.0. This file imitates what that release lacks for data: its agents know no IDs, and its
// masters store fewer facts.

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// oldStep returns a step as an agent of 0.1.0 reads it, or false if that refuses it.
func oldStep(s volumes.Step) (volumes.Step, bool) {
	switch {
	case s.Take != nil:
		s.Take = new(*s.Take)
		s.Take.Descents = nil
	case s.Install != nil:
		s.Install = new(*s.Install)
		s.Install.ID, s.Install.Alias = "", volumes.Alias{}
	case s.Retire != nil:
		s.Retire = new(*s.Retire)
		s.Retire.ID = ""
	}
	return s, s.Purge == nil && s.Copy == nil
}

// oldReport removes what an agent of 0.1.0 does not report.
func oldReport(r *volumes.Report) {
	for i, s := range r.Snapshots {
		r.Snapshots[i] = volumes.Snapshot{ID: s.ID, Point: s.Point, Time: s.Time}
	}
}

// identifyCopies gives an ID to each copy that an agent of 0.1.0 has made.
func (m *machine) identifyCopies() {
	for _, copies := range []map[string]directory{m.disk.volumes, m.disk.aside} {
		for _, name := range sorted.Keys(copies) {
			if dir := copies[name]; dir.data.ID == "" {
				dir.data.ID = m.newDataID()
				copies[name] = dir
				m.disk.revision++
			}
		}
	}
}

// oldFields has the fields of the services' records in 0.1.0, by the kind of the record. "task" is for the tasks within a slot.
var oldFields = map[string]string{
	"project": "name revision",
	"service": "project name current stable last_version replicas removed removed_at rollout job profile slowest_start stopped_at frozen " +
		"one_off",
	"version": "number revision created user grant rolled_back rolled_back_by template family spec good digest stands_for",
	"run":     "number version outcome message scheduled started ended begun succeeded failed attempts stands_for unseen",
	"slot": "id number agent run retired tasks last left reserved template failures not_before done restarts probation crashes ran turn " +
		"failed_in busy",
	"task": "id version agent host size state message address not_listening kept unwritten launched running ready ended orphaned lease " +
		"fenced unhealthy frozen passed proven by_tag stopping",
	"volume": "name project created exists external former copies mixed unclaimed target pinned old_copies generation " +
		"agent host port touched constraints",
}

// oldRecord returns a record, or a list of them, with only the fields of 0.1.0.
func oldRecord(w *world, kind string, record []byte) []byte {
	var list []json.RawMessage
	var fields map[string]json.RawMessage
	var result any = &list
	if json.Unmarshal(record, &list) != nil {
		w.must(json.Unmarshal(record, &fields))
		result = fields
	}
	for i := range list {
		list[i] = oldRecord(w, kind, list[i])
	}
	known := strings.Fields(oldFields[kind])
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return !slices.Contains(known, name) })
	for _, name := range []string{"tasks", "last"} {
		if kind == "slot" && fields[name] != nil {
			fields[name] = oldRecord(w, "task", fields[name])
		}
	}
	record, err := json.Marshal(result)
	w.must(err)
	return record
}

// upgradeMasters stops all masters, and leaves them the records of mainTeam as a leader of 0.1.0 would have written them. It does
// nothing while the user waits for them, or if that leader would have refused the team, or taken a new disk for the old one.
func upgradeMasters(w *world, _ arguments) {
	t, isNew := w.leader(), func(m *machine) bool { return m.disks > 0 }
	if t == nil || t.paused || t.tenant.busy || len(w.user.requests) > 0 {
		return
	}
	if t.tenant.core.HasAliases() || slices.ContainsFunc(w.machines, isNew) {
		return
	}
	w.stopMasters(time.Second)
	records := w.log.services[mainTeam]
	for key, record := range records {
		if kind, _, _ := strings.Cut(key, "/"); oldFields[kind] != "" {
			records[key] = oldRecord(w, kind, record)
		}
	}
	w.site.forgetReleases()
	w.upgraded = w.elapsed
	for _, y := range w.ledger.layouts { // 0.1.0 does not record that the volumes of a service which is down belong to machines
		for _, one := range y.seats {
			one.moved = one.moved || y.global && t.tenant.core.Spec(y.project, y.service) == nil
		}
	}
}
