package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/state"
)

// The core does not know which programs form a quorum. Its members may be the replicas of one service, with named or anonymous
// volumes, or separate services. So every replica that writes to data counts as a member, together with all others of its project.
// Package volumemove stops them one at a time, and keeps those on different machines that belong apart.

// HasData reports whether a task belongs to a service that runs for ever, and writes to files that outlive it.
func HasData(t *state.Task) bool { return t.Version.Interruptible && len(t.Writes()) > 0 }

// DataOf returns the volumes to which the slot's replica writes, and which are on an agent. A job has none.
func DataOf(sl *state.Slot) (all []*state.Volume) {
	s := sl.Service
	if sl.Retired || s.Removed || !s.Current.Interruptible {
		return nil
	}
	for _, name := range slices.Concat(sl.Resolve(s.Current.Writes), sl.Kept(s.Current)) {
		if v := s.Store.Volumes[name]; v != nil && v.Agent != "" {
			all = append(all, v)
		}
	}
	return all
}

// IsMember reports whether the slot's replica has data, and should run. One that a user has stopped should not, but one that keeps
// failing, or has given up, should.
func IsMember(sl *state.Slot) bool {
	return !sl.Service.Stopped() && sl.Done != api.Succeeded && len(DataOf(sl)) > 0
}

// HasOwnData reports whether the slot's replica has data, and shares no volume with the other replicas of its service.
func HasOwnData(sl *state.Slot) bool {
	v := sl.Service.Current
	return len(v.Volumes) == len(v.Own) && len(DataOf(sl)) > 0
}

// BelongApart reports whether two replicas with data of one project should be on different machines. The replicas of one service
// should. Separate services should only if they were apart before drains moved them, because their user may want them together.
func BelongApart(a, b *state.Slot) bool {
	ours, theirs := DataOf(a), DataOf(b)
	isShared := func(v *state.Volume) bool { return slices.Contains(theirs, v) }
	switch {
	case len(ours) == 0 || len(theirs) == 0 || a.Service.Parent != b.Service.Parent || slices.ContainsFunc(ours, isShared):
		return false
	case a.Service == b.Service:
		return HasOwnData(a)
	}
	return !a.Service.Store.Cluster.Same(firstPlace(ours), firstPlace(theirs))
}

// firstPlace returns where the volumes of a replica were before drains moved them.
func firstPlace(data []*state.Volume) volumes.Place {
	for _, v := range data {
		if v.DisplacedFrom.Agent != "" {
			return v.DisplacedFrom
		}
	}
	return data[0].Place()
}

// IsDisplaced reports whether drains have taken the data of the slot's replica to another machine.
func IsDisplaced(sl *state.Slot) bool {
	data := DataOf(sl)
	return len(data) > 0 && !sl.Service.Store.Cluster.Same(firstPlace(data), data[0].Place())
}

// ReplicaName returns a text such as "shop/db.2".
func ReplicaName(sl *state.Slot) string { return sl.Service.Title() + "." + strconv.Itoa(sl.Number) }

// DescribeSharing names replicas with data of a service that share a machine although they belong apart. It returns "" if there
// are none. Of two separate services, the one that a drain has moved has the text.
func DescribeSharing(s *state.Service) string {
	const mostNames = 5
	if s.Stopped() || s.Current.Spec.Global {
		return ""
	}
	var crowd []*state.Slot // on one agent
	seen := map[*state.Node][]*state.Slot{}
	var home *state.Node
	for _, sl := range s.Slots {
		if n := homeOfData(sl); n != nil && HasOwnData(sl) {
			seen[n] = append(seen[n], sl)
			if len(seen[n]) > max(len(crowd), 1) {
				crowd, home = seen[n], n
			}
		}
	}
	for _, sl := range s.Slots {
		if n := homeOfData(sl); crowd == nil && n != nil && IsDisplaced(sl) {
			if other := rivalOn(n, sl); other != nil {
				crowd, home = []*state.Slot{sl, other}, n
			}
		}
	}
	if crowd == nil {
		return ""
	}
	var names []string
	for _, sl := range crowd[:min(len(crowd), mostNames)] {
		names = append(names, sl.Service.Name+"."+strconv.Itoa(sl.Number))
	}
	slices.Sort(names)
	if len(crowd) > mostNames {
		names = append(names, fmt.Sprintf("%d more", len(crowd)-mostNames))
	}
	last := len(names) - 1
	return fmt.Sprintf("%s and %s share %s with their data; `mezzo services rebalance %s` separates them if another agent is free",
		strings.Join(names[:last], ", "), names[last], home.Host, s.Project)
}

// homeOfData returns the registered agent that has the data of the slot's replica, or nil.
func homeOfData(sl *state.Slot) *state.Node {
	if data := DataOf(sl); len(data) > 0 {
		return sl.Service.Store.Cluster.Home(data[0])
	}
	return nil
}

// rivalOn returns the first replica with a task on an agent that belongs apart from the slot's, or nil.
func rivalOn(n *state.Node, sl *state.Slot) (first *state.Slot) {
	for t := range n.Tasks {
		other := t.Slot
		if other.Service.Parent != sl.Service.Parent || other.Service.Current.Spec.Global {
			continue
		}
		earlier := first == nil || cmp.Or(state.CompareServices(other.Service, first.Service), cmp.Compare(other.Number, first.Number)) < 0
		if earlier && BelongApart(sl, other) {
			first = other
		}
	}
	return first
}
