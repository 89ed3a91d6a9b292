package core

import (
	"mezzo/api/errs"
	"mezzo/api/pattern"
	"mezzo/api/services/spec"
)

// The limits of one tenant.
const (
	MaxServices = 5000
	MaxVolumes  = 5000
	MaxReplicas = spec.MaxReplicas
)

// globalReplicas is the least that a global service counts against MaxReplicas. Agents can join later, and the core
// of a new tenant does not know them yet.
const globalReplicas = 1000

// Estimates for Footprint, in bytes. TestFootprintCoversTheHeap checks them.
const (
	decodedFactor = 3    // for each byte of a spec's JSON
	elementBytes  = 16   // for each comma in that JSON, because a list element takes more memory than its text
	zoneBytes     = 4000 // for the time zone of a schedule
	slotBytes     = 500
	attemptBytes  = 400
	volumeBytes   = 400
	useBytes      = 400 // for each use of a volume, with its part of a list of volumes
	mountBytes    = 32  // for each pair of a task and a volume
)

// FullReason is the reason of a Blocked event for a team that takes far more memory than it may. Its jobs then start no runs either.
const FullReason = "the team uses twice its service_memory; remove services or jobs with `mezzo down`, and see `mezzo limits ls`"

// RecordBytes estimates the memory that the shell and the log need for a record. A team pays that in addition to Footprint. It also
// covers the core's decoded copy of the record, so a team uses at most about twice the memory that it is charged for.
func RecordBytes(key string, value []byte) int {
	const entries = 256
	return entries + len(key) + len(value)
}

// versionBytes estimates the memory of a version whose spec has that many bytes of JSON. Work counts as bytes too, so that the
// limit on a tenant's memory also bounds the time to load it.
func versionBytes(specBytes int, p spec.Patterns) int64 {
	return int64(decodedFactor*specBytes + pattern.SizeBytes*p.Cost.Size + p.Cost.Work)
}

// usesOf returns the most pairs of a replica and a volume that the core lists for a service, with any of its kept versions. One
// short mount can stand for a volume of each replica, so the size of a spec does not bound this.
func usesOf(s *service) (most int) {
	for _, v := range s.versions {
		lists := 1
		if len(v.own) > 0 {
			lists = max(mostNumbers(&s.core.cluster, v.spec), s.Replicas, 1)
		}
		most = max(most, lists*len(v.volumes))
	}
	return most
}

// Footprint estimates the bytes of memory that RecordBytes does not cover. It includes the slots and the uses of volumes that the
// kept versions may need.
func (c *Core) Footprint() (bytes int64) {
	for _, s := range c.oneOffs.services {
		bytes += slotBytes + s.current.bytes + useBytes*int64(len(s.current.volumes))
	}
	for _, p := range c.projects {
		for _, s := range p.services {
			// A service that is removed, or waits for its start, keeps slots beyond its claim.
			bytes += slotBytes*int64(max(claimOf(s), len(s.slots))) + useBytes*int64(usesOf(s))
			for _, v := range s.versions {
				bytes += v.bytes
			}
			for _, r := range s.runs {
				bytes += attemptBytes * int64(len(r.Attempts))
			}
		}
	}
	for _, v := range c.volumes {
		bytes += volumeBytes + mountBytes*int64(len(v.tasks))
	}
	return bytes + c.keeper.Footprint()
}

func mostReplicas(s *spec.Service, now int) int {
	if s.Autoscale != nil {
		return s.Autoscale.Max
	}
	return now
}

// mostSlots returns how many slots a spec can have at once, if it has that number of replicas now.
func (k *cluster) mostSlots(s *spec.Service, replicas int) int {
	n := mostReplicas(s, replicas)
	if s.Global {
		n = max(len(k.nodes), globalReplicas)
	}
	if s.Job != nil && s.Job.Overlap == spec.Allow {
		n = max(n, 1) * maxActiveRuns
	}
	return n
}

// claimOf returns how many slots a service can have without a further request.
func claimOf(s *service) int {
	if s.Removed {
		return 0
	}
	return claimWith(s, s.current.spec, s.Replicas)
}

// claimWith returns the claim if next were the current version. Runs keep their slots through an update, and a failed
// update returns to the replicas of the stable version.
func claimWith(s *service, next *spec.Service, replicas int) int {
	n := s.core.cluster.mostSlots(next, replicas)
	if next.Job != nil {
		return max(n, len(s.slots))
	}
	if stable := s.version(s.Stable); stable != nil && (stable.spec.Replicas != next.Replicas || stable.spec.Autoscale != nil) {
		return max(n, s.core.cluster.mostSlots(stable.spec, stable.spec.Replicas))
	}
	return n
}

// claims returns the sum of the claims of all services.
func (c *Core) claims() (n int) {
	for _, p := range c.projects {
		for _, s := range p.services {
			n += claimOf(s)
		}
	}
	return n
}

// checkLimits refuses a project that would exceed a limit together with the other services.
func (p *proposal) checkLimits(project *spec.Project, others []*service) {
	c := p.core
	replicas := 0
	for _, s := range others {
		replicas += claimOf(s)
	}
	volumes := len(c.volumes)
	for i := range project.Services {
		next := &project.Services[i]
		s := c.service(project.Name, next.Name)
		if s != nil && !s.Removed {
			replicas += claimWith(s, next, next.Replicas)
		} else {
			replicas += c.cluster.mostSlots(next, next.Replicas)
		}
		if next.Task.HostPaths() && c.volumes[project.Name+"/"+next.Name] == nil {
			volumes++
		}
		volumes += newOwnVolumes(p, s, next, next.Replicas)
	}
	for _, v := range project.Volumes {
		if c.volumes[v.Name] == nil && !spec.PerReplica(v.Name) {
			volumes++
		}
	}
	p.checkLimit("services", len(others)+len(project.Services), MaxServices)
	p.checkLimit("volumes", volumes, MaxVolumes)
	if replicas > c.claims() { // New agents can bring a tenant over the limit. It may still update its services.
		p.checkLimit("replicas", replicas, MaxReplicas)
	}
}

// checkNewVolumes refuses a request that adds more volumes than the tenant has room for.
func checkNewVolumes(p *proposal, added int) {
	if added > 0 {
		p.checkLimit("volumes", len(p.core.volumes)+added, MaxVolumes)
	}
}

func (p *proposal) checkLimit(what string, n, limit int) {
	if n > limit {
		p.refuse(errs.Exhausted, "", "you would have %d %s in this role, and the limit is %d; remove some", n, what, limit)
	}
}
