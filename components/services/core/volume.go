package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// volume ties services to one agent. It is a named volume of that agent, or a stand-in for the paths of the host
// that one service mounts. It is stored as JSON, and only RemoveVolume deletes it.
type volume struct {
	Name    string    `json:"name"`    // of a stand-in: "PROJECT/SERVICE", which no named volume can have
	Project string    `json:"project"` // empty if a one-off job has made it
	Created time.Time `json:"created,omitzero"`
	location
	Exists bool `json:"exists,omitempty"` // a task was seen running with it, or it is external
	// External is set if Project has declared it external. It stays set once the volume may have data.
	External bool `json:"external,omitempty"`
	// Owned is set if Project has created it or declared it as its own, and External is not set. A record of 0.1.0 may
	// have neither, also for an external volume, until its project is submitted again.
	Owned bool `json:"owned,omitempty"`
	// Former is where a stand-in was before a constraint moved it. It is nil once a task has worked on the new agent.
	Former *location `json:"former,omitempty"`
	// Copies has the hosts on which a restore has found the volume, if it can't tell which is current. No task starts then.
	Copies []string `json:"copies,omitempty"`
	// Mixed is the command that completes a transfer which has failed halfway. No task starts while it is set. See mixed.go.
	Mixed string `json:"mixed,omitempty"`
	// Unclaimed is set while Project is only a guess from the name, because no service has mounted the volume.
	Unclaimed bool `json:"unclaimed,omitempty"`
	// Target is the mount point of an anonymous volume, once a task of its replica has reported it.
	Target string `json:"target,omitempty"`
	// Pinned keeps it on its agent in a drain.
	Pinned    bool          `json:"pinned,omitempty"`
	OldCopies []api.OldCopy `json:"old_copies,omitempty"` // the oldest first; replaced, never changed in place
	// Generation is the highest that a transfer has used for it. The next one is higher, also if the clock was wrong then.
	Generation int64 `json:"generation,omitempty"`

	users    map[*service]bool // the services whose current version mounts it
	services map[*service]bool // those of them that are no one-off jobs, of which there can be thousands
	tasks    map[*task]bool    // the tasks that mount it
}

// location says which agent has a volume.
type location struct {
	// Agent is empty until the first task is launched. An agent gets a new ID in a maintenance, and keeps its volumes.
	// So an agent with the same Host and Port may run the tasks too. Its disk may be new, so it must not create a
	// volume that may have data.
	Agent string `json:"agent,omitempty"`
	Host  string `json:"host,omitempty"`
	Port  int32  `json:"port,omitempty"`
	// Touched is set if a task may have run with the volume. Until then a failed launch frees it from its agent.
	Touched bool `json:"touched,omitempty"`
	// Constraints are the ones that the location of a stand-in was last checked against.
	Constraints []spec.Constraint `json:"constraints,omitempty"`
}

func newVolume(name, project string) *volume {
	return &volume{Name: name, Project: project, users: map[*service]bool{}, services: map[*service]bool{}, tasks: map[*task]bool{}}
}

// volume returns the volume with that name, and adds it if it is unknown.
func (c *Core) volume(name, project string) *volume {
	if c.volumes[name] == nil {
		c.volumes[name] = newVolume(name, project)
		c.volumes[name].Created = c.now
		c.volumes[name].Owned = project != ""
		c.images.anonymous.add(name)
		c.saveVolume(c.volumes[name])
	}
	return c.volumes[name]
}

// VolumeExists returns a function that reports whether an agent is known to have a named volume, so that no task creates it.
func VolumeExists(c *Core) func(name string) bool {
	return func(name string) bool {
		v := c.volumes[name]
		return v != nil && v.Exists && v.Touched
	}
}

func (c *Core) saveVolume(v *volume) {
	c.store.put("volume/"+v.Name, v)
	c.keeper.Changed()
}

// forgetVolume deletes the record of a volume that no task mounts.
func forgetVolume(c *Core, v *volume) {
	delete(c.volumes, v.Name)
	c.compaction.removed += 5
	c.images.anonymous.remove(v.Name)
	c.store.put("volume/"+v.Name, nil)
	c.keeper.Changed()
	for _, s := range sortedServices(v.users) { // Only an anonymous volume has users. Its replica can start elsewhere now.
		s.claimVolumes()
		for _, sl := range s.slots {
			sl.retry()
		}
		s.unsettle()
		c.stale = true
	}
}

func (v *volume) standIn() bool { return strings.Contains(v.Name, "/") }

// title returns the subject of a sentence about the volume.
func (v *volume) title() string {
	if v.standIn() {
		return "the data in the host's paths"
	}
	if v.Target != "" {
		return fmt.Sprintf("volume %s (%s)", v.Name, v.Target)
	}
	return "volume " + v.Name
}

// on reports whether the volume is, or may be, on an agent.
func (v *volume) on(n *node) bool { return v.Agent == n.ID || v.Host == n.Host && v.Port == n.port }

// home returns the registered agent that has the volume, or nil.
func (k *cluster) home(v *volume) *node {
	if n := k.nodes[v.Agent]; n != nil && n.registered() {
		return n
	}
	for _, n := range k.sorted() {
		if n.registered() && v.on(n) {
			return n
		}
	}
	return nil
}

// claimVolumes makes the service a user of the volumes of its current version, and of no others.
func (s *service) claimVolumes() {
	for _, v := range s.volumes {
		delete(v.users, s)
		delete(v.services, s)
	}
	s.core.compaction.removed += 2 * len(s.volumes)
	s.volumes = nil
	if s.Removed {
		return
	}
	project, _ := origin(s)
	for _, name := range volumesOf(s, s.current) {
		v := s.core.volume(name, project)
		if v.Unclaimed && s.OneOff == nil {
			v.Project, v.Unclaimed = s.Project, false
			s.core.saveVolume(v)
		}
		v.users[s] = true
		if s.OneOff == nil {
			v.services[s] = true
		}
		s.volumes = append(s.volumes, v)
	}
}

// recordOwnership stores which of its volumes a project that was just submitted owns, and which are external.
func recordOwnership(c *Core, project *spec.Project) {
	declaredExternal := map[string]bool{}
	for _, v := range project.Volumes {
		declaredExternal[v.Name] = v.External
	}
	for i := range project.Services {
		for _, v := range c.service(project.Name, project.Services[i].Name).volumes {
			external := declaredExternal[v.Name] || v.External && v.Touched
			changed := v.External != external || v.Owned == external
			if v.Project == project.Name && changed {
				v.External, v.Owned = external, !external
				c.saveVolume(v)
			}
		}
	}
}

// group returns the services that must share an agent with a task of a version in the slot, whose service is the first.
// anchor is a volume of the group that is on an agent already, one of the task's own if possible, or nil.
// Both are nil if the group has other services, and mayGrow is false. See effort.
func (sl *slot) group(v *version, mayGrow bool) (members []*service, anchor *volume) {
	s, c := sl.service, sl.service.core
	members = []*service{s}
	seen := map[*service]bool{s: true}
	var todo nameQueue
	todo.add(sl.volumes(v)...)
	for name := range todo.all {
		vol := c.volume(name, s.Project)
		if vol.Agent != "" {
			return members, vol
		}
		known := len(members)
		for other := range vol.services {
			if seen[other] {
				continue
			}
			if !mayGrow {
				return nil, nil
			}
			seen[other] = true
			members = append(members, other)
		}
		slices.SortFunc(members[known:], compareServices)
		c.cluster.effort.add(len(vol.services))
		for _, other := range members[known:] {
			c.cluster.effort.add(memberEffort + len(other.current.volumes))
			todo.add(forSlot(other.current.volumes, numberIn(other.current, vol.Name))...)
		}
	}
	return members, nil
}

// writer returns a task that must end before the slot may start a task of a version on an agent, or nil. Replicas
// and services that mount one volume share it on purpose, but a task never shares it with its own replacement.
func (sl *slot) writer(v *version, n *node) (first *task) {
	for _, name := range sl.volumes(v) {
		vol := sl.service.core.volumes[name]
		for t := range vol.tasks {
			leaves := t.slot == sl || t.slot.Retired || !vol.users[t.slot.service] || gave(t.slot.service, t.version, name, sl.service)
			if leaves && t.node == n && slices.Contains(t.writes(), name) && (first == nil || t.ID < first.ID) {
				first = t
			}
		}
	}
	if first == nil {
		return removedWriter(v, n)
	}
	return first
}

// placeVolumes ties the volumes of a new task to its agent, and returns the names of those that must exist there.
func (t *task) placeVolumes() (existing []string) {
	c := t.slot.service.core
	for _, name := range t.volumes() {
		v := c.volumes[name]
		if v.Agent == "" {
			v.Agent, v.Host, v.Port = t.Agent, t.Host, t.node.port
			c.saveVolume(v)
			c.report(api.Event{Kind: api.VolumeEvent, Scope: t.slot.service.scope(), Message: fmt.Sprintf("%s is on %s", v.title(), v.Host)})
			c.stale = true // The other services of its group need that agent now.
		}
		// A task of the agent's earlier ID may have run unseen. With the same ID, the agent still has the same work_dir.
		unseen := v.Touched && v.Agent != t.Agent
		for other := range v.tasks {
			unseen = unseen || other.Agent != t.Agent
		}
		if !v.standIn() && (v.Exists || unseen) {
			existing = append(existing, name)
		}
	}
	return existing
}

// useVolumes records that a task runs, which proves that its volumes are on its agent.
func (t *task) useVolumes() {
	c := t.slot.service.core
	for _, name := range t.volumes() {
		v := c.volumes[name]
		if v.left(t) {
			continue
		}
		v.Agent, v.Host, v.Touched, v.Exists = t.Agent, t.Host, true, true
		if t.node.port != 0 {
			v.Port = t.node.port
		}
		c.saveVolume(v)
		// Lost tasks of the agent's earlier ID have ended: an agent kills them before it takes a new one.
		var earlier []*task
		for other := range v.tasks {
			if other.lost() && other.Agent != t.Agent {
				earlier = append(earlier, other)
			}
		}
		slices.SortFunc(earlier, func(a, b *task) int { return strings.Compare(a.ID, b.ID) })
		for _, other := range earlier {
			other.forget()
		}
	}
}

// releaseVolumes frees the volumes of an ended task from its agent, if it is certain that they have no data.
func (t *task) releaseVolumes(how ending) {
	c := t.slot.service.core
	for _, name := range t.volumes() {
		v := c.volumes[name]
		switch {
		case v.Touched || v.left(t):
			continue
		case how != unlaunched && how != dropped:
			v.Touched = true
		case len(v.tasks) == 0:
			v.Agent, v.Host, v.Port = "", "", 0
		}
		c.saveVolume(v)
	}
}
