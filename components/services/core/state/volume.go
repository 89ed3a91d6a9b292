package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// VolumeKind says what kind of data a Volume is.
type VolumeKind string

// The values of VolumeKind. They are stored.
const (
	Named     VolumeKind = "named"      // a volume that its agent knows by name, also an anonymous one
	HostPaths VolumeKind = "host_paths" // all paths of the host that one service mounts
)

// HostPathsName returns the name of a service's volume of the kind HostPaths. No named volume can have it.
func HostPathsName(project, service string) string { return project + "/" + service }

// VolumeRecord is the stored part of a Volume.
type VolumeRecord struct {
	Name    string     `json:"name"`
	Kind    VolumeKind `json:"kind"`
	Project string     `json:"project"` // empty if a one-off job has made it
	Created time.Time  `json:"created,omitzero"`
	Location
	Exists bool `json:"exists,omitempty"` // a task was seen running with it, or it is external
	// External is set if Project has declared it external. It stays set once the volume may have data.
	External bool `json:"external,omitempty"`
	// Owned is set if Project has created it or declared it as its own, and External is not set. A record of 0.1.0 may
	// have neither, also for an external volume, until its project is submitted again.
	Owned bool `json:"owned,omitempty"`
	// Former is where a volume of host paths was before a constraint moved it. It is nil once a task has worked on the new agent.
	Former *Location `json:"former,omitempty"`
	// Copies has the hosts on which a restore has found the volume, if it can't tell which is current. No task starts then.
	Copies []string `json:"copies,omitempty"`
	// Mixed is the command that completes a transfer which has failed halfway. No task starts while it is set.
	Mixed string `json:"mixed,omitempty"`
	// Unclaimed is set while Project is only a guess from the name, because no service has mounted the volume.
	Unclaimed bool `json:"unclaimed,omitempty"`
	// DisplacedFrom is the agent that had it before drains and rebalances moved it. It is empty if they have not, and after a user
	// has chosen its neighbours with a move. See volume.BelongApart.
	DisplacedFrom volumes.Place `json:"displaced_from,omitzero"`
	// Target is the mount point of an anonymous volume, once a task of its replica has reported it.
	Target string `json:"target,omitempty"`
	// Pinned keeps it on its agent in a drain.
	Pinned    bool          `json:"pinned,omitempty"`
	OldCopies []api.OldCopy `json:"old_copies,omitempty"` // the oldest first; replaced, never changed in place
	// Data is what the copy on its agent must have. Its ID is empty until that agent has reported data that release 0.1.0 has made.
	Data volumes.Identity `json:"data,omitzero"`
	// LastGeneration is the highest that a transfer has used for it. The next one is higher, also if the clock was wrong then.
	LastGeneration int64 `json:"generation,omitempty"`
}

// Volume is data that binds services to one agent. Only a user's command deletes one that an agent has created.
type Volume struct {
	VolumeRecord
	store *Store

	Users    map[*Service]bool // the services whose current version mounts it
	Services map[*Service]bool // those of them that are no one-off jobs, of which there can be thousands
	Tasks    map[*Task]bool    // the tasks that mount it
}

// Location says which agent has a volume.
type Location struct {
	// Agent is empty until the first task is launched. An agent gets a new ID in a maintenance, and keeps its volumes.
	// So an agent with the same Host and Port may run the tasks too. Its disk may be new, so it must not create a
	// volume that may have data.
	Agent string `json:"agent,omitempty"`
	Host  string `json:"host,omitempty"`
	Port  int32  `json:"port,omitempty"`
	// Touched is set if a task may have run with the volume. Until then a failed launch frees it from its agent.
	Touched bool `json:"touched,omitempty"`
	// Constraints are the ones that the location of a volume of host paths was last checked against.
	Constraints []spec.Constraint `json:"constraints,omitempty"`
}

// Edit returns the record for a change. The store saves it.
func (v *Volume) Edit() *VolumeRecord {
	v.store.Journal.Put("volume/"+v.Name, &v.VolumeRecord)
	v.store.VolumesChanged.Notify()
	return &v.VolumeRecord
}

// MarkUsersDirty has the services reconciled that mount the volume.
func (v *Volume) MarkUsersDirty() {
	for _, s := range SortedServices(v.Users) {
		s.MarkDirty()
	}
}

// RetryUsers lets the services that mount the volume start at once. Their tasks may have failed for lack of it.
func (v *Volume) RetryUsers() {
	for _, s := range SortedServices(v.Users) {
		for _, sl := range s.Slots {
			sl.Retry()
		}
		s.MarkDirty()
	}
}

func (st *Store) addVolume(r VolumeRecord) *Volume {
	v := &Volume{VolumeRecord: r, store: st, Users: map[*Service]bool{}, Services: map[*Service]bool{}, Tasks: map[*Task]bool{}}
	st.Volumes[v.Name] = v
	st.anonymous.add(v.Name)
	return v
}

func (st *Store) ensureVolume(kind VolumeKind, name, project string) *Volume {
	v := st.Volumes[name]
	if v == nil {
		v = st.addVolume(VolumeRecord{Name: name, Kind: kind, Project: project, Owned: project != ""})
		v.Edit().Created = st.Now
	}
	return v
}

// EnsureVolume returns a named volume, and adds it to a project if it is unknown.
func (st *Store) EnsureVolume(name, project string) *Volume {
	return st.ensureVolume(Named, name, project)
}

// EnsureMounted is like EnsureVolume, for a volume of any kind that a version mounts.
func (st *Store) EnsureMounted(by *Version, name, project string) *Volume {
	if name == by.HostPaths {
		return st.ensureVolume(HostPaths, name, project)
	}
	return st.EnsureVolume(name, project)
}

// HasVolume reports whether the core knows a volume.
func (st *Store) HasVolume(name string) bool { return st.Volumes[name] != nil }

// ProjectOf returns the project that has made a volume, or "".
func (st *Store) ProjectOf(volume string) string {
	if v := st.Volumes[volume]; v != nil {
		return v.Project
	}
	return ""
}

// ForgetVolume deletes the record of a volume that no task mounts.
func (st *Store) ForgetVolume(v *Volume) {
	delete(st.Volumes, v.Name)
	st.Compaction.Removed(5)
	st.anonymous.remove(v.Name)
	st.Journal.Put("volume/"+v.Name, nil)
	st.VolumesChanged.Notify()
	v.RetryUsers()
	for _, s := range SortedServices(v.Users) { // Only a replica's own volume has users. That replica can start elsewhere now.
		s.ClaimVolumes()
		st.ReviveOffers()
	}
}

// IsHostPaths reports whether the volume represents paths of the host.
func (v *Volume) IsHostPaths() bool { return v.Kind == HostPaths }

// Place returns the agent of the volume. It is empty until the first launch.
func (v *Volume) Place() volumes.Place {
	return volumes.Place{Agent: v.Agent, Host: v.Host, Port: v.Port}
}

// Title returns the subject of a sentence about the volume.
func (v *Volume) Title() string {
	if v.IsHostPaths() {
		return "the data in the host's paths"
	}
	if v.Target != "" {
		return fmt.Sprintf("volume %s (%s)", v.Name, v.Target)
	}
	return "volume " + v.Name
}

// On reports whether the volume is, or may be, on an agent.
func (v *Volume) On(n *Node) bool { return v.Agent == n.ID || v.Host == n.Host && v.Port == n.Port }

// Home returns the registered agent that has the volume, or nil.
func (k *Cluster) Home(v *Volume) *Node {
	if n := k.Nodes[v.Agent]; n != nil && n.Registered() {
		return n
	}
	for _, n := range k.Sorted() {
		if n.Registered() && v.On(n) {
			return n
		}
	}
	return nil
}

// Find returns the registered agent at a place, or nil.
func (k *Cluster) Find(p volumes.Place) *Node {
	if p.Agent == "" {
		return nil
	}
	return k.Home(&Volume{VolumeRecord: VolumeRecord{Location: Location{Agent: p.Agent, Host: p.Host, Port: p.Port}}})
}

// Same reports whether two places are one machine.
func (k *Cluster) Same(a, b volumes.Place) bool {
	return a.Is(b) || k.Find(a) != nil && k.Find(a) == k.Find(b)
}

// LostTasks returns the lost tasks of a volume, sorted by ID, and the first of its other tasks, or nil.
func (v *Volume) LostTasks() (lost []*Task, other *Task) {
	for t := range v.Tasks {
		if t.Lost() {
			lost = append(lost, t)
		} else if other == nil || t.ID < other.ID {
			other = t
		}
	}
	slices.SortFunc(lost, CompareTasks)
	return lost, other
}

// ClaimVolumes makes the service a user of the volumes of its current version, and of no others.
func (s *Service) ClaimVolumes() {
	for _, v := range s.Volumes {
		delete(v.Users, s)
		delete(v.Services, s)
	}
	s.Store.Compaction.Removed(2 * len(s.Volumes))
	s.Volumes = nil
	if s.Removed {
		return
	}
	project, _ := s.Origin()
	for _, name := range s.VolumesWith(s.Current) {
		v := s.Store.EnsureMounted(s.Current, name, project)
		if v.Unclaimed && s.OneOff == nil {
			r := v.Edit()
			r.Project, r.Unclaimed = s.Project, false
		}
		v.Users[s] = true
		if s.OneOff == nil {
			v.Services[s] = true
		}
		s.Volumes = append(s.Volumes, v)
	}
}

// maxEventServices limits api.Event.Services.
const maxEventServices = 16

// AboutVolumes returns e with Services set to the services that mount the given volumes, so that other services don't list the event.
// It returns e unchanged if no volumes are given, or if more than maxEventServices services mount them.
func (st *Store) AboutVolumes(e api.Event, volumes ...string) api.Event {
	found := map[string]bool{}
	for _, name := range volumes {
		for s := range cmp.Or(st.Volumes[name], &Volume{}).Services {
			if e.Project == "" || e.Project == s.Project {
				found[s.Name] = true
			}
			if len(found) > maxEventServices {
				return e
			}
		}
	}
	if len(volumes) > 0 {
		e.Services = append([]string{}, sorted.Keys(found)...)
	}
	return e
}
