package state

import (
	"slices"

	"mezzo/internal/sorted"
)

// This file tracks which migrations a volume's data has been through. A migration is a command that runs only once,
// such as a job that changes a database's schema. "The migration has run" is a fact about data, so restoring older
// data makes it false. The scheduler can't tell which data a command changes, because the command may reach a
// database over the network. Each command that runs only once therefore counts as a migration of all volumes of its
// project.
//
// Each finished migration of the team gets a higher number than all before it, and the store keeps the number of
// each service's latest migration. A snapshot, an old copy and a deleted volume each store a Mark: the lowest
// number that their data may lack. For example:
//
//  1. The latest migration has the number 6, so a snapshot that is taken now gets the mark 7.
//  2. The job "migrate" completes, and gets the number 7.
//  3. A user restores the snapshot. The volume records Restored{Mark: 7, Upto: 7}, so it lacks "migrate".
//  4. The job runs again, or a user skips it. It gets the number 8, which is above Upto, so nothing is lacking.
//
// Real numbers are not consecutive; see NoteMigration.

// Mark is the lowest migration number that a copy of a volume's data may lack. The copy has been through all
// migrations with lower numbers.
type Mark int64

// The special values of Mark.
const (
	UnknownMark Mark = 0 // imported data, or a copy made before release 0.3.0 or by another cluster's masters
	EmptyMark   Mark = 1 // data that has been through no migration
)

// Restored describes the data with which a restore replaced a volume's contents. That data lacks the migrations
// whose numbers lie between Mark and Upto, inclusive.
type Restored struct {
	Mark Mark  `json:"mark,omitempty"`
	Upto int64 `json:"upto,omitempty"` // the highest migration number at the time of the restore; 0 if there was none
	// Origin is set if the data was copied from another volume, and names that volume's project. Mark then says
	// nothing about the migrations of any other project.
	Origin string `json:"origin,omitempty"`
}

// ReplacedMark is the Mark of an old copy: the data that a transfer replaced and set aside.
type ReplacedMark struct {
	Transfer string `json:"transfer"` // identifies the copy, as in api.OldCopy
	Mark     Mark   `json:"mark"`
}

// NoteMigration records that the project's present data has been through the migration of the named service, by
// giving that service a new, highest number.
func (st *Store) NoteMigration(project, service string) {
	// lastMigration guarantees that the numbers rise. The clock is only a best effort to also stay above the marks
	// that outlive all records, such as the marks in the snapshots of a removed project.
	number := max(st.lastMigration+1, st.Now.UnixMicro())
	st.addMigration(project, service, number)
	st.Journal.Put("migration/"+project+"/"+service, number)
}

func (st *Store) addMigration(project, service string, number int64) {
	if st.migrations[project] == nil {
		st.migrations[project] = map[string]int64{}
	}
	st.migrations[project][service] = number
	st.lastMigration = max(st.lastMigration, number)
}

// ForgetMigrations deletes the migration records of each service of the project for which selected returns true.
func (st *Store) ForgetMigrations(project string, selected func(service string) bool) {
	for _, service := range sorted.Keys(st.migrations[project]) {
		if selected(service) {
			delete(st.migrations[project], service)
			st.Journal.Put("migration/"+project+"/"+service, nil)
		}
	}
	if len(st.migrations[project]) == 0 {
		delete(st.migrations, project)
	}
}

// dropMigrations deletes a project's migration records once the project has no service, no named volume and no
// deleted volume left.
func (st *Store) dropMigrations(project string) {
	if st.migrations[project] == nil || st.Projects[project] != nil || st.hasTrash(project) {
		return
	}
	for _, v := range st.Volumes { // The order does not matter.
		if v.Project == project && !v.IsHostPaths() {
			return
		}
	}
	st.ForgetMigrations(project, func(string) bool { return true })
}

// RestoredNow returns the Restored value for a volume whose contents are being replaced now by data with the given
// mark. origin becomes Restored.Origin. The result is zero if the team has recorded no migration.
func (st *Store) RestoredNow(mark Mark, origin string) Restored {
	if st.lastMigration == 0 {
		return Restored{}
	}
	return Restored{Mark: mark, Upto: st.lastMigration, Origin: origin}
}

// SetRestored records that the volume's contents were replaced by the data that r describes.
func (v *Volume) SetRestored(r Restored) {
	v.Edit().Restored = r
	v.store.indexRestored(v)
}

// indexRestored updates the volume's entry in Store.restored, and makes sure that future migration numbers are
// above its Restored.Upto.
func (st *Store) indexRestored(v *Volume) {
	delete(st.restored, v.Name)
	if v.Restored.Upto != 0 {
		st.restored[v.Name] = v
		st.lastMigration = max(st.lastMigration, v.Restored.Upto)
	}
}

// Lacks reports whether the restored data r lacks the latest run of the named service's migration. certain is false
// if that is only a possibility, because the mark is unknown or comes from another project. lacks is false while
// the service has a live task, since that task either runs the migration again or is a server rather than a
// migration.
func (st *Store) Lacks(r Restored, project, service string) (lacks, certain bool) {
	s := st.Service(project, service)
	if s.Exists() && (len(s.LiveTasks()) > 0 || !s.Current.Spec.Kind().MayMigrate()) {
		return false, false
	}
	if r.Origin != "" && r.Origin != project {
		return s.Exists() && st.predates(Restored{Upto: r.Upto}, project, service), false
	}
	return st.predates(r, project, service), r.Mark != UnknownMark
}

// predates reports whether the number of the service's latest migration lies in the range that r lacks.
func (st *Store) predates(r Restored, project, service string) bool {
	number := st.migrations[project][service]
	return number != 0 && int64(r.Mark) <= number && number <= r.Upto
}

// projects returns the sorted names of the projects whose migrations may change the volume: its own project unless
// that has dropped it, and each project with a service that writes to it.
func (v *Volume) projects() []string {
	found := map[string]bool{}
	if !v.Dropped {
		found[v.Project] = true
	}
	for s := range v.Services {
		found[s.Project] = found[s.Project] || s.WritesTo(v)
	}
	return slices.DeleteFunc(sorted.Keys(found), func(project string) bool { return !found[project] })
}

// Mark returns the mark to store with a copy of the volume's present data. That is normally the next migration
// number. But if the volume was restored and may still lack a migration, the copy lacks it too, so it inherits the
// mark of the restored data, or gets UnknownMark if that data came from another project.
func (v *Volume) Mark() Mark {
	st := v.store
	if v.Restored.Upto == 0 {
		return Mark(st.lastMigration + 1)
	}
	lacks := v.Project == "" || v.Dropped // Any project may mount it later.
	for _, project := range v.projects() {
		for service := range st.migrations[project] { // The order does not matter.
			if v.Restored.Origin != "" && v.Restored.Origin != project && st.predates(Restored{Upto: v.Restored.Upto}, project, service) {
				return UnknownMark
			}
			lacks = lacks || st.predates(v.Restored, project, service)
		}
	}
	if lacks {
		return v.Restored.Mark
	}
	return Mark(st.lastMigration + 1)
}

// DescribeLack returns a sentence such as "volume shop_data has data from before the migration shop/migrate". verb is "has" or "gets".
func DescribeLack(volume, verb, migration string, certain bool) string {
	if certain {
		return "volume " + volume + " " + verb + " data from before the migration " + migration
	}
	return "volume " + volume + " " + verb + " data that may be from before the migration " + migration
}

// LackAdvice tells the user the next step. Append it to a result of DescribeLack.
const LackAdvice = "; the next `mezzo up` asks whether to rerun or skip it"

// maxLacks limits how many sentences DescribeLacks returns.
const maxLacks = 5

// DescribeLacks returns a warning for each migration that the volume lacks if it contains the restored data r, up
// to maxLacks warnings. verb is as for DescribeLack.
func (v *Volume) DescribeLacks(r Restored, verb string) (all []string) {
	for _, project := range v.projects() {
		for _, service := range sorted.Keys(v.store.migrations[project]) {
			if lacks, certain := v.store.Lacks(r, project, service); lacks && len(all) < maxLacks {
				all = append(all, DescribeLack(v.CurrentName(), verb, project+"/"+service, certain)+LackAdvice)
			}
		}
	}
	return all
}

// WhyUnmigrated returns a sentence that names a restored volume which lacks this service's migration, or "" if
// there is no such volume.
func (s *Service) WhyUnmigrated() string {
	st := s.Store
	if len(st.restored) == 0 || st.migrations[s.Project][s.Name] == 0 {
		return ""
	}
	for _, name := range sorted.Keys(st.restored) {
		v := st.restored[name]
		if lacks, certain := st.Lacks(v.Restored, s.Project, s.Name); lacks && slices.Contains(v.projects(), s.Project) {
			return DescribeLack(v.CurrentName(), "has", s.Title(), certain)
		}
	}
	return ""
}
