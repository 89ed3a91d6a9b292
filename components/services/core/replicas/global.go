package replicas

import (
	"maps"
	"slices"

	"mezzo/api/services/spec"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/status"
	"mezzo/components/services/core/volume"
	"mezzo/components/services/core/workload"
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
	has := map[string]bool{}
	s.RetireSlots(func(sl *state.Slot) bool {
		n := k.Nodes[sl.Agent]
		alive := sl.HasReachableTask()
		has[sl.Agent] = true
		if n != nil && placement.Misplaced(v, n) {
			return s.Blocked() == ""
		}
		return !alive && (n == nil || n.State != state.Active)
	})
	var numbers *agentNumbers
	for _, n := range k.Sorted() {
		if !has[n.ID] && n.State == state.Active && placement.Eligible(v, n) {
			if numbers == nil {
				numbers = c.newAgentNumbers(nil)
			}
			s.AddSlot(numbers.next(n), n.ID)
		}
	}
	c.matchNumbers()
}

// matchNumbers renumbers the slots of a global service, so that each one mounts the volumes on its own agent.
// Numbers and volumes can stop matching while the service runs a version without per-replica volumes: an agent can get a new slot,
// and a drain can move a volume.
//
// A slot is wrong if none of its volumes is on its agent, and either its number belongs to a volume elsewhere or its agent has a volume
// with an unused number. matchNumbers renumbers all wrong slots or none. Otherwise a slot could find its number taken, and start with
// an empty volume. A wrong slot whose agent has a per-replica volume waits, and starts no task until it has that volume's number.
// Outside a rollout, matchNumbers renumbers only if a slot waits.
func (c *global) matchNumbers() {
	s := c.service
	awaited := map[*state.Slot]int{}
	defer func() {
		for _, sl := range s.Slots {
			if sl.AwaitedNumber != awaited[sl] {
				s.Store.ReviveOffers()
			}
			sl.AwaitedNumber = awaited[sl]
		}
	}()
	if len(s.Current.Own) == 0 {
		return
	}
	nodes, apart := s.Store.Cluster.Nodes, map[*state.Slot]bool{} // apart: the slots with none of their own volumes on their agent
	for _, sl := range s.Slots {
		isBeside := func(name string) bool {
			vol, n := s.Store.Volumes[name], nodes[sl.Agent]
			placed := vol != nil && vol.Agent != ""
			return placed && n != nil && vol.On(n)
		}
		if !sl.Retired && !slices.ContainsFunc(sl.OwnVolumes(s.Current), isBeside) {
			apart[sl] = true
		}
	}
	if len(apart) == 0 {
		return
	}
	numbers := c.newAgentNumbers(apart)
	var wrong []*state.Slot
	for _, sl := range s.Slots {
		switch n := nodes[sl.Agent]; {
		case !apart[sl]:
		case numbers.named[n] > 0:
			wrong, awaited[sl] = append(wrong, sl), numbers.named[n]
		case numbers.reserved[sl.Number] || numbers.had[n] > 0:
			wrong = append(wrong, sl)
		default:
			numbers.used[sl.Number] = true
		}
	}
	if len(awaited) > 0 { // Check again soon: a change of a volume reconciles only the services that mount it, and this one may not.
		s.RequeueAt(s.Store.Now.Add(state.UnplacedTime))
	}
	wanted := len(awaited) > 0 || s.Rollout.InProgress()
	held := s.Held() || s.Rollout.Held()
	mustWait := held || numbers.unsure || slices.ContainsFunc(wrong, keepsNumber)
	if !wanted || mustWait || s.Postponed() {
		return
	}
	for _, sl := range wrong {
		sl.Edit().Number = numbers.next(nodes[sl.Agent])
	}
	clear(awaited)
}

// keepsNumber reports whether matchNumbers must not change the slot's number now.
func keepsNumber(sl *state.Slot) bool {
	n := sl.Service.Store.Cluster.Nodes[sl.Agent]
	starts := func(t *state.Task) bool { return t.Running.IsZero() } // a starting task may still report anonymous volumes
	active := n != nil && n.State == state.Active
	return !active || dependsOnNumber(sl) || slices.ContainsFunc(sl.Tasks, starts)
}

// agentNumbers chooses the numbers of the slots of a global service. An agent gets the lowest unused number of its volumes.
// If there is none, it gets a number that no slot and no volume on an agent has.
type agentNumbers struct {
	used     map[int]bool        // the numbers that slots have, or that next has returned
	reserved map[int]bool        // the numbers of the volumes that are on an agent
	had      map[*state.Node]int // the lowest unused number of each agent's volumes
	named    map[*state.Node]int // like had, but ignores anonymous volumes
	last     int                 // the highest number that next has considered for an agent without volumes
	unsure   bool                // a volume with an unused number is in a transfer, or it is not known which copy counts
}

// newAgentNumbers collects the numbers of a service's slots and volumes. It treats the numbers of the slots in changeable, which may
// be nil, as unused.
func (c *global) newAgentNumbers(changeable map[*state.Slot]bool) *agentNumbers {
	s := c.service
	a := &agentNumbers{used: map[int]bool{}, reserved: map[int]bool{}, had: map[*state.Node]int{}}
	for _, sl := range s.Slots {
		if !sl.Retired && !changeable[sl] {
			a.used[sl.Number] = true
		}
	}
	reserve := func(number int, vol *state.Volume) {
		a.reserved[number] = true
		if a.used[number] {
			return
		}
		a.unsure = a.unsure || c.volumes.InFlux(vol)
		if n := s.Store.Cluster.Home(vol); n != nil && (a.had[n] == 0 || number < a.had[n]) {
			a.had[n] = number
		}
	}
	for _, own := range s.Current.Own {
		for name, vol := range s.Store.Volumes {
			if number := spec.SlotOf(own, name); number > 0 && vol.Agent != "" {
				reserve(number, vol)
			}
		}
	}
	a.named = maps.Clone(a.had)
	s.Store.EachAnonymous(s.Project, s.Name, reserve)
	return a
}

// next returns the number for a slot on an agent, and marks it as used.
func (a *agentNumbers) next(n *state.Node) int {
	number := a.had[n]
	if number == 0 || a.used[number] {
		for a.last++; a.used[a.last] || a.reserved[a.last]; {
			a.last++
		}
		number = a.last
	}
	a.used[number] = true
	return number
}
