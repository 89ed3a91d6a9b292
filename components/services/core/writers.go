package core

import (
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/services/spec"
)

func writesToVolume(m spec.Mount) bool { return m.Kind == spec.VolumeMount && !m.ReadOnly }

func writesToPath(m spec.Mount) bool { return m.Kind == spec.HostMount && !m.ReadOnly }

// writesToHost reports whether a service keeps data in paths of the host. With start-first, its user allows two writers.
func writesToHost(s *spec.Service) bool {
	return !s.Global && s.Update.Order == spec.StopFirst && slices.ContainsFunc(s.Task.Mounts, writesToPath)
}

// warnOfWriters adds a warning if several tasks of a service would write to the same files.
func warnOfWriters(p *proposal, next *spec.Service) {
	if share := soleShare(next); share != "" && next.Job != nil && next.Job.Overlap == spec.Allow {
		p.warn("runs of %s don't overlap, because they write to %s", next.Name, share)
	} else if share != "" && mostReplicas(next, next.Replicas) > 1 {
		p.warn("all replicas of %s write to %s", next.Name, share)
	}
	what := "volume"
	if !slices.ContainsFunc(next.Task.Mounts, writesToVolume) {
		if !writesToHost(next) {
			return
		}
		what = "path of the host"
	}
	if next.Job != nil && next.Job.Overlap == spec.Allow {
		p.warn("runs of %s don't overlap, because they write to a %s", next.Name, what)
	}
	shared := func(m spec.Mount) bool { return writesToVolume(m) && !spec.PerReplica(m.Source) }
	if mostReplicas(next, next.Replicas) > 1 && (slices.ContainsFunc(next.Task.Mounts, shared) || writesToHost(next)) {
		p.warn("all replicas of %s run on one agent, and write to the same %s", next.Name, what)
	}
}

// checkRenames refuses a new service that looks like one of the others under a new name: the same program would write
// to the same files twice. Services that share a volume on purpose are in one file, or declare it as external.
func (p *proposal) checkRenames(project *spec.Project, others []*service) {
	type use struct{ program, volume, subpath, target string }
	usesOf := func(s *spec.Service) (all []use) {
		for _, m := range s.Task.Mounts {
			if writesToVolume(m) && s.Job == nil {
				all = append(all, use{repository(s.Task.Image.Name), m.Source, m.Subpath, m.Target})
			}
		}
		return all
	}
	writers := map[use]*service{}
	for _, s := range others {
		for _, u := range usesOf(s.current.spec) {
			writers[u] = s
		}
	}
	for i := range project.Services {
		next := &project.Services[i]
		if s := p.core.service(project.Name, next.Name); s != nil && !s.Removed {
			continue
		}
		for _, u := range usesOf(next) {
			old := writers[u]
			if old == nil || slices.ContainsFunc(project.Volumes, func(v spec.Volume) bool { return v.Name == u.volume && v.External }) {
				continue
			}
			p.refuse(errs.Conflict, next.Name, "%[1]s/%[2]s runs the same image on volume %[3]s, and two writers can destroy its data; "+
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
		return writesToVolume(other) && other.Source == m.Source && other.Subpath == m.Subpath && other.Target == m.Target
	}
	sameCommand := len(oneOff.Command)+len(oneOff.Entrypoint) == 0 ||
		slices.Equal(oneOff.Command, service.Command) && slices.Equal(oneOff.Entrypoint, service.Entrypoint)
	return sameCommand && repository(oneOff.Image.Name) == repository(service.Image.Name) &&
		slices.ContainsFunc(oneOff.Mounts, same) && slices.ContainsFunc(service.Mounts, same)
}

// usersOf returns the services and one-off jobs that mount the volume to which m writes, if any.
func usersOf(c *Core, m spec.Mount) []*service {
	if !writesToVolume(m) || c.volumes[m.Source] == nil {
		return nil
	}
	return sortedServices(c.volumes[m.Source].users)
}

// checkSecondServer refuses a job that would start the program of an image on files to which the same program writes already.
func checkSecondServer(p *proposal, next *spec.Service) {
	for _, m := range next.Task.Mounts {
		for _, s := range usersOf(p.core, m) {
			hasCommand := len(next.Task.Command)+len(next.Task.Entrypoint) > 0
			if stopped(s) && len(stopper{s}.tasks()) == 0 || hasCommand && s.current.spec.OneShot() {
				continue
			}
			if sameServer(&next.Task, &s.current.spec.Task, m) {
				p.refuse(errs.Conflict, "", "%s runs the same image on volume %s, and two writers can destroy its data; "+
					"stop it first, or add :ro or a command", s.title(), m.Source)
				return
			}
		}
	}
}

// checkFirstServer refuses to start a server while a one-off job runs its program on its files.
func checkFirstServer(p *proposal, next *spec.Service) {
	for _, m := range next.Task.Mounts {
		if v := p.core.volumes[m.Source]; v != nil && len(v.users) == len(v.services) { // No one-off job mounts it.
			continue
		}
		for _, s := range usersOf(p.core, m) {
			if s.OneOff != nil && !next.OneShot() && sameServer(&s.current.spec.Task, &next.Task, m) {
				p.refuse(errs.Conflict, next.Name, "task %s runs the same image on volume %s, and two writers can destroy its data; "+
					"wait until it has ended, or end it with `mezzo kill %[1]s`", s.Name, m.Source)
				return
			}
		}
	}
}

// gave reports whether s has handed a volume of its version v over to another service with the same image: a later
// version did without the volume when the other service got it. A rollback to v must not add a second writer then.
func gave(s *service, v *version, name string, to *service) bool {
	has := func(v *version, names []string) bool { return slices.Contains(forSlot(names, numberIn(v, name)), name) }
	if to == s || v.Number == s.LastVersion || !has(v, v.writes) || !has(to.current, to.current.writes) ||
		repository(v.spec.Task.Image.Name) != repository(to.current.spec.Task.Image.Name) {
		return false
	}
	for _, then := range slices.Backward(s.versions) {
		if !then.Created.After(to.current.Created) {
			return then.Number > v.Number && !has(then, then.volumes)
		}
	}
	return false
}

// heirOf returns a service for which gave is true, or nil.
func heirOf(s *service, v *version, name string) (first *service) {
	if v.Number == s.LastVersion {
		return nil
	}
	for other := range s.core.volumes[name].users {
		if gave(s, v, name, other) && (first == nil || compareServices(other, first) < 0) {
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

// sharesOnPurpose reports whether the file already lets another server with the same image write to each of these
// volumes, as a web server and its workers do with their uploads. The program then expects several writers.
func sharesOnPurpose(s *service, names []string) bool {
	image := repository(s.current.spec.Task.Image.Name)
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(sortedServices(s.core.volumes[name].users), func(other *service) bool {
			v := other.current
			return other != s && other.Project == s.Project && !v.spec.OneShot() && other.Replicas > 0 &&
				slices.Contains(v.writes, name) && repository(v.spec.Task.Image.Name) == image
		})
	})
}
