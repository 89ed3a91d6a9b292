package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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
	Project string     `json:"project"` // empty if a one-off job has made it, or if it is Unclaimed
	Created time.Time  `json:"created,omitzero"`
	// Aliases has the names that renames have given it; see alias.go. It is replaced, never changed in place, and so is Writers.
	Aliases []string `json:"aliases,omitempty"`
	// Mounted is the alias that is its current name, or "" if that is Name.
	Mounted string `json:"mounted,omitempty"`
	Location
	// Exists is set if no launch may create it: a task was seen running with it, or its data comes from elsewhere.
	Exists bool `json:"exists,omitempty"`
	// Machine is set while it belongs to the replica of a global service on its agent. No drain moves it then; see NeededOnMachine.
	Machine bool `json:"machine,omitempty"`

	// Foreign is set if Project has not created it: it was imported, copied from the snapshot of another volume, or found on an agent.
	Foreign bool `json:"foreign,omitempty"`
	// External is set if Project has declared it external. It stays set once the volume may have data.
	External bool `json:"external,omitempty"`
	// Owned is set if it is neither Foreign nor External, and the latest file of Project has it.
	Owned bool `json:"owned,omitempty"`
	// Dropped is set if no service of the latest file of Project mounts it.
	Dropped bool `json:"dropped,omitempty"`
	// Directory is the spec.Volume.Origin of the latest file that has it.
	Directory string `json:"directory,omitempty"`
	// Writers has the titles of the services that may write to it together, sorted.
	Writers []string `json:"writers,omitempty"`
	// Follows is the user who has agreed that it moves whenever the constraints of its services rule out its agent.
	Follows string `json:"follows,omitempty"`
	// Format is volumeFormat. The core refuses a record without it.
	Format int `json:"format,omitempty"`

	// Former is where a volume of host paths was before a constraint moved it. It is nil once a task has worked on the new agent.
	Former *Location `json:"former,omitempty"`
	// Copies has the hosts on which the volume was found, if the core can't tell which is current. No task starts then.
	Copies []string `json:"copies,omitempty"`
	// Mixed is the command that completes a transfer which has failed halfway. No task starts while it is set.
	Mixed string `json:"mixed,omitempty"`
	// Unclaimed is set until a service mounts a volume that a user has imported or restored.
	Unclaimed bool `json:"unclaimed,omitempty"`
	// DisplacedFrom is the agent that had it before drains and rebalances moved it. It is empty if they have not, and after a user
	// has chosen its neighbours with a move. See volume.BelongApart.
	DisplacedFrom volumes.Place `json:"displaced_from,omitzero"`
	// Target is the mount point of an anonymous volume, once a task of its replica has reported it.
	Target string `json:"target,omitempty"`
	// NeedsNoImage is set for an anonymous volume if an image may lack its VOLUME: the file has declared it to the replica's last task,
	// or that task has run without it. It is not set while that is unknown, as after the restore of a snapshot.
	NeedsNoImage bool `json:"needs_no_image,omitempty"`
	// Unreported is set for an anonymous volume that its agent may or may not have. Only a list of that agent's volumes from after
	// this time can tell. Only Volume.SetUnreported and ClearUnreported change it. See volume/unreported.go.
	Unreported time.Time `json:"unreported,omitzero"`
	// LeftAgent is the ID of the agent that had it before its disk appeared at another address. If that ID returns, one of the two
	// disks is a copy. See IsTwin.
	LeftAgent string `json:"left_agent,omitempty"`
	// Pinned keeps it on its agent in a drain.
	Pinned    bool          `json:"pinned,omitempty"`
	OldCopies []api.OldCopy `json:"old_copies,omitempty"` // the oldest first; replaced, never changed in place
	// Data is what the copy on its agent must have. Its ID is empty while the masters have not learned it from that agent.
	Data volumes.Identity `json:"data,omitzero"`
	// LastGeneration is the highest that a transfer has used for it. The next one is higher, also if the clock was wrong then.
	LastGeneration int64 `json:"generation,omitempty"`
	// Unconfirmed has the generations of the copies with which failed transfers may have replaced the data on its agent, the lowest
	// first. It is replaced, never changed in place.
	Unconfirmed []int64 `json:"unconfirmed,omitempty"`
	// Restored describes the data that it has last got from elsewhere. Only Volume.SetRestored changes it.
	Restored Restored `json:"restored,omitzero"`
	// Replaced has the marks of its old copies, the oldest first. It is replaced, never changed in place.
	Replaced []ReplacedMark `json:"replaced,omitempty"`
}

// volumeFormat marks the record of a volume that names its kind and its writers. A master of 0.2.0 converts a record without the mark.
const volumeFormat = 1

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
	// These fields are a volumes.Place. They are empty until the first task is launched.
	Agent string `json:"agent,omitempty"`
	Disk  string `json:"disk,omitempty"`
	Host  string `json:"host,omitempty"`
	Port  int32  `json:"port,omitempty"`
	// Touched is set if a task may have run with the volume. Until then a failed launch frees it from its agent.
	Touched bool `json:"touched,omitempty"`
	// Constraints are the ones that the location of a volume of host paths was last checked against.
	Constraints []spec.Constraint `json:"constraints,omitempty"`
}

// Place returns the agent. It is empty until the first launch.
func (l *Location) Place() volumes.Place {
	return volumes.Place{Agent: l.Agent, Disk: l.Disk, Host: l.Host, Port: l.Port}
}

// SetPlace changes the agent.
func (l *Location) SetPlace(p volumes.Place) {
	l.Agent, l.Disk, l.Host, l.Port = p.Agent, p.Disk, p.Host, p.Port
}

// Names returns its name, and then its aliases.
func (r *VolumeRecord) Names() []string { return append([]string{r.Name}, r.Aliases...) }

// CurrentName returns the name by which users know the volume.
func (r *VolumeRecord) CurrentName() string { return cmp.Or(r.Mounted, r.Name) }

// FormerNames returns all its other names.
func (r *VolumeRecord) FormerNames() []string {
	return slices.DeleteFunc(r.Names(), func(name string) bool { return name == r.CurrentName() })
}

// HasName reports whether a name is its own, or an alias.
func (r *VolumeRecord) HasName(name string) bool {
	return r.Name == name || slices.Contains(r.Aliases, name)
}

// HasData reports whether a task may have written to the volume, or may do so now. v may be nil.
func (v *Volume) HasData() bool { return v != nil && (v.Touched || len(v.Tasks) > 0) }

// HasOrAwaitsData is like HasData, but also true if a user has chosen to restore or to undelete the volume, and that is not done.
func (v *Volume) HasOrAwaitsData() bool { return v.HasData() || v != nil && v.Exists && !v.External }

// HiddenBy reports whether one of some mounts takes the place of an anonymous volume.
func (v *Volume) HiddenBy(mounts []spec.Mount) bool {
	own := func(m spec.Mount) bool { return m.Kind == spec.AnonymousMount && m.Target == v.Target }
	covers := func(m spec.Mount) bool {
		return m.Kind != spec.AnonymousMount && strings.HasPrefix(v.Target+"/", m.Target+"/")
	}
	return !slices.ContainsFunc(mounts, own) && slices.ContainsFunc(mounts, covers)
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

// RetryUsers lets the services that mount the volume start at once. Their tasks may have failed for lack of it. It repeats no command
// that has run.
func (v *Volume) RetryUsers() {
	for _, s := range SortedServices(v.Users) {
		for _, sl := range s.Slots {
			if !sl.hasFailedForGood() {
				sl.Retry()
			}
		}
		s.MarkDirty()
	}
}

func (st *Store) addVolume(r VolumeRecord) *Volume {
	v := &Volume{VolumeRecord: r, store: st, Users: map[*Service]bool{}, Services: map[*Service]bool{}, Tasks: map[*Task]bool{}}
	st.Volumes[v.Name] = v
	st.indexNames(v)
	st.indexRestored(v)
	if v.IsUnreported() {
		st.unreported[v.Name] = v
	}
	return v
}

func (st *Store) indexNames(v *Volume) {
	for _, name := range v.Aliases {
		st.aliases[name] = v
	}
	for _, name := range v.Names() {
		st.anonymous.add(name)
	}
}

func (st *Store) ensureVolume(kind VolumeKind, name, project string) *Volume {
	v := st.Lookup(name)
	if v == nil {
		r := VolumeRecord{Name: st.Resolve(name), Kind: kind, Project: project, Owned: project != "", Format: volumeFormat}
		if current := st.CurrentName(r.Name); current != r.Name {
			r.Mounted = current
		}
		r.Aliases = st.DropUnusedAliases(func(_, own string) bool { return own == r.Name })
		v = st.addVolume(r)
		v.Edit().Created = st.Now
		st.VolumeEmpty(v)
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

// HasRoomForVolume reports whether the team is below MaxVolumes.
func (st *Store) HasRoomForVolume() bool { return len(st.Volumes)+len(st.Trash) < MaxVolumes }

// HasVolume reports whether the core knows a volume.
func (st *Store) HasVolume(name string) bool { return st.Lookup(name) != nil }

// ProjectOf returns the project that has made a volume, or "".
func (st *Store) ProjectOf(volume string) string {
	if v := st.Lookup(volume); v != nil {
		return v.Project
	}
	return ""
}

func (st *Store) dropVolume(v *Volume) {
	delete(st.Volumes, v.Name)
	delete(st.unreported, v.Name)
	delete(st.restored, v.Name)
	st.Compaction.Removed(5)
	for _, name := range v.Names() {
		delete(st.aliases, name)
		st.anonymous.remove(name)
	}
	st.Journal.Put("volume/"+v.Name, nil)
	st.VolumesChanged.Notify()
}

// ForgetVolume deletes the record of a volume that no task mounts.
func (st *Store) ForgetVolume(v *Volume) {
	st.dropVolume(v)
	st.keepAliases(v)
	st.dropMigrations(v.Project)
	st.ReleaseEmptyClaims(v.Project)
	v.RetryUsers()
	for _, s := range SortedServices(v.Users) { // Only a replica's own volume has users. That replica can start elsewhere now.
		s.ClaimVolumes()
		st.ReviveOffers()
	}
}

// IsHostPaths reports whether the volume represents paths of the host.
func (v *Volume) IsHostPaths() bool { return v.Kind == HostPaths }

// Title returns the subject of a sentence about the volume.
func (v *Volume) Title() string {
	if v.IsHostPaths() {
		return "the data in the host's paths"
	}
	if v.Target != "" {
		return fmt.Sprintf("volume %s (%s)", v.CurrentName(), v.Target)
	}
	return "volume " + v.CurrentName()
}

// On reports whether the volume is, or may be, on an agent.
func (v *Volume) On(n *Node) bool { return v.Place().Is(n.Place()) }

// AtFormer returns a copy of the volume with the location Former, which must be set. The caller may only read it.
func (v *Volume) AtFormer() *Volume {
	former := *v
	former.Location = *v.Former
	return &former
}

// IsTwin reports whether an agent has the ID of the volume's disk, although another agent has the data. One of the two disks is a copy
// of the other. The volume stays where a task has last had it, because the data on the other disk is older.
func (v *Volume) IsTwin(n *Node) bool {
	if n.ID == v.Agent || !v.On(n) {
		return false
	}
	own := v.store.Cluster.Nodes[v.Agent]
	return n.ID == v.LeftAgent || own != nil && own.Registered() && !sameAddress(own.Place(), n.Place())
}

// NoteMove sets LeftAgent if the volume is about to get another place with the same disk.
func (v *Volume) NoteMove(to volumes.Place) {
	if v.Disk != "" && v.Disk == to.Disk && v.Agent != to.Agent && !sameAddress(v.Place(), to) {
		v.Edit().LeftAgent = v.Agent
	}
}

// sameAddress reports whether two places have the same host and port. A port of 0 is unknown.
func sameAddress(a, b volumes.Place) bool {
	return a.Host == b.Host && (a.Port == b.Port || a.Port == 0 || b.Port == 0)
}

// Home returns the registered agent that has the volume, or nil.
func (k *Cluster) Home(v *Volume) *Node { return k.Find(v.Place()) }

// Find returns the registered agent at a place, or nil.
func (k *Cluster) Find(p volumes.Place) *Node {
	if p.Agent == "" {
		return nil
	}
	own := k.Nodes[p.Agent]
	if own != nil && !own.Registered() {
		own = nil
	}
	if own != nil && (own.State != Inactive && own.Verdict == Present || p.Disk == "") {
		return own
	}
	for _, n := range k.Sorted() { // The master may list an earlier ID of the disk for a while.
		isKnown := n.Listed || p.Disk == "" // An offer does not name the disk, so it may be that of a new machine at the same address.
		if isKnown && n.Registered() && p.Is(n.Place()) && (own == nil || n.TakesTasks()) {
			return n
		}
	}
	return own
}

// Removed reports whether an operator has removed the machine at a place for good, and its disk is not back under another ID.
func (k *Cluster) Removed(p volumes.Place) bool { return k.gone[p.Agent] && k.Find(p) == nil }

// HasRemoved reports whether Removed can be true for any place.
func (k *Cluster) HasRemoved() bool { return len(k.gone) > 0 }

// Replaces reports whether an agent has the address of a place, but another disk, and no agent elsewhere has that place's disk. The
// address proves nothing, so this is only a reason to wait for a user.
func (k *Cluster) Replaces(n *Node, p volumes.Place) bool {
	if !sameAddress(n.Place(), p) || !n.Registered() || p.Is(n.Place()) {
		return false
	}
	home := k.Find(p)
	return home == nil || home.Host == n.Host && !home.TakesTasks() // The master may list the former agent for a while.
}

// Successor returns the agent that Replaces a place, or nil.
func (k *Cluster) Successor(p volumes.Place) *Node {
	if k.Find(p).TakesTasks() {
		return nil
	}
	for _, n := range k.Sorted() {
		if n.TakesTasks() && k.Replaces(n, p) {
			return n
		}
	}
	return nil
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

// maxEventServices limits api.Event.Services.
const maxEventServices = 16

// AboutVolumes returns e with Services set to the services that mount the given volumes, so that other services don't list the event.
// It returns e unchanged if no volumes are given, or if more than maxEventServices services mount them.
func (st *Store) AboutVolumes(e api.Event, volumes ...string) api.Event {
	found := map[string]bool{}
	for _, name := range volumes {
		for s := range cmp.Or(st.Lookup(name), &Volume{}).Services {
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
