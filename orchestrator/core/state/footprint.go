package state

import (
	"bytes"

	"mezzo/api/limits/pattern"
	"mezzo/api/mezzo/services/spec"
)

// MaxActiveRuns limits how many runs of one job may be active at the same time.
const MaxActiveRuns = 20

// These limits apply to each team.
const (
	MaxServices = 5000
	MaxVolumes  = 5000
	MaxReplicas = spec.MaxReplicas
	// MaxUses limits the number of pairs of a replica and a per-replica volume in one request. MaxVolumes does not
	// bound that number, because several services can mount the same volumes.
	MaxUses = 10 * MaxVolumes
	// MaxMountsOfOwn limits the mounts of one per-replica volume in all services of a team, also those that are down. Each stands for
	// a Claim of every such volume that exists, however few replicas its service has.
	MaxMountsOfOwn = 32
)

// globalReplicas is the minimum number of replicas that a global service counts against MaxReplicas. The present
// number of agents is not enough, because agents can join later, and a new team's scheduler does not know the
// agents yet.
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

// RecordBytes estimates the memory, in bytes, that the shell and the replicated log need for one record. A team is
// charged for this in addition to Footprint. The charge also stands for the decoded copy of the record in the
// model, so a team uses at most about twice the memory that it is charged for.
func RecordBytes(key string, value []byte) int {
	const entries = 256
	return entries + len(key) + len(value)
}

// VersionBytes estimates the memory of a version from the length of its spec's JSON and from its compiled patterns.
// The work of compiling the patterns is charged as bytes too, so that the limit on a team's memory also bounds the
// time needed to load the team.
func VersionBytes(specBytes int, p spec.Patterns) int64 {
	return int64(decodedFactor*specBytes + pattern.SizeBytes*p.Cost.Size + p.Cost.Work)
}

// SpecBytes is like VersionBytes, and also counts the elements of the spec's lists.
func SpecBytes(specJSON []byte, p spec.Patterns) int64 {
	return VersionBytes(len(specJSON), p) + elementBytes*int64(bytes.Count(specJSON, []byte(",")))
}

// volumeUses returns the highest number of pairs of a replica and a volume that any kept version of the service
// needs. The size of the spec does not bound this number, because one short mount can stand for a volume per
// replica.
func (s *Service) volumeUses() (most int) {
	for _, v := range s.Versions {
		lists := 1
		if len(v.Own) > 0 {
			lists = max(s.Store.Cluster.MostNumbers(v.Spec), s.Replicas, 1)
		}
		most = max(most, lists*len(v.Volumes))
	}
	return most
}

// Footprint estimates the team's memory, in bytes, beyond what RecordBytes covers. It charges in advance for the
// slots and the uses of volumes that the kept versions may need later.
// It visits only the dirty services.
func (st *Store) Footprint() int64 {
	for _, s := range st.dirty {
		s.measure()
	}
	return st.servicesBytes + volumeBytes*int64(len(st.Volumes)) + mountBytes*int64(st.mounts)
}

// measure brings the service's part of Store.Footprint up to date. Each change of a service marks it dirty, so the store calls
// measure after each reconciliation.
func (s *Service) measure() {
	bytes := s.estimate()
	s.Store.servicesBytes += bytes - s.footprint
	s.footprint = bytes
}

func (s *Service) estimate() (bytes int64) {
	switch {
	case s.deleted || s.Current == nil:
		return 0
	case s.OneOff != nil:
		return slotBytes + s.Current.bytes + useBytes*int64(len(s.Current.Volumes))
	}
	// A service that is removed, or waits for its start, keeps slots beyond its allowance.
	bytes = slotBytes*int64(max(s.Allowance(), len(s.Slots))) + useBytes*int64(s.volumeUses())
	for _, v := range s.Versions {
		bytes += v.bytes
	}
	for _, r := range s.Runs {
		bytes += attemptBytes * int64(len(r.Attempts))
	}
	return bytes
}

// setMounted adds t to v.Tasks, or removes it.
func (v *Volume) setMounted(t *Task, mounted bool) {
	before := len(v.Tasks)
	if mounted {
		v.Tasks[t] = true
	} else {
		delete(v.Tasks, t)
	}
	v.store.mounts += len(v.Tasks) - before
}

// MostReplicas returns the highest number of replicas that a spec can reach without a further request from a user:
// the maximum of Autoscale if that is set, and otherwise now, the present number.
func MostReplicas(s *spec.Service, now int) int {
	if s.Autoscale != nil {
		return s.Autoscale.Max
	}
	return now
}

// MostNumbers returns the highest replica number that a spec is expected to use. For a global service, that is the
// number of known agents.
func (k *Cluster) MostNumbers(s *spec.Service) int {
	if s.Global {
		return len(k.Nodes)
	}
	return s.MostNumbers()
}

// MostSlots returns how many slots a spec can need at the same time, given its present number of replicas. A global
// service counts at least globalReplicas, and a job that allows overlapping runs counts MaxActiveRuns runs.
func (k *Cluster) MostSlots(s *spec.Service, replicas int) int {
	n := MostReplicas(s, replicas)
	if s.Global {
		n = max(len(k.Nodes), globalReplicas)
	}
	if s.Job != nil && s.Job.Overlap == spec.Allow {
		n = max(n, 1) * MaxActiveRuns
	}
	return n
}

// Allowance returns how many slots the service can reach without a further request from a user. That number counts
// against the team's MaxReplicas.
func (s *Service) Allowance() int {
	if s.Removed {
		return 0
	}
	return s.AllowanceWith(s.Current.Spec, s.Replicas)
}

// AllowanceWith returns the Allowance that the service would have if next were its current spec, with the given
// number of replicas. The result can exceed what next needs, because a job's active runs keep their slots through
// an update, and a failed update returns to the stable version's number of replicas.
func (s *Service) AllowanceWith(next *spec.Service, replicas int) int {
	n := s.Store.Cluster.MostSlots(next, replicas)
	if next.Job != nil {
		return max(n, len(s.Slots))
	}
	if stable := s.Stable(); stable != nil && (stable.Spec.Replicas != next.Replicas || stable.Spec.Autoscale != nil) {
		return max(n, s.Store.Cluster.MostSlots(stable.Spec, stable.Spec.Replicas))
	}
	return n
}

// Allowances returns the sum of the allowances of all services.
func (st *Store) Allowances() (n int) {
	for _, p := range st.Projects {
		for _, s := range p.Services {
			n += s.Allowance()
		}
	}
	return n
}
