package volume

import (
	"cmp"
	"slices"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// Several workloads write to one volume at the same time only if a file names them together, or if a user has agreed. Package
// claims records that in Volume.Writers and in the OneOffRecord. This file enforces it when a task starts, and so does the agent.

// jobsWriter is the writer of the one-off jobs that have a command of their own. They may share a volume with each other.
const jobsWriter = "jobs"

// maxListedWriters limits the writers that a launch names. With more, only the scheduler enforces them. Agents refuse more.
const maxListedWriters = 100

// WriterOf returns the name under which the tasks of a workload write, or "" if they may write beside any other.
func WriterOf(s *state.Service) string {
	switch {
	case s.OneOff == nil:
		return s.Title()
	case s.OneOff.Shares:
		return ""
	case HasCommand(&s.Current.Spec.Task):
		return jobsWriter
	}
	return jobsWriter + ":" + s.Name // It runs the image's own program, which may be a server.
}

// SharesWithAll reports whether a workload may write to a volume beside any other writer.
func SharesWithAll(s *state.Service, v *state.Volume) bool {
	return s.OneOff != nil && (s.OneOff.Shares || slices.Contains(s.OneOff.Joins, v.Name))
}

// HasCommand reports whether a task replaces the command of its image.
func HasCommand(t *spec.Task) bool { return len(t.Command)+len(t.Entrypoint) > 0 }

// writersFor returns the services that may write to a volume together, as far as one of its users is concerned.
func writersFor(s *state.Service, v *state.Volume) []string {
	if len(s.Companions) > 0 && s.Current.NumberIn(v) > 0 {
		return slices.Concat(s.Companions, []string{s.Title()}, v.Writers)
	}
	return v.Writers
}

// mayShare reports whether the tasks of two workloads may write to a volume at the same time.
func mayShare(a, b *state.Service, v *state.Volume) bool {
	first, second := WriterOf(a), WriterOf(b)
	if SharesWithAll(a, v) || SharesWithAll(b, v) || first == second || v.IsHostPaths() {
		return true
	}
	writers := writersFor(a, v)
	return slices.Contains(writers, first) && slices.Contains(writers, second)
}

// listWriters returns labels.DataClaim.Writers for a task that writes to a volume.
func listWriters(t *state.Task, v *state.Volume) []string {
	s := t.Service()
	own := WriterOf(s)
	if own == "" {
		return nil
	}
	if SharesWithAll(s, v) {
		return []string{labels.AnyWriter}
	}
	all := []string{}
	if writers := writersFor(s, v); slices.Contains(writers, own) {
		all = slices.DeleteFunc(slices.Clone(writers), func(title string) bool { return title == own })
	}
	several := t.Version.Spec.Job != nil || len(s.Slots) > 1
	if several && !slices.Contains(t.Slot.OwnVolumes(t.Version), v.Name) {
		all = append(all, own)
	}
	if len(all) > maxListedWriters {
		return []string{labels.AnyWriter}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// EarlierWriter returns a task that must end before the slot may start a task of a version on an agent, or nil. That is its
// own predecessor, a task whose service has given the volume up, or one of a writer with which it may not share the volume.
func EarlierWriter(sl *state.Slot, v *state.Version, n *state.Node) (first *state.Task) {
	for _, name := range sl.Volumes(v) {
		vol := sl.Service.Store.Volumes[name]
		first = cmp.Or(first, unwrittenHolder(vol, n))
		if len(vol.Tasks) == 0 {
			continue
		}
		writes := slotWrites(sl, v, vol)
		for t := range vol.Tasks {
			// A reader need not wait for an update that has not begun, which may depend on that reader.
			givesUp := !vol.Users[t.Service()] && (writes || t.Service().Removed || t.Service().Rollout.Released())
			leaves := t.Slot == sl || t.Slot.Retired || givesUp
			conflicts := leaves || writes && !mayShare(sl.Service, t.Service(), vol)
			if conflicts && t.Node == n && slices.Contains(t.Writes(), name) {
				first = lowerID(first, t)
			}
		}
	}
	if first == nil {
		return removedWriter(v, n)
	}
	return first
}

func slotWrites(sl *state.Slot, v *state.Version, vol *state.Volume) bool {
	kept := slices.Contains(sl.Kept(v), vol.Name) && !vol.HiddenBy(v.Spec.Task.Mounts)
	return kept || slices.Contains(sl.Resolve(v.Writes), vol.Name)
}

// lowerID returns the task with the lower ID, so that a result does not depend on the order of a map. a may be nil.
func lowerID(a, b *state.Task) *state.Task {
	if a != nil && a.ID < b.ID {
		return a
	}
	return b
}

// rightfulWriter returns a service that writes to a volume, if the slot's service is not among the volume's writers. That happens
// after a rollback to a version that had the volume before the other service got it. Otherwise it returns nil.
func rightfulWriter(sl *state.Slot, v *state.Version, vol *state.Volume) (first *state.Service) {
	s := sl.Service
	if s.OneOff != nil || len(vol.Writers) == 0 || slices.Contains(writersFor(s, vol), s.Title()) || !slotWrites(sl, v, vol) {
		return nil
	}
	for other := range vol.Services {
		listed := slices.Contains(vol.Writers, other.Title()) && other.WritesTo(vol)
		if listed && (first == nil || state.CompareServices(other, first) < 0) {
			first = other
		}
	}
	return first
}

// WarnOfWriters adds a warning if several tasks of a service would write to the same files.
func WarnOfWriters(p *proposal.Proposal, next *spec.Service) {
	if share := state.SoleShare(next); share != "" && next.Job != nil && next.Job.Overlap == spec.Allow {
		p.Warn("runs of %s don't overlap, because they write to %s", next.Name, share)
	} else if share != "" && state.MostReplicas(next, next.Replicas) > 1 {
		p.Warn("all replicas of %s write to %s", next.Name, share)
	}
	what := "volume"
	if !slices.ContainsFunc(next.Task.Mounts, state.WritesToVolume) {
		if !state.WritesToHost(next) {
			return
		}
		what = "path of the host"
	}
	if next.Job != nil && next.Job.Overlap == spec.Allow {
		p.Warn("runs of %s don't overlap, because they write to a %s", next.Name, what)
	}
	shared := func(m spec.Mount) bool { return state.WritesToVolume(m) && !spec.PerReplica(m.Source) }
	if state.MostReplicas(next, next.Replicas) > 1 && (slices.ContainsFunc(next.Task.Mounts, shared) || state.WritesToHost(next)) {
		p.Warn("all replicas of %s run on one agent, and write to the same %s", next.Name, what)
	}
}
