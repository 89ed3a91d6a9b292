package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	api "mezzo/api/mezzo/services"
)

// Load rebuilds the model from the saved records, which are given by key. The store must be empty. Load ignores the
// records that belong to other packages.
//
// Errors: errs.Corrupt.
func (st *Store) Load(records map[string][]byte) error {
	st.Cluster.awaiting = records[awaitingKey] != nil
	st.Cluster.wasAwaiting = st.Cluster.awaiting
	// The order matters: each kind of record refers only to the kinds before it.
	err := EachRecord(records, st.loadRecord,
		"abandoned", "removed", "tag", "origin", "project", "volume", "alias", "name", "deleted", "claims", "migration",
		"service", "version", "run", "slot")
	if err != nil {
		return err
	}
	st.repairUnusedNames()
	st.EachServiceAndOneOff(func(s *Service) {
		slices.SortFunc(s.Versions, func(a, b *Version) int { return cmp.Compare(a.Number, b.Number) })
		slices.SortFunc(s.Runs, func(a, b *Run) int { return cmp.Compare(a.Number, b.Number) })
		slices.SortFunc(s.Slots, func(a, b *Slot) int { return cmp.Compare(a.ID, b.ID) })
		s.Current = s.Version(s.CurrentNumber)
		if s.Current == nil {
			err = fmt.Errorf("service %s of project %s lacks its version %d: %w", s.Name, s.Project, s.CurrentNumber, errs.Corrupt)
			return
		}
		s.convertDeadline()
		s.Controller = st.newController(s)
		s.ClaimVolumes()
		s.quarantine()
		s.measure()
	})
	if err == nil {
		st.convertVolumes()
		st.noteEarlierMigrations()
		st.convertTrials(records)
	}
	return err
}

// EachRecord calls load for each record whose key has the form KIND/NAME, with KIND among kinds. It goes through
// the kinds in the given order, and through the names of one kind in sorted order. It stops at the first error.
//
// Errors: errs.Corrupt, which wraps the error from load.
func EachRecord(records map[string][]byte, load func(kind, name string, data []byte) error, kinds ...string) error {
	keys := map[string][]string{}
	for key := range records {
		if kind, _, _ := strings.Cut(key, "/"); slices.Contains(kinds, kind) {
			keys[kind] = append(keys[kind], key)
		}
	}
	for _, kind := range kinds {
		slices.Sort(keys[kind])
		for _, key := range keys[kind] {
			if err := load(kind, strings.TrimPrefix(key, kind+"/"), records[key]); err != nil {
				return fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
			}
		}
	}
	return nil
}

// loadRecord decodes one record and adds it to the model. name is the record's key without the kind.
func (st *Store) loadRecord(kind, name string, data []byte) error {
	switch kind {
	case "abandoned":
		var agent string
		err := json.Unmarshal(data, &agent)
		st.Cluster.Abandoned[name] = agent
		return err
	case "removed":
		var at time.Time
		err := json.Unmarshal(data, &at)
		if key := kind + "/" + name; st.Paused() && !at.Before(st.Config.Restored) {
			st.removed[key] = true
		} else {
			st.Journal.Put(key, nil)
		}
		return err
	case "tag":
		t := &tag{}
		err := json.Unmarshal(data, t)
		st.tags[tagKey{t.Project, t.Name}] = t
		return err
	case "origin":
		var origins []api.Origin
		err := json.Unmarshal(data, &origins)
		st.origins[name] = origins
		return err
	case "project":
		return json.Unmarshal(data, st.ensureProject(name))
	case "volume":
		var r VolumeRecord
		switch err := json.Unmarshal(data, &r); {
		case err != nil:
			return err
		case r.Format > volumeFormat:
			return fmt.Errorf("this release can't read its format %d; start the release that wrote it", r.Format)
		case r.Name == "": // every release stores the name
			return errors.New("it names no volume")
		}
		convertVolumeKind(&r)
		st.addVolume(r)
		return nil
	case "alias":
		var own string
		err := json.Unmarshal(data, &own)
		if st.Volumes[name] == nil && st.Volumes[own] == nil { // An alias must not hide a volume.
			st.unusedAliases[name] = own
		} else {
			st.Journal.Put("alias/"+name, nil)
		}
		return err
	case "name":
		var current string
		err := json.Unmarshal(data, &current)
		st.unusedNames[name] = current
		return err
	case "deleted":
		d := &Deleted{store: st}
		err := json.Unmarshal(data, &d.DeletedRecord)
		d.enter()
		return err
	case "claims":
		c := &Claims{}
		err := json.Unmarshal(data, c)
		st.addDownClaims(c)
		return err
	}
	path := strings.Split(name, "/")
	if len(path) < 2 {
		return errs.Invalid
	}
	if kind == "migration" {
		var number int64
		err := json.Unmarshal(data, &number)
		st.addMigration(path[0], path[1], number)
		return err
	}
	if kind == "service" {
		r := &st.NewService(path[0], path[1]).ServiceRecord
		err := json.Unmarshal(data, r)
		convertService(r)
		return err
	}
	if s := st.Service(path[0], path[1]); s != nil {
		return s.loadPart(kind, data)
	}
	return fmt.Errorf("its service: %w", errs.NotFound)
}

// loadPart decodes a version, a run or a slot, and adds it to the service. A slot's versions must be loaded before
// the slot.
func (s *Service) loadPart(kind string, data []byte) error {
	switch kind {
	case "version":
		v := &Version{}
		s.Versions = append(s.Versions, v)
		return cmp.Or(json.Unmarshal(data, &v.VersionRecord), v.prepare(s))
	case "run":
		r := &Run{service: s}
		s.Runs = append(s.Runs, r)
		return json.Unmarshal(data, &r.RunRecord)
	}
	sl := &Slot{Service: s, stored: true}
	if err := json.Unmarshal(data, &sl.SlotRecord); err != nil {
		return err
	}
	sl.key = s.key("slot", sl.ID)
	s.Slots = append(s.Slots, sl)
	s.lastSlot = max(s.lastSlot, sl.ID)
	for _, t := range sl.Tasks {
		v := s.Version(t.VersionNumber)
		if v == nil {
			return fmt.Errorf("version %d: %w", t.VersionNumber, errs.NotFound)
		}
		n := s.Store.Cluster.EnsureNode(t.Agent, t.Host)
		// The master reports neither the disk nor the port of an agent that is away, so fall back on the task's
		// record.
		n.Disk, n.Port = cmp.Or(n.Disk, t.Disk), cmp.Or(n.Port, t.Port)
		convertTask(t, v)
		convertTaskVolumes(sl, t, v)
		t.attach(sl, v, n)
	}
	return nil
}

// quarantine freezes a loaded service if it would launch tasks of a version that exceeds one of the bounds on
// specs. Such a version was stored by a release of mezzo with wider bounds. The service keeps its tasks and volumes
// until a user submits it again or removes it.
//
// One-off jobs are skipped: they have no patterns, and the master itself refuses a task that exceeds a bound.
func (s *Service) quarantine() {
	if s.OneOff != nil {
		return
	}
	for _, v := range s.Versions {
		v.Excess = cmp.Or(bounds.CheckValue(v.Spec), v.Patterns.Err)
	}
	if stable := s.Stable(); stable != nil && stable.Excess != nil {
		s.StableNumber = 0 // A failed update must not return to it.
	}
	excess := s.Current.Excess
	for _, r := range s.Runs {
		if v := s.Version(r.Version); r.Active() && v != nil {
			excess = cmp.Or(excess, v.Excess)
		}
	}
	if excess != nil && !s.Removed {
		s.Quarantine = errs.Text(excess) +
			". Its tasks keep running, but none is replaced. Correct that and run `mezzo up`, or remove it with `mezzo down " + s.Title() + "`"
		s.FreezeReason = api.SetAside + s.Quarantine
		s.StableNumber = 0
	}
}
