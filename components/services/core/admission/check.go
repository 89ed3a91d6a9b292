package admission

import (
	"cmp"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/services/cron"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/proposal"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/volume"
)

// CheckService checks what only the core can check. s is the existing service, or nil.
func CheckService(p *proposal.Proposal, next *spec.Service, s *state.Service) {
	if s.Exists() && state.ModeOf(s.Current.Spec) != state.ModeOf(next) {
		p.Refuse(errs.Conflict, next.Name, "its mode is %s, and can't become %s; remove it first with `mezzo down %s/%s`",
			state.ModeOf(s.Current.Spec), state.ModeOf(next), s.Project, s.Name)
	}
	if j := next.Job; j != nil && j.Schedule != "" {
		if _, err := cron.Parse(j.Schedule, j.TimeZone); err != nil {
			p.Refuse(errs.Invalid, next.Name, "%s", errs.Text(err))
		}
	}
	volume.WarnOfWriters(p, next)
	checkAnonymous(p, next, s)
	checkHome(p, next, state.ForSlot(next.Task.Volumes(), 0))
	if len(state.OwnVolumes(next)) > 0 && !next.Global { // A global service leaves the agents that fail a constraint.
		for number := 1; number <= next.MostNumbers(); number++ {
			checkHome(p, next, state.ForSlot(next.Task.Volumes(), number))
		}
	}
}

// checkHome checks that a task of a service can run on the agent of its volumes.
func checkHome(p *proposal.Proposal, next *spec.Service, volumes []string) {
	var first *state.Volume
	for _, name := range volumes {
		v := p.Store.Volumes[name]
		switch {
		case v == nil || v.Agent == "":
		case first == nil:
			first = v
		case first.Agent != v.Agent && (first.Host != v.Host || first.Port != v.Port):
			p.Refuse(errs.Conflict, next.Name, "volume %s is on %s and volume %s on %s, but a task runs on one agent; use only one of them",
				first.Name, first.Host, v.Name, v.Host)
		}
	}
	if first != nil {
		if n := p.Store.Cluster.Home(first); n == nil || n.Verdict >= state.Missing {
			p.Warn("%s will wait: its volume %s is on %s, which is away", next.Name, first.Name, first.Host)
		} else if unmet := placement.Ineligible(state.Draft(next), n); unmet.Rejects() {
			advice := "move the volume, or change the agent's settings"
			if unmet.Code == placement.Constraint {
				advice = "change the constraint"
			}
			p.Refuse(errs.Conflict, next.Name, "its volume %s is on %s, which %s; %s", first.Name, first.Host, unmet.Text, advice)
		}
	}
}

// checkAnonymous refuses a spec with which a replica could not run where its data is, and warns of data that it leaves behind.
// s is the existing service, or nil.
func checkAnonymous(p *proposal.Proposal, next *spec.Service, s *state.Service) {
	store, warned := p.Store, map[string]bool{}
	most := max(next.MostNumbers(), 0)
	store.EachAnonymous(p.Plan.Project, next.Name, func(number int, v *state.Volume) {
		if number > most && !next.Global || warned[v.Target] {
			return
		}
		if volume.Hides(next, v) || !next.KeepsVolumes() {
			warned[v.Target] = true
			if s != nil && v.Users[s] && !volume.Hides(s.Current.Spec, v) {
				p.Warn("%s no longer gets its data in %s, which stays on %s as the volume %s; `mezzo volumes export` copies it, "+
					"and `mezzo volumes rm` deletes it", next.Name, v.Target, v.Host, v.Name)
			}
			if !next.KeepsVolumes() {
				return
			}
		}
		why := ""
		if n := store.Cluster.Home(v); n != nil && n.Verdict < state.Missing && !next.Global {
			if unmet := placement.Ineligible(state.Draft(next), n); unmet.Rejects() {
				why = "which " + unmet.Text
			}
		}
		for _, name := range state.ForSlot(next.Task.Volumes(), number) {
			other := store.Volumes[name]
			if placed := other != nil && other.Agent != ""; placed && other.Agent != v.Agent && other.Host != v.Host {
				why = fmt.Sprintf("but its volume %s is on %s", name, other.Host)
			}
		}
		if why != "" {
			p.Refuse(errs.Conflict, next.Name, "replica %d has %s on %s, %s; to run without that data, set %s", number, v.Title(), v.Host, why,
				volume.DisposableKey)
		}
	})
}

// checkLimits refuses a project that would exceed a limit together with the other services.
func checkLimits(p *proposal.Proposal, project *spec.Project, others []*state.Service) {
	store := p.Store
	replicas := 0
	for _, s := range others {
		replicas += s.Claim()
	}
	volumes := len(store.Volumes)
	for i := range project.Services {
		next := &project.Services[i]
		s := store.Service(project.Name, next.Name)
		if s.Exists() {
			replicas += s.ClaimWith(next, next.Replicas)
		} else {
			replicas += store.Cluster.MostSlots(next, next.Replicas)
		}
		if next.Task.HostPaths() && store.Volumes[state.HostPathsName(project.Name, next.Name)] == nil {
			volumes++
		}
		volumes += volume.NewOwnVolumes(p, s, next, next.Replicas)
	}
	for _, v := range project.Volumes {
		if store.Volumes[v.Name] == nil && !spec.PerReplica(v.Name) {
			volumes++
		}
	}
	p.CheckLimit("services", len(others)+len(project.Services), state.MaxServices)
	p.CheckLimit("volumes", volumes, state.MaxVolumes)
	if replicas > store.Claims() { // New agents can bring a tenant over the limit. It may still update its services.
		p.CheckLimit("replicas", replicas, state.MaxReplicas)
	}
}

// TakeDigests returns the digest for each submitted service, which is empty if it is not known. It removes the digests from
// specs, because a version stores its own beside its spec.
func TakeDigests(p *proposal.Proposal, specs []spec.Service) []string {
	store, project := p.Store, p.Plan.Project
	inUse := map[string]string{} // by the name of the image
	if existing := store.Projects[project]; existing != nil {
		for _, s := range existing.Sorted() {
			name := s.Current.Spec.Task.Image.Name
			inUse[name] = cmp.Or(inUse[name], s.Current.Digest)
		}
	}
	digests := make([]string, len(specs))
	for i := range specs {
		image := &specs[i].Task.Image
		s := store.Service(project, specs[i].Name)
		switch known := store.DigestOfTag(project, image.Name); {
		case !image.HasTag():
		case image.Resolved != "":
			digests[i] = image.Resolved
			if known != "" && known != image.Resolved { // Otherwise the next submission would undo this one.
				p.Do(func() { store.ForgetTag(project, image.Name) })
			}
		case known != "":
			digests[i] = known
		case s != nil && s.Current.Spec.Task.Image.Name == image.Name:
			digests[i] = s.Current.Digest
		default:
			digests[i] = inUse[image.Name]
		}
		image.Resolved = ""
	}
	return digests
}
