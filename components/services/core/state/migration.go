package state

import (
	"slices"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/restart"
	"mezzo/internal/sorted"
)

// "The migration has run" is a fact about data, so a restore can make it false. The core can't tell which data a command changes,
// because it may reach a database over the network. So each command that runs only once counts as a migration of all volumes
// of its project.
//
// The team's ended migrations get rising numbers, and each service stores that of its last one. A snapshot, an old copy and a
// deleted volume store a Mark, which says how far these numbers had come when the copy was made:
//
//	snapshot, with mark 7 ── migrate completes, and gets number 7 ── restore: the volume lacks the numbers from 7 to 7
//
// The volume lacks that migration until the service gets a new number, because it has run again or a user has skipped it.

// Mark is the lowest number of a migration that some data may lack.
type Mark int64

// The special values of Mark.
const (
	UnknownMark Mark = 0 // of an import, and of a copy that release 0.2.0 or other masters have made
	EmptyMark   Mark = 1 // of data that lacks all migrations
)

// Restored describes data that has replaced that of a volume. It lacks the migrations with the numbers from Mark to Upto.
type Restored struct {
	Mark Mark  `json:"mark,omitempty"`
	Upto int64 `json:"upto,omitempty"` // the highest number at the time of the restore; 0 if there was no migration
	// Origin is the project of the volume that the data was copied from, if that was another volume. Mark says nothing about the
	// migrations of other projects then.
	Origin string `json:"origin,omitempty"`
}

// ReplacedMark is the Mark of the data that a transfer has set aside.
type ReplacedMark struct {
	Transfer string `json:"transfer"` // as in api.OldCopy
	Mark     Mark   `json:"mark"`
}

// MayBeMigration reports whether a service runs its command no second time once that has succeeded.
func MayBeMigration(s *spec.Service) bool {
	if s.Job != nil {
		return s.Job.Schedule == ""
	}
	return s.OneShot() || restart.PolicyOf(s) == restart.OnFailure
}

// NoteMigration records that the present data of a project counts as migrated by one of its services.
func (st *Store) NoteMigration(project, service string) {
	// The clock only makes it likely that the number is above the marks which outlive all records, as in the snapshots of a removed project.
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

// noteEarlierMigrations records the migrations that have completed under release 0.2.0.
func (st *Store) noteEarlierMigrations() {
	st.EachService(func(s *Service) {
		succeeded := func(r *Run) bool { return r.Outcome == api.Succeeded }
		completed := s.LastCompleted != "" && s.Current.HasCompleted() || slices.ContainsFunc(s.Runs, succeeded)
		if completed && !s.Removed && MayBeMigration(s.Current.Spec) && st.migrations[s.Project][s.Name] == 0 {
			st.NoteMigration(s.Project, s.Name)
		}
	})
}

// ForgetMigrations deletes the records of those migrations of a project that selected returns true for.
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

// dropMigrations forgets the migrations of a project that has no service, no volume and no deleted volume left.
func (st *Store) dropMigrations(project string) {
	if st.migrations[project] == nil || st.Projects[project] != nil {
		return
	}
	for _, v := range st.Volumes { // The order does not matter, here and below.
		if v.Project == project && !v.IsHostPaths() {
			return
		}
	}
	for _, d := range st.Trash {
		if d.Volume.Project == project {
			return
		}
	}
	st.ForgetMigrations(project, func(string) bool { return true })
}

// RestoredNow describes data with a mark that replaces that of a volume now. origin is as in Restored.
func (st *Store) RestoredNow(mark Mark, origin string) Restored {
	if st.lastMigration == 0 {
		return Restored{}
	}
	return Restored{Mark: mark, Upto: st.lastMigration, Origin: origin}
}

// SetRestored records that the volume has got other data.
func (v *Volume) SetRestored(r Restored) {
	v.Edit().Restored = r
	v.store.indexRestored(v)
}

func (st *Store) indexRestored(v *Volume) {
	delete(st.restored, v.Name)
	if v.Restored.Upto != 0 {
		st.restored[v.Name] = v
		st.lastMigration = max(st.lastMigration, v.Restored.Upto)
	}
}

// Lacks reports whether restored data lacks the last run of a service's migration, and whether that is certain. It is false while
// the service has a task, which either runs the migration again or is a server.
func (st *Store) Lacks(r Restored, project, service string) (lacks, certain bool) {
	s := st.Service(project, service)
	if s.Exists() && (len(s.LiveTasks()) > 0 || !MayBeMigration(s.Current.Spec)) {
		return false, false
	}
	if r.Origin != "" && r.Origin != project {
		return s.Exists() && st.predates(Restored{Upto: r.Upto}, project, service), false
	}
	return st.predates(r, project, service), r.Mark != UnknownMark
}

func (st *Store) predates(r Restored, project, service string) bool {
	number := st.migrations[project][service]
	return number != 0 && int64(r.Mark) <= number && number <= r.Upto
}

// projects returns the sorted names of the projects whose migrations may change the volume.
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

// Mark returns the mark for a copy of the volume's present data.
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

// LackAdvice is the next step after a sentence of DescribeLack.
const LackAdvice = "; the next `mezzo up` asks whether to rerun or skip it"

// maxLacks limits the result of DescribeLacks.
const maxLacks = 5

// DescribeLacks returns a sentence for each of the first migrations that the volume lacks with some restored data.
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

// WhyUnmigrated names a volume of the service's project that lacks the service's migration. It returns "" if there is none.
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
