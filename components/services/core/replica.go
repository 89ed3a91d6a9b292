package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// A replica keeps its number for as long as it has its slot, unless closeGaps or matchNumbers changes it. A volume whose name has
// spec.SlotPlaceholder is one volume for each number: with three replicas, "data-{{.Task.Slot}}" stands for data-1, data-2 and data-3.
// A version has the name with the placeholder. Slots and tasks have the real names, and each of those is an ordinary volume.
//
// Such replicas are usually the members of a database, which survives only while most of them run. So they wait longer
// for an agent of their own, and an update stops none of them while another one is down.

// memberPatience replaces patienceTime for replicas with volumes of their own, because they stay where they first start.
const memberPatience = 15 * time.Second

// forSlot returns the real names of a version's volumes for the replica with a number. For the number 0 it returns
// those that all replicas share. The result must not be changed.
func forSlot(names []string, number int) []string {
	if !slices.ContainsFunc(names, spec.PerReplica) {
		return names
	}
	var filled []string
	for _, name := range names {
		if number > 0 || !spec.PerReplica(name) {
			filled = append(filled, spec.ForSlot(name, number))
		}
	}
	return filled
}

// volumes returns the names of the volumes that a task of a version mounts in this slot.
func (sl *slot) volumes(v *version) []string {
	return withKept(forSlot(v.volumes, sl.Number), sl.kept(v))
}

// volumes returns the names of the volumes that the task mounts.
func (t *task) volumes() []string {
	return withKept(forSlot(t.version.volumes, t.slot.Number), strings.Fields(t.Kept))
}

// writes returns those of its volumes that the task can change.
func (t *task) writes() []string {
	return withKept(forSlot(t.version.writes, t.slot.Number), strings.Fields(t.Kept))
}

// volumesOf returns the real names of the volumes that the service needs with a version. They may repeat.
func volumesOf(s *service, v *version) []string {
	if len(v.own)+len(anonymousOf(s)) == 0 {
		return v.volumes
	}
	names := slices.Clip(forSlot(v.volumes, 0))
	if v.spec.Job != nil { // It has no slots between its runs.
		return append(names, forSlots(v.own, v.spec.MostNumbers())...)
	}
	for _, sl := range wantedSlots(s) {
		names = append(names, withKept(forSlot(v.own, sl.Number), sl.kept(v))...)
	}
	return names
}

// wantedSlots returns the slots of a service that is not a job, without those that are retired or surplus. Surplus slots remain
// until the service is settled and not halted. No limit covers the volumes that they would have with the current version.
func wantedSlots(s *service) []*slot {
	all := slices.DeleteFunc(slices.Clone(s.slots), func(sl *slot) bool { return sl.Retired })
	if s.current.spec.Global || len(all) <= s.Replicas {
		return all
	}
	slices.SortFunc(all, func(a, b *slot) int { return cmp.Compare(a.Number, b.Number) })
	return all[:s.Replicas]
}

// numberIn returns the number of the replica that has a volume for itself with a version, or 0.
func numberIn(v *version, name string) (number int) {
	for _, own := range v.own {
		number = max(number, spec.SlotOf(own, name))
	}
	return number
}

// forSlots returns the real names of volumes for the replicas from 1 to count. They may repeat.
func forSlots(names []string, count int) (all []string) {
	for number := 1; number <= count; number++ {
		all = append(all, forSlot(names, number)...)
	}
	return all
}

// ownVolumes returns the names of the volumes of which each replica has its own.
func ownVolumes(s *spec.Service) []string {
	return slices.DeleteFunc(s.Task.Volumes(), func(name string) bool { return !spec.PerReplica(name) })
}

// mostNumbers returns the highest number that the replicas of a spec are expected to have.
func mostNumbers(k *cluster, s *spec.Service) int {
	if s.Global {
		return len(k.nodes)
	}
	return s.MostNumbers()
}

// countOf returns Launch.Replicas for a task of a version in a slot.
func countOf(sl *slot, v *version) int {
	switch s := sl.service; {
	case s.OneOff != nil:
		return 0
	case v.spec.Global:
		return max(s.census.slots, 1)
	case v.spec.Job != nil:
		return v.spec.Job.Completions
	default:
		return s.Replicas
	}
}

// newOwnVolumes returns how many volumes the core may have to add if a service gets a spec and a number of replicas. It refuses
// replicas that would have too many. The stable version counts too, because replicas get that one while an update waits or after
// it has failed. s is the existing service, or nil.
func newOwnVolumes(p *proposal, s *service, next *spec.Service, replicas int) int {
	own, count := ownVolumes(next), mostNumbers(&p.core.cluster, next)
	var stable []string
	if !next.Global && next.Job == nil {
		count = mostReplicas(next, replicas)
		if s != nil && !s.Removed && s.version(s.Stable) != nil {
			stable = s.version(s.Stable).own
		}
		if len(own)*count > spec.MaxVolumes {
			p.refuse(errs.Exhausted, next.Name, "its replicas would have %d volumes, and the limit is %d", len(own)*count, spec.MaxVolumes)
			return 0
		}
		if len(stable)*count > spec.MaxVolumes {
			p.refuse(errs.Exhausted, next.Name, "its replicas would have %d volumes after a return to version %d, and the limit is %d; "+
				"add the replicas after the update has succeeded", len(stable)*count, s.Stable, spec.MaxVolumes)
			return 0
		}
	}
	both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(own, stable))))
	return len(slices.DeleteFunc(forSlots(both, count), p.core.HasVolume))
}

// home returns the registered agent that has a volume of the slot's own, or nil.
func (sl *slot) home(v *version) *node {
	c := sl.service.core
	for _, name := range withKept(forSlot(v.own, sl.Number), sl.kept(v)) {
		if vol := c.volumes[name]; vol != nil && vol.Agent != "" {
			return c.cluster.home(vol)
		}
	}
	return nil
}

// startEmpty gives a replica a new volume in place of its own, which was removed.
func startEmpty(s *service, volume string) {
	s.claimVolumes()
	for _, sl := range s.slots {
		if !sl.Retired && sl.Number == numberIn(s.current, volume) {
			sl.retry()
		}
	}
	s.unsettle()
	s.core.stale = true
}

// closeGaps gives the replicas the numbers from 1 to their count, when a version begins to depend on them. Gaps remain
// from scaling down with an earlier version, whose tasks don't mind a new number.
func closeGaps(s slotSet) {
	if !s.current.numbered || s.held() {
		return
	}
	var next func() int
	for _, sl := range s.slots {
		if sl.Retired || sl.Number <= s.Replicas || sl.dependsOnNumber() {
			continue
		}
		if next == nil {
			next = s.numbers()
		}
		if number := next(); number < sl.Number && !s.postponed() {
			sl.Number = number
			sl.save()
		}
	}
}

// dependsOnNumber reports whether a task or an anonymous volume of the slot depends on its number.
func (sl *slot) dependsOnNumber() bool {
	depends := func(t *task) bool { return t.version.numbered || hasAnonymous(t) }
	return slices.ContainsFunc(sl.Tasks, depends) || len(sl.kept(sl.service.current)) > 0
}

// matchNumbers renumbers the slots of a global service, so that each one mounts the volumes on its own agent.
// Numbers and volumes can stop matching while the service runs a version without per-replica volumes: an agent can get a new slot,
// and a drain can move a volume.
//
// A slot is wrong if none of its volumes is on its agent, and either its number belongs to a volume elsewhere or its agent has a volume
// with an unused number. matchNumbers renumbers all wrong slots or none. Otherwise a slot could find its number taken, and start with
// an empty volume. A wrong slot whose agent has a per-replica volume waits, and starts no task until it has that volume's number.
// Outside a rollout, matchNumbers renumbers only if a slot waits.
func matchNumbers(s slotSet) {
	awaited := map[*slot]int{}
	defer func() {
		for _, sl := range s.slots {
			s.core.stale = s.core.stale || sl.awaitedNumber != awaited[sl]
			sl.awaitedNumber = awaited[sl]
		}
	}()
	if len(s.current.own) == 0 {
		return
	}
	nodes, apart := s.core.cluster.nodes, map[*slot]bool{} // apart: the slots with none of their own volumes on their agent
	for _, sl := range s.slots {
		isBeside := func(name string) bool {
			vol, n := s.core.volumes[name], nodes[sl.Agent]
			return vol != nil && vol.Agent != "" && n != nil && vol.on(n)
		}
		if !sl.Retired && !slices.ContainsFunc(withKept(forSlot(s.current.own, sl.Number), sl.kept(s.current)), isBeside) {
			apart[sl] = true
		}
	}
	if len(apart) == 0 {
		return
	}
	numbers := newAgentNumbers(s, apart)
	var wrong []*slot
	for _, sl := range s.slots {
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
	if len(awaited) > 0 { // Check again soon: a change of a volume settles only the services that mount it, and this one may not.
		s.reached(s.core.now.Add(unplacedTime))
	}
	wanted := len(awaited) > 0 || len(wrong) > 0 && s.Rollout.Outcome == api.InProgress
	if !wanted || s.held() || s.Rollout.held() || numbers.unsure || slices.ContainsFunc(wrong, (*slot).keepsNumber) || s.postponed() {
		return
	}
	for _, sl := range wrong {
		sl.Number = numbers.next(nodes[sl.Agent])
		sl.save()
	}
	clear(awaited)
}

// keepsNumber reports whether matchNumbers must not change the slot's number now.
func (sl *slot) keepsNumber() bool {
	n := sl.service.core.cluster.nodes[sl.Agent]
	starts := func(t *task) bool { return t.Running.IsZero() } // a starting task may still report anonymous volumes
	return n == nil || n.state != active || sl.dependsOnNumber() || slices.ContainsFunc(sl.Tasks, starts)
}

// awaitsNumber reports whether the slot must get its awaitedNumber before it starts a task of a version.
func (sl *slot) awaitsNumber(v *version) bool {
	own := sl.service.current.own
	return sl.awaitedNumber > 0 && slices.ContainsFunc(v.own, func(name string) bool { return slices.Contains(own, name) })
}

// agentNumbers chooses the numbers of the slots of a global service. An agent gets the lowest unused number of its volumes.
// If there is none, it gets a number that no slot and no volume on an agent has.
type agentNumbers struct {
	used     map[int]bool  // the numbers that slots have, or that next has returned
	reserved map[int]bool  // the numbers of the volumes that are on an agent
	had      map[*node]int // the lowest unused number of each agent's volumes
	named    map[*node]int // like had, but ignores anonymous volumes
	last     int           // the highest number that next has considered for an agent without volumes
	unsure   bool          // a volume with an unused number is in a transfer, or it is not known which copy counts
}

// newAgentNumbers collects the numbers of a service's slots and volumes. It treats the numbers of the slots in changeable, which may
// be nil, as unused.
func newAgentNumbers(s slotSet, changeable map[*slot]bool) *agentNumbers {
	a := &agentNumbers{used: map[int]bool{}, reserved: map[int]bool{}, had: map[*node]int{}}
	for _, sl := range s.slots {
		a.used[sl.Number] = a.used[sl.Number] || !sl.Retired && !changeable[sl]
	}
	reserve := func(number int, vol *volume) {
		a.reserved[number] = true
		if a.used[number] {
			return
		}
		a.unsure = a.unsure || len(vol.Copies) > 0 || vol.Mixed != "" || s.core.cluster.transfers.book.Open(vol.Name) != nil
		if n := s.core.cluster.home(vol); n != nil && (a.had[n] == 0 || number < a.had[n]) {
			a.had[n] = number
		}
	}
	for _, own := range s.current.own {
		for name, vol := range s.core.volumes {
			if number := spec.SlotOf(own, name); number > 0 && vol.Agent != "" {
				reserve(number, vol)
			}
		}
	}
	a.named = maps.Clone(a.had)
	eachAnonymous(s.core, s.Project, s.Name, reserve)
	return a
}

// next returns the number for a slot on an agent, and marks it as used.
func (a *agentNumbers) next(n *node) int {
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

// hasMembers reports whether the replicas of a service may be the members of a database.
func hasMembers(s *service) bool {
	return !s.current.spec.Global && slices.ContainsFunc(s.current.writes, spec.PerReplica)
}

// membersDown returns how many replicas are down, or 0 unless hasMembers. It leaves out the ones that have failed in this
// rollout, if its policy tolerates failures.
func membersDown(s *service) (n int) {
	if !hasMembers(s) {
		return 0
	}
	tolerant := s.Rollout.Policy.MaxFailureRatio > 0 || s.Rollout.Policy.OnFailure == spec.Continue
	for _, sl := range s.slots {
		excused := sl.Retired || sl.Done == api.Succeeded || tolerant && sl.FailedIn == s.Rollout.ID
		if !excused && !slices.ContainsFunc(sl.Tasks, (*task).available) {
			n++
		}
	}
	return n
}

// mayBeDown returns how many replicas with volumes of their own may be down in an update.
func mayBeDown(s *service) int {
	return max(s.current.spec.MaxUnavailable, s.Rollout.Policy.Parallelism)
}

// whyMembersWait returns why an update stops no further replica, or "" if other replicas are not the reason.
func whyMembersWait(s *service) string {
	waits := func(sl *slot) bool {
		return sl.Busy && !sl.Retired && slices.ContainsFunc(sl.Tasks, func(t *task) bool {
			return t.available() && t.version.Template != s.current.Template
		})
	}
	if down := membersDown(s); down >= mayBeDown(s) && slices.ContainsFunc(s.slots, waits) {
		return fmt.Sprintf("the update waits with %s down, because each has its own data; x-mezzo.max_unavailable allows more",
			replicasText(down))
	}
	return ""
}
