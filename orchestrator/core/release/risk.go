package release

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// riskOf returns what the tasks of a service's new version do that a return would not undo, as change.Risk and change.OnData. before
// is nil if it had no version. It may then be another service under a new name: writers has the earlier images of the changed
// services with volumes.
func riskOf(s *state.Service, before *Kept, writers map[string]bool) (first, onData risk) {
	next := s.Current
	if before != nil && before.Version == next { // It is only started, or tried again.
		return "", ""
	}
	onData = riskToData(s, before, writers)
	if next.Spec.Kind().MayMigrate() {
		return migration, onData
	}
	return onData, onData
}

// riskToData returns change.OnData. Its arguments are those of riskOf.
func riskToData(s *state.Service, before *Kept, writers map[string]bool) risk {
	next := s.Current
	if before != nil && switchesToPath(before.Spec, next.Spec) {
		return newPath
	}
	if image := imageOf(next.Spec); before != nil && imageOf(before.Spec) == image || before == nil && writers[image] {
		return ""
	}
	// Nobody knows what a path or a share holds. Only an earlier version of the service could have left data there.
	hasData := func(v *state.Volume) bool { return s.WritesTo(v) && (v.HasData() || v.Exists) }
	if slices.ContainsFunc(s.Volumes, hasData) || before != nil && slices.ContainsFunc(next.Spec.Task.Mounts, writesOutside) {
		return newImage
	}
	return ""
}

// startsEmpty reports whether a service gets no data that another one may have written.
func startsEmpty(s *state.Service) bool {
	hasData := func(row state.Claim) bool { return s.Store.Lookup(row.Name).HasData() }
	return !slices.ContainsFunc(s.Store.Expand(s.Claims()), hasData) && !slices.ContainsFunc(s.Current.Spec.Task.Mounts, writesOutside)
}

func writesOutside(m spec.Mount) bool { return state.WritesToPath(m) || state.WritesToShare(m) }

// switchesToPath reports whether a service writes to a host path or a share where its earlier version had other data.
func switchesToPath(before, next *spec.Service) bool {
	return slices.ContainsFunc(next.Task.Mounts, func(m spec.Mount) bool {
		return writesOutside(m) && slices.ContainsFunc(before.Task.Mounts, func(old spec.Mount) bool {
			hasData := writesOutside(old) || !old.ReadOnly && (old.Kind == spec.VolumeMount || old.Kind == spec.AnonymousMount)
			return hasData && old.Target == m.Target && (old.Source != m.Source || old.Subpath != m.Subpath)
		})
	})
}

// imageOf identifies the image of a service: by its digest, or by its name while no digest is known.
func imageOf(s *spec.Service) string {
	return cmp.Or(s.Task.Image.Digest, s.Task.Image.Resolved, s.Task.Image.Name)
}

// riskTakenBy returns the change whose risk a task of a version takes, and its release. Both are nil if there is none.
func (h *history) riskTakenBy(s *state.Service, v *state.Version) (*change, *record) {
	for _, r := range h.line() {
		if c := r.change(s.Name); c != nil && c.Risk != "" && h.versionIn(r, s.Name).matches(v) {
			return c, r
		}
	}
	return nil, nil
}

// TaskLaunched implements state.Releases, as do the next methods.
func (k *Keeper) TaskLaunched(t *state.Task) {
	h := k.projects[t.Service().Project]
	if h == nil {
		return
	}
	switch c, r := h.riskTakenBy(t.Service(), t.Version); {
	case c == nil:
	case !c.Started:
		c.Started, c.Task = true, t.ID
		h.save(r)
	case c.Task != "" || c.Completed:
		c.Task, c.Completed = "", false
		h.save(r)
	}
}

// TaskEnded takes the risk back if the only task that had it has certainly not started, as when its image is missing.
func (k *Keeper) TaskEnded(t *state.Task, cause onexit.Cause) {
	h := k.projects[t.Service().Project]
	if h == nil || !cause.NoContainer() {
		return
	}
	if c, r := h.riskTakenBy(t.Service(), t.Version); c != nil && c.Task == t.ID && t.Running.IsZero() {
		c.Started, c.Task = false, ""
		h.save(r)
	}
}

// WhyNoReturn looks for changes that a rollback would not undo, and then for mounts that it would give other data. The mounts
// don't matter while no replica has started with a later version, because all replicas then still have their earlier data.
func (k *Keeper) WhyNoReturn(s *state.Service, to *state.Version) string {
	if why := k.whyUnsafe(s, to); why != "" {
		return why
	}
	hasCurrent := func(sl *state.Slot) bool { return sl.Launched == s.CurrentNumber }
	if !s.HasReplicaAhead() && !slices.ContainsFunc(s.Slots, hasCurrent) {
		return ""
	}
	if questions := k.otherData(s, to); len(questions) > 0 {
		return (&ConsentError{Questions: questions}).Error()
	}
	return ""
}

// RollbackFlags implements state.Releases.
func (k *Keeper) RollbackFlags(s *state.Service, to *state.Version) []string {
	if !k.Covers(s) {
		return flagsFor(k.otherData(s, to))
	}
	h := k.projects[s.Project]
	if !h.flagsAt.Equal(k.store.Now) { // All services of a large project may fail at once.
		h.flags, h.flagsAt = flagsFor(k.Planner.RollbackQuestions(h.name)), k.store.Now
	}
	return h.flags
}

// whyUnsafe returns what a rollback would not undo, or "". It looks at the releases since the one in which the service had that version.
func (k *Keeper) whyUnsafe(s *state.Service, to *state.Version) string {
	h := k.projects[s.Project]
	if h == nil {
		return ""
	}
	if Keep(to).matches(s.Current) { // It is a restart, which no release has as a change.
		if s.Current.Spec.IsPlain() && slices.Contains(s.VersionsRun(), s.CurrentNumber) {
			return migration.explain(s.Name, Keep(to))
		}
		return ""
	}
	if why := h.whyPulled(s, Keep(to)); why != "" {
		return why
	}
	// An update that has replaced no replica yet is only abandoned. The earlier version has never stopped running.
	live := s.LiveTasks()
	unmoved := slices.ContainsFunc(live, func(t *state.Task) bool { return t.Version.Template == to.Template }) &&
		!slices.ContainsFunc(live, func(t *state.Task) bool {
			isBetween := t.VersionNumber > to.Number && t.Version.Template != to.Template // of an update that this one has replaced
			return t.IsProven() && (t.Version.IsCurrent() || isBetween)
		})
	for _, r := range h.line() {
		if h.versionIn(r, s.Name).matches(to) {
			break
		}
		c := r.change(s.Name)
		if c != nil && h.whyBlocks(r, c) != "" {
			return h.whyBlocks(r, c)
		}
		if why := h.whyIrreversible(r); why != "" && !unmoved {
			return why
		}
		// A user may have given the service a version that the base lacks. It then ran after all that the base has done.
		base := h.find(r.Base)
		if c != nil && h.version(s.Name, c.Before).matches(to) && (base == nil || base.Outcome == api.Succeeded) {
			break
		}
	}
	return ""
}

// whyPulled returns what a return to a version would not undo if a restart has pulled another image. No release has that change.
func (h *history) whyPulled(s *state.Service, to *Kept) string {
	named := h.versionIn(h.current(), s.Name)
	if !named.wasPulledAgain(s) || named.matches(s.Current) || !slices.Contains(s.VersionsRun(), s.CurrentNumber) {
		return ""
	}
	if found, _ := riskOf(s, to, nil); found != "" {
		return found.explain(s.Name, Keep(s.Current))
	}
	return ""
}

// whyIrreversible returns what a return to the release's base would not undo, or "".
func (h *history) whyIrreversible(r *record) string {
	for i := range r.Changes {
		if why := h.whyBlocks(r, &r.Changes[i]); why != "" {
			return why
		}
	}
	if r.Unsure {
		return "the masters no longer know whether a migration has started"
	}
	return ""
}

// whyBlocks returns why one change of a release forbids an automatic rollback, or "".
func (h *history) whyBlocks(r *record, c *change) string {
	switch before := h.version(c.Service, c.Before); {
	case !c.Started:
		return ""
	case c.Risk != migration || !c.Completed:
		return c.Risk.explain(c.Service, h.versionIn(r, c.Service))
	case !r.AcceptsMigrations:
		return migration.describe(c.Service) + " (" + consentLine + " allows a rollback after it has completed)"
	case c.OnData != "":
		return c.OnData.describe(c.Service)
	case before.isUnfinishedCommand():
		return "the earlier version of " + c.Service + " would run again, and " + MayBeMigration
	}
	return ""
}

// isUnfinishedCommand reports whether a rollback would start a spec.Command, because it has not completed. k may be nil.
func (k *Kept) isUnfinishedCommand() bool {
	return k != nil && k.Version != nil && k.Spec.Kind() == spec.Command && !k.Version.HasCompleted()
}

// consentLine is the line of a Compose file that sets spec.Project.AcceptsMigrations.
const consentLine = "`x-mezzo: {rollback_after_migration: true}`"

// withdrawConsent adds steps to the submission of a file that does not accept migrations. They clear the consent of all kept
// releases, because a rollback can make any of them the current one again, and it may then still fail.
func (h *history) withdrawConsent(p *proposal.Proposal) {
	for _, r := range h.releases {
		if r.AcceptsMigrations {
			p.Do(func() {
				r.AcceptsMigrations = false
				h.save(r)
			})
		}
	}
}

// mayStopBlocking reports whether a change of some releases forbids an automatic rollback, but may soon allow it: a migration that
// users have accepted is still running.
func (h *history) mayStopBlocking(releases []*record, failed *state.Service) bool {
	for _, r := range releases {
		for _, c := range r.Changes {
			isOpen := c.Risk == migration && r.AcceptsMigrations
			if !isOpen || c.Completed || c.OnData != "" {
				continue
			}
			if s := h.store.Service(h.name, c.Service); s.Exists() && s != failed && len(s.LiveTasks()) > 0 {
				return true
			}
		}
	}
	return false
}

// explain is describe for the reason of a pause. If the version's spec leaves open whether it is a migration, the text names the line
// that settles that. v may be nil.
func (k risk) explain(service string, v *Kept) string {
	if k == migration && v != nil && v.Spec.Kind() == spec.Command {
		return service + " has started, and " + MayBeMigration
	}
	return k.describe(service)
}

// MayBeMigration ends the reason for a pause that a spec.Command has caused.
const MayBeMigration = "may be a migration (if it is a server or a worker, give it `restart: always`)"

func (k risk) describe(service string) string {
	switch k {
	case migration:
		return fmt.Sprintf("%s has started, and may have migrated data", service)
	case newPath:
		return fmt.Sprintf("%s has started on another host path or share, and its earlier version would not get that data", service)
	default:
		return fmt.Sprintf("a new image has started on the data of %s", service)
	}
}

// noteProgress records that the migration of a service has completed.
func (h *history) noteProgress(s *state.Service) {
	isMigrating := func(c *change) bool { return c != nil && c.Risk == migration && c.Started && !c.Completed }
	if !s.Exists() || !slices.ContainsFunc(h.releases, func(r *record) bool { return isMigrating(r.change(s.Name)) }) {
		return
	}
	if c, r := h.riskTakenBy(s, s.Current); isMigrating(c) && hasCompleted(s) {
		c.Completed = true
		h.save(r)
	}
}

// hasCompleted reports whether all tasks of a service's current version have run to a successful end.
func hasCompleted(s *state.Service) bool {
	if s.Current.Spec.Job != nil {
		last := s.DecisiveRun()
		return last != nil && last.Outcome == api.Succeeded && s.Job.Template == s.Current.Template
	}
	isOpen := func(sl *state.Slot) bool {
		return !sl.Retired && (sl.Done != api.Succeeded || sl.Template != s.Current.Template)
	}
	return s.HasActiveSlot() && !s.Current.Skipped && !slices.ContainsFunc(s.Slots, isOpen)
}

// catchUp records the risks that the loaded releases may lack: a backup lacks all that has happened since it was taken.
func (h *history) catchUp() {
	h.convertKinds()
	if r := h.current(); h.store.Paused() && r.Created.Before(h.store.Config.Restored) && !r.Unsure {
		r.Unsure = true
		h.save(r)
	}
	for _, s := range h.project().Sorted() {
		h.noteRisks(s)
	}
}

// noteRisks records the risks that the tasks of a service have taken. A task can get a version without a launch, as in a resize.
func (h *history) noteRisks(s *state.Service) {
	isOpen := func(r *record) bool {
		c := r.change(s.Name)
		return c != nil && c.Risk != "" && !c.Started
	}
	if !slices.ContainsFunc(h.releases, isOpen) {
		return
	}
	for _, number := range s.VersionsRun() {
		if c, r := h.riskTakenBy(s, s.Version(number)); c != nil && !c.Started && number >= r.member(s.Name).Version {
			c.Started = true
			h.save(r)
		}
	}
}
