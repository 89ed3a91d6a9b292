package volume

import (
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/proposal"
	"mezzo/components/services/core/state"
)

// EarlierWriter returns a task that must end before the slot may start a task of a version on an agent, or nil. Replicas
// and services that mount one volume share it on purpose, but a task never shares it with its own replacement.
func EarlierWriter(sl *state.Slot, v *state.Version, n *state.Node) (first *state.Task) {
	for _, name := range sl.Volumes(v) {
		vol := sl.Service.Store.Volumes[name]
		for t := range vol.Tasks {
			replaced := t.Slot == sl || t.Slot.Retired
			leaves := replaced || !vol.Users[t.Service()] || gave(t.Service(), t.Version, name, sl.Service)
			if leaves && t.Node == n && slices.Contains(t.Writes(), name) {
				first = lowerID(first, t)
			}
		}
	}
	if first == nil {
		return removedWriter(v, n)
	}
	return first
}

// lowerID returns the task with the lower ID, so that a result does not depend on the order of a map. a may be nil.
func lowerID(a, b *state.Task) *state.Task {
	if a != nil && a.ID < b.ID {
		return a
	}
	return b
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

// CheckRenames refuses a new service that looks like one of the others under a new name: the same program would write
// to the same files twice. Services that share a volume on purpose are in one file, or declare it as external.
func CheckRenames(p *proposal.Proposal, project *spec.Project, others []*state.Service) {
	type use struct{ program, volume, subpath, target string }
	usesOf := func(s *spec.Service) (all []use) {
		for _, m := range s.Task.Mounts {
			if state.WritesToVolume(m) && s.Job == nil {
				all = append(all, use{repository(s.Task.Image.Name), m.Source, m.Subpath, m.Target})
			}
		}
		return all
	}
	writers := map[use]*state.Service{}
	for _, s := range others {
		for _, u := range usesOf(s.Current.Spec) {
			writers[u] = s
		}
	}
	for i := range project.Services {
		next := &project.Services[i]
		if s := p.Store.Service(project.Name, next.Name); s.Exists() {
			continue
		}
		for _, u := range usesOf(next) {
			old := writers[u]
			if old == nil || slices.ContainsFunc(project.Volumes, func(v spec.Volume) bool { return v.Name == u.volume && v.External }) {
				continue
			}
			p.Refuse(errs.Conflict, next.Name, "%[1]s/%[2]s runs the same image on volume %[3]s, and two writers can destroy its data; "+
				"after a rename, run `mezzo down %[1]s/%[2]s` first; to share the volume, put both into one file or declare it as external",
				old.Project, old.Name, u.volume)
			break
		}
	}
}

// sameServer reports whether a one-off job runs the program of a service on the files of one of the service's or the job's mounts.
// A job with a command of its own, such as a backup, shares the volume on purpose.
func sameServer(oneOff, service *spec.Task, m spec.Mount) bool {
	same := func(other spec.Mount) bool {
		sameFiles := other.Source == m.Source && other.Subpath == m.Subpath
		return state.WritesToVolume(other) && sameFiles && other.Target == m.Target
	}
	sameCommand := len(oneOff.Command)+len(oneOff.Entrypoint) == 0 ||
		slices.Equal(oneOff.Command, service.Command) && slices.Equal(oneOff.Entrypoint, service.Entrypoint)
	sameProgram := sameCommand && repository(oneOff.Image.Name) == repository(service.Image.Name)
	return sameProgram && slices.ContainsFunc(oneOff.Mounts, same) && slices.ContainsFunc(service.Mounts, same)
}

// usersOf returns the services and one-off jobs that mount the volume to which m writes, if any.
func usersOf(store *state.Store, m spec.Mount) []*state.Service {
	if !state.WritesToVolume(m) || store.Volumes[m.Source] == nil {
		return nil
	}
	return state.SortedServices(store.Volumes[m.Source].Users)
}

// CheckSecondServer refuses a job that would start the program of an image on files to which the same program writes already.
func CheckSecondServer(p *proposal.Proposal, next *spec.Service) {
	for _, m := range next.Task.Mounts {
		for _, s := range usersOf(p.Store, m) {
			hasCommand := len(next.Task.Command)+len(next.Task.Entrypoint) > 0
			hasStopped := s.Stopped() && len(s.AllTasks()) == 0
			if hasStopped || hasCommand && s.Current.Spec.OneShot() {
				continue
			}
			if sameServer(&next.Task, &s.Current.Spec.Task, m) {
				p.Refuse(errs.Conflict, "", "%s runs the same image on volume %s, and two writers can destroy its data; "+
					"stop it first, or add :ro or a command", s.Title(), m.Source)
				return
			}
		}
	}
}

// CheckFirstServer refuses to start a server while a one-off job runs its program on its files.
func CheckFirstServer(p *proposal.Proposal, next *spec.Service) {
	for _, m := range next.Task.Mounts {
		if v := p.Store.Volumes[m.Source]; v != nil && len(v.Users) == len(v.Services) { // No one-off job mounts it.
			continue
		}
		for _, s := range usersOf(p.Store, m) {
			if s.OneOff != nil && !next.OneShot() && sameServer(&s.Current.Spec.Task, &next.Task, m) {
				p.Refuse(errs.Conflict, next.Name, "task %s runs the same image on volume %s, and two writers can destroy its data; "+
					"wait until it has ended, or end it with `mezzo kill %[1]s`", s.Name, m.Source)
				return
			}
		}
	}
}

// gave reports whether s has handed a volume of its version v over to another service with the same image: a later
// version did without the volume when the other service got it. A rollback to v must not add a second writer then.
func gave(s *state.Service, v *state.Version, name string, to *state.Service) bool {
	has := func(v *state.Version, names []string) bool {
		return slices.Contains(state.ForSlot(names, v.NumberIn(name)), name)
	}
	if to == s || v.Number == s.LastVersion {
		return false
	}
	bothWrite := has(v, v.Writes) && has(to.Current, to.Current.Writes)
	if !bothWrite || repository(v.Spec.Task.Image.Name) != repository(to.Current.Spec.Task.Image.Name) {
		return false
	}
	for _, then := range slices.Backward(s.Versions) {
		if !then.Created.After(to.Current.Created) {
			return then.Number > v.Number && !has(then, then.Volumes)
		}
	}
	return false
}

// heirOf returns a service for which gave is true, or nil.
func heirOf(s *state.Service, v *state.Version, name string) (first *state.Service) {
	if v.Number == s.LastVersion {
		return nil
	}
	for other := range s.Store.Volumes[name].Users {
		if gave(s, v, name, other) && (first == nil || state.CompareServices(other, first) < 0) {
			first = other
		}
	}
	return first
}

// repository returns the name of an image without its tag and digest.
func repository(image string) string {
	image, _, _ = strings.Cut(image, "@")
	if i := strings.LastIndexAny(image, ":/"); i >= 0 && image[i] == ':' {
		return image[:i]
	}
	return image
}

// SharesOnPurpose reports whether the file already lets another server with the same image write to each of these
// volumes, as a web server and its workers do with their uploads. The program then expects several writers.
func SharesOnPurpose(s *state.Service, names []string) bool {
	image := repository(s.Current.Spec.Task.Image.Name)
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(state.SortedServices(s.Store.Volumes[name].Users), func(other *state.Service) bool {
			v := other.Current
			inFile := other != s && other.Project == s.Project
			sameServer := !v.Spec.OneShot() && other.Replicas > 0 && repository(v.Spec.Task.Image.Name) == image
			return inFile && sameServer && slices.Contains(v.Writes, name)
		})
	})
}
