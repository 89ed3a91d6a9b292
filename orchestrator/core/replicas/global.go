package replicas

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/orchestrator/core/outage"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/workload"
)

// global is the workload.Kind of a service with one replica on each agent.
type global struct {
	controller
	volumes *volume.Manager
}

// NewGlobal returns the controller of a service with one replica on each agent.
func NewGlobal(s *state.Service, volumes *volume.Manager, placer *placement.Placer, reporter *status.Reporter) state.Controller {
	return workload.New(s, &global{controller{s, placer, reporter}, volumes})
}

func (c *global) Replicas(*state.Version) int { return max(c.service.Counts.Slots, 1) }

// FitSlots gives a global service one slot on each agent that it may use.
func (c *global) FitSlots() {
	s := c.service
	k := &s.Store.Cluster
	if !k.Known {
		return
	}
	v := s.Current
	if stable := s.Stable(); stable != nil && s.Rollout.Held() {
		v = stable
	}
	has, anonymous := map[string]bool{}, anonymousNumbers(s)
	var vacated []string
	var absent []state.AbsentReplica
	s.RetireSlots(func(sl *state.Slot) bool {
		n := k.Nodes[sl.Agent]
		alive := sl.HasReachableTask()
		if len(sl.Tasks) == 0 && isMisnumbered(sl, anonymous[n]) {
			return true
		}
		has[sl.Agent] = true
		if n != nil && placement.Misplaced(v, n) {
			return s.WhyCannotLaunch() == ""
		}
		usable := n != nil && (n.State == state.Active || n.State == state.RestartsOnly || awaitsAgent(sl, n))
		if !alive && !usable && n != nil && n.State != state.Draining {
			vacated = append(vacated, n.ID)
		}
		if !alive && !usable && volume.IsMember(sl) {
			absent = append(absent, state.AbsentReplica{Agent: sl.Agent, Number: sl.Number})
		}
		return !alive && !usable || isSuperseded(sl)
	})
	machines := c.volumes.Machines(s)
	var numbers *slotNumbers
	for _, n := range k.Sorted() {
		if !has[n.ID] && takesReplica(s, n) && n.Listed && placement.Eligible(v, n) {
			if numbers == nil {
				numbers = newSlotNumbers(s, machines, anonymous)
			}
			sl := s.AddSlot(numbers.next(n), n.ID)
			has[n.ID] = true
			if !s.Rollout.InProgress() { // A reboot may have ended the agent's earlier slot.
				outage.Interrupt(sl, "")
			}
		}
	}
	noteVacated(s, vacated, has)
	noteAbsent(s, v, absent)
	for _, sl := range s.Slots {
		for _, version := range []*state.Version{s.Stable(), sl.AheadVersion(), s.Current} { // A held update leaves it an earlier one.
			if version != nil && !sl.Retired && !s.RecordsUnreliable() {
				machines.Claim(sl, version)
			}
		}
	}
}

// takesReplica reports whether an agent may get a slot of a global service. One whose health check fails gets only the slot that it
// has lost, as in a reboot.
func takesReplica(s *state.Service, n *state.Node) bool {
	return n.State == state.Active || n.State == state.RestartsOnly && slices.Contains(s.Vacated, n.ID)
}

// maxVacated limits state.ServiceRecord.Vacated. A forgotten agent gets its replica when its health check passes.
const maxVacated = 256

// noteVacated adds agents to s.Vacated, and removes those that have a slot again. has contains the agents with a slot, old or new.
func noteVacated(s *state.Service, vacated []string, has map[string]bool) {
	all := append(slices.DeleteFunc(slices.Clone(s.Vacated), func(id string) bool { return has[id] }), vacated...)
	if all = all[max(len(all)-maxVacated, 0):]; !slices.Equal(all, s.Vacated) {
		s.Edit().Vacated = all
	}
}

// noteAbsent adds replicas to s.Absent, and removes those that are back, or that will not return: their agent is gone, does not suit
// the version v, or has a new ID. One entry is enough to hold up a drain, so it keeps at most maxVacated.
func noteAbsent(s *state.Service, v *state.Version, added []state.AbsentReplica) {
	if len(s.Absent)+len(added) == 0 {
		return
	}
	k := &s.Store.Cluster
	agents, machines := map[string]bool{}, map[string]bool{} // those with a slot
	machineOf := func(n *state.Node) string { return cmp.Or(n.Disk, n.Host) }
	for _, sl := range s.Slots {
		if n := k.Nodes[sl.Agent]; n != nil && !sl.Retired {
			agents[n.ID], machines[machineOf(n)], machines[n.Host] = true, true, true
		}
	}
	all := slices.DeleteFunc(slices.Concat(s.Absent, added), func(a state.AbsentReplica) bool {
		n := k.Nodes[a.Agent]
		return n == nil || n.State == state.Unlisted || placement.Misplaced(v, n) || agents[n.ID] || !n.Registered() && machines[machineOf(n)]
	})
	if all = all[max(len(all)-maxVacated, 0):]; !slices.Equal(all, s.Absent) {
		s.Edit().Absent = all
	}
}

// agentPatience is how long a replica that is due to start keeps its capacity on an inactive agent. That covers an agent's restart.
const agentPatience = 15 * time.Second

// awaitsAgent reports whether a slot keeps its capacity on an agent that takes no tasks now, but is probably just reconnecting. A
// new slot would have no claim to that capacity, so a job could take it.
func awaitsAgent(sl *state.Slot, n *state.Node) bool {
	switch {
	case sl.Room == nil || n.Verdict >= state.Missing:
		return false
	case n.State == state.Inactive: // It may also be deactivated for good.
		return !sl.Service.DueOrRequeue(state.Latest(sl.Room.Freed, sl.NotBefore).Add(agentPatience))
	}
	return n.State == state.Away
}

// isSuperseded reports whether the disk of a slot has a new agent ID. An agent ends its tasks before it takes one.
func isSuperseded(sl *state.Slot) bool {
	own := sl.Service.Store.Cluster.Nodes[sl.Agent]
	if own == nil || own.TakesTasks() || own.Disk == "" || !sl.Service.HasOwnVolumes() {
		return false
	}
	return slices.ContainsFunc(sl.Service.Store.Cluster.Sorted(), func(n *state.Node) bool {
		return n != own && n.Disk == own.Disk && n.TakesTasks()
	})
}

// anonymousNumbers returns the lowest number of each agent's anonymous volumes. Those that have belonged to the machine come before
// any that were moved there, and those before the ones on its former disk.
func anonymousNumbers(s *state.Service) map[*state.Node]int {
	k := &s.Store.Cluster
	own, moved, former := map[*state.Node]int{}, map[*state.Node]int{}, map[*state.Node]int{}
	s.Store.EachAnonymous(s.Project, s.Name, func(number int, v *state.Volume) {
		if n := k.Successor(v.Place()); n != nil && v.Machine {
			former[n] = cmp.Or(former[n], number)
		} else if n := k.Home(v); n != nil && v.Machine {
			own[n] = cmp.Or(own[n], number)
		} else if n != nil {
			moved[n] = cmp.Or(moved[n], number)
		}
	})
	maps.Copy(former, moved)
	maps.Copy(former, own)
	return former
}

// isMisnumbered reports whether a slot would miss the anonymous volumes of its agent, which have a number, or waits for those of
// another agent. number is 0 if its agent has none.
func isMisnumbered(sl *state.Slot, number int) bool {
	s := sl.Service
	if number == sl.Number || !s.Current.Spec.KeepsVolumes() {
		return false
	}
	kept := sl.Kept(s.Current)
	elsewhere := func(name string) bool {
		home := s.Store.Cluster.Home(s.Store.Volumes[name])
		return home.TakesTasks() && home.ID != sl.Agent
	}
	return len(kept) == 0 && number > 0 || slices.ContainsFunc(kept, elsewhere)
}

// slotNumbers chooses the numbers of new slots. The number of a slot names its anonymous volumes, so an agent with such volumes
// gets theirs. Any other agent gets that of its per-replica volume if it is free, because programs see it.
type slotNumbers struct {
	service   *state.Service
	machines  *volume.Machines
	used      map[int]bool        // the numbers that slots have, or that next has returned
	anonymous map[*state.Node]int // the result of anonymousNumbers
	stopping  map[*state.Node]int // the number under which a stopping task may still report an anonymous volume on each agent
	last      int                 // the highest number that next has considered for an agent without volumes
}

func newSlotNumbers(s *state.Service, machines *volume.Machines, anonymous map[*state.Node]int) *slotNumbers {
	a := &slotNumbers{service: s, machines: machines, used: map[int]bool{}, anonymous: anonymous, stopping: map[*state.Node]int{}}
	for _, sl := range s.Slots {
		a.used[sl.Number] = a.used[sl.Number] || !sl.Retired
	}
	s.Store.EachAnonymous(s.Project, s.Name, func(number int, _ *state.Volume) { a.used[number] = true })
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if !a.used[sl.Number] && t.Version.Spec.KeepsVolumes() && (t.Unwritten || t.Running.IsZero()) {
				a.used[sl.Number], a.stopping[t.Node] = true, sl.Number
			}
		}
	}
	return a
}

// next returns the number for a slot on an agent, and marks it as used.
func (a *slotNumbers) next(n *state.Node) int {
	if number := cmp.Or(a.anonymous[n], a.stopping[n]); number > 0 {
		return number
	}
	own := a.service.Current.Own
	for _, source := range own {
		if found := a.machines.NumbersOn(source, n); len(found) == 1 && !a.used[found[0]] {
			a.used[found[0]] = true
			return found[0]
		}
	}
	taken := func(source string) bool { return a.machines.Taken(source, a.last) }
	for a.last++; a.used[a.last] || slices.ContainsFunc(own, taken); {
		a.last++
	}
	a.used[a.last] = true
	return a.last
}
