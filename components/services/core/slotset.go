package core

import (
	"cmp"
	"slices"
)

// slotSet decides which slots a service has. It adds, retires and deletes them.
type slotSet struct{ *service }

func (s *service) slotSet() slotSet { return slotSet{s} }

// add appends a slot that has no task yet.
func (s slotSet) add(number int) *slot {
	s.lastSlot++
	sl := &slot{slotRecord: slotRecord{ID: s.lastSlot, Number: number}, service: s.service, key: s.key("slot", s.lastSlot)}
	s.slots = append(s.slots, sl)
	return sl
}

// numbers returns a function that yields the numbers that no slot has, from 1.
func (s slotSet) numbers() func() int {
	taken := map[int]bool{}
	for _, sl := range s.slots {
		taken[sl.Number] = taken[sl.Number] || !sl.Retired
	}
	last := 0
	return func() int {
		last++
		for taken[last] {
			last++
		}
		return last
	}
}

// retire gives up the slots that selected returns true for.
func (s slotSet) retire(selected func(*slot) bool) {
	for _, sl := range s.slots {
		if !sl.Retired && selected(sl) && !s.postponed() {
			sl.retire()
		}
	}
}

// fitToReplicas adds or retires slots until there are as many as replicas.
func (s slotSet) fitToReplicas() {
	missing := s.Replicas
	for _, sl := range s.slots {
		if !sl.Retired {
			missing--
		}
	}
	if missing > 0 {
		next := s.numbers()
		for range missing {
			s.add(next())
		}
	}
	if missing < 0 {
		surplus := s.surplus(-missing)
		s.retire(func(sl *slot) bool { return surplus[sl] })
	}
	closeGaps(s)
}

// fitToAgents gives a global service one slot on each agent that it may use.
func (s slotSet) fitToAgents() {
	k := &s.core.cluster
	if !k.known {
		return
	}
	v := s.current
	if stable := s.version(s.Stable); stable != nil && s.Rollout.held() {
		v = stable
	}
	has := map[string]bool{}
	s.retire(func(sl *slot) bool {
		n := k.nodes[sl.Agent]
		alive := slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.lost() })
		has[sl.Agent] = true
		if n != nil && n.registered() && v.constraints.Unmet(&n.Agent) != "" {
			return s.blocked() == ""
		}
		return !alive && (n == nil || n.state != active)
	})
	var numbers *agentNumbers
	for _, n := range k.sorted() {
		if !has[n.ID] && n.state == active && v.constraints.Unmet(&n.Agent) == "" {
			if numbers == nil {
				numbers = newAgentNumbers(s, nil)
			}
			s.add(numbers.next(n)).Agent = n.ID
		}
	}
	matchNumbers(s)
}

// sweep deletes the retired slots whose tasks have ended. A lost task matters only if it is binding.
func (s slotSet) sweep() {
	before := len(s.slots)
	s.slots = slices.DeleteFunc(s.slots, func(sl *slot) bool {
		if !sl.Retired || s.postponed() {
			return false
		}
		for _, t := range sl.Tasks {
			t.askIfSilent()
			if t.lost() && !t.binding() {
				t.giveUp()
			}
		}
		if len(sl.Tasks) == 0 && sl.stored {
			s.core.store.put(sl.key, nil)
		}
		return len(sl.Tasks) == 0
	})
	s.core.compaction.removed += before - len(s.slots)
}

// surplus returns the n slots to give up: first those that serve least, then those in the most crowded places.
// If the tasks depend on their numbers, as anonymous volumes do, the highest ones go.
func (s slotSet) surplus(n int) map[*slot]bool {
	type entry struct {
		slot               *slot
		worth, zone, agent int
	}
	var entries []entry
	onAgent := map[*node]int{}
	zones := map[*slot]string{}
	for _, sl := range s.slots {
		if sl.Retired {
			continue
		}
		e := entry{slot: sl}
		for _, t := range sl.Tasks {
			if t.available() && e.worth < 2 {
				onAgent[t.node]++
				zones[sl] = t.node.Zone
				e.worth, e.agent = 2, onAgent[t.node]
			} else if !t.Stopping && !t.lost() {
				e.worth = max(e.worth, 1)
			}
		}
		entries = append(entries, e)
	}
	// Number the replicas of each zone, with the first replica of every agent before the second of any.
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.agent, b.agent) })
	inZone := map[string]int{}
	for i, e := range entries {
		if e.agent > 0 {
			inZone[zones[e.slot]]++
			entries[i].zone = inZone[zones[e.slot]]
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if s.current.numbered || s.current.spec.KeepsVolumes() && len(anonymousOf(s.service)) > 0 {
			return cmp.Compare(b.slot.Number, a.slot.Number)
		}
		return cmp.Or(cmp.Compare(a.worth, b.worth), cmp.Compare(b.zone, a.zone), cmp.Compare(b.slot.Number, a.slot.Number))
	})
	chosen := map[*slot]bool{}
	for _, e := range entries[:n] {
		chosen[e.slot] = true
	}
	return chosen
}
