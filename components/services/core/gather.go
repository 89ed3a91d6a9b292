package core

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/gang"
	"mezzo/components/services/sizing"
	"mezzo/internal/sorted"
)

// The core holds no offer, so the allocator gathers the resources of a gang, and offers them at once. Meanwhile the allocator
// lends the gathered resources, in gap offers, to jobs that will end in time. The core never pools either kind with ordinary offers.

const (
	// These are the bounds of one REQUEST.
	maxGangRequests = 100
	maxAgentsOfGang = 10_000
	maxGangAgents   = 50_000 // in all gangs together
	// requestPause is how long the core waits before it repeats a REQUEST that the master has refused.
	requestPause = 10 * time.Second
)

// gathering tracks the core's gang requests, and the gang and gap offers that the allocator has sent.
type gathering struct {
	waiting   map[*service]sizing.Size // by rank 0: the gangs whose terms let them start, with the size of each rank
	requested []GangRequest            // the list that the master has
	asks      map[*service]*ask        // by rank 0: one for each of requested
	made      int                      // how many asks there have been
	ahead     string                   // the ID of a job for which gangs of a lower priority wait, or empty
	repeatAt  time.Time                // when to send requested again; zero unless the master has refused it
	surveyor  surveyor                 // knows which agents suit the gangs, and the jobs before them

	// These fields are empty after each Flush.
	answers map[string][]*v1.Offer // by the ID of an ask; a list is empty if its offers were rescinded
	gaps    []*v1.Offer
}

// ask is the request for one gang. The master answers each ID only once.
type ask struct {
	GangRequest
	status string // the master's reason for the wait; empty until it has given one
}

// reset forgets the requests and offers of the previous subscription.
func (g *gathering) reset() { *g = gathering{waiting: g.waiting, made: g.made} }

// takeMarked keeps the offers for gangs and gaps until the next Flush, and returns the others.
func (g *gathering) takeMarked(offers []*v1.Offer) (ordinary []*v1.Offer) {
	for _, o := range offers {
		switch id := o.GetGangId(); {
		case id != "" && g.answers == nil:
			g.answers = map[string][]*v1.Offer{id: {o}}
		case id != "":
			g.answers[id] = append(g.answers[id], o)
		case o.Gap != nil:
			g.gaps = append(g.gaps, o)
		default:
			ordinary = append(ordinary, o)
		}
	}
	return ordinary
}

func (g *gathering) rescind(offer string) {
	is := func(o *v1.Offer) bool { return o.GetId().GetValue() == offer }
	g.gaps = slices.DeleteFunc(g.gaps, is)
	for id, offers := range g.answers {
		g.answers[id] = slices.DeleteFunc(offers, is)
	}
}

// find returns rank 0 of the gang whose ask has an ID, or nil.
func (g *gathering) find(id string) *service {
	for s, a := range g.asks {
		if a.ID == id {
			return s
		}
	}
	return nil
}

func (g *gathering) noteStatus(ev GangStatus) {
	if s := g.find(ev.ID); s != nil {
		g.asks[s].status = ev.Message
	}
}

func (g *gathering) refused(now time.Time, reason string) {
	g.repeatAt = now.Add(requestPause)
	for _, a := range g.asks {
		a.status = reason
	}
}

// requestGangs sets Effects.Gangs if the list of the gangs that may start has changed.
func requestGangs(c *Core) {
	g := &c.line.gangs
	if len(g.waiting)+len(g.requested)+len(g.surveyor.latest) == 0 {
		return
	}
	g.surveyor.begin(&c.cluster)
	var list []GangRequest
	asks, agents, repeat := map[*service]*ask{}, 0, false
	unsurveyed := false // the agents of an earlier gang are not known yet, and no new request may overtake that gang
	for _, s := range gangsInTurn(c) {
		whole := oneOff{s}.array()
		r := GangRequest{Count: whole.Shown.Array.Count, Needs: needsOf(s.current, g.waiting[s]), PerAgent: whole.Gang.PerAgent}
		if isChoosy(s.current) {
			var known bool
			r.Agents, known = g.surveyor.agents(s, false /* volatile */, agentsFor)
			unsurveyed = unsurveyed || !known
			if agents += len(r.Agents); len(r.Agents) == 0 || agents > maxGangAgents {
				continue
			}
		}
		a := g.asks[s]
		if a == nil && unsurveyed {
			continue
		}
		repeat = !g.repeatAt.IsZero() && s.reached(g.repeatAt)
		if a == nil {
			g.made++
			a = &ask{GangRequest: GangRequest{ID: s.OneOff.Entry.Array + "#" + strconv.Itoa(g.made)}}
		}
		r.ID = a.ID
		a.GangRequest, asks[s] = r, a
		list = append(list, r)
	}
	g.asks = asks
	g.surveyor.end()
	if repeat || !reflect.DeepEqual(list, g.requested) {
		g.requested, g.repeatAt = list, time.Time{}
		c.effects.Gangs, c.effects.RequestGangs = list, true
	}
}

// gangsInTurn returns rank 0 of the first gangs that wait, in the order of the queue. It leaves out those behind a job of a
// higher priority that finds no room, because they would gather that job's room.
func gangsInTurn(c *Core) (first []*service) {
	g := &c.line.gangs
	g.ahead = ""
	var higher []*service // the jobs before s that wait for room, and are not examined yet
	for _, s := range c.line.jobs {
		if _, waits := g.waiting[s]; waits {
			for ; len(higher) > 0 && higher[0].OneOff.Shown.Priority > s.OneOff.Shown.Priority; higher = higher[1:] {
				if lacksOnlyRoom(oneOff{higher[0]}) {
					g.ahead = higher[0].Name
					return first
				}
			}
			first = append(first, s)
		} else if len(higher) < maxGangRequests && c.wanting[s] {
			higher = append(higher, s)
		}
		if len(first) == min(len(g.waiting), maxGangRequests) {
			break
		}
	}
	return first
}

// lacksOnlyRoom reports whether a job has waited for a while, although an agent suits it.
func lacksOnlyRoom(o oneOff) bool {
	sl := o.slots[0]
	if o.array().Full() || !sl.unplaced() {
		return false
	}
	found, _ := o.core.line.gangs.surveyor.agents(o.service, true /* volatile */, firstAgentFor)
	return len(found) > 0
}

// firstAgentFor returns the ID of one agent that would take a waiting job if it were empty, or nil.
func firstAgentFor(s *service) []string {
	k, sl := &s.core.cluster, s.slots[0]
	needs := needsOf(sl.want.version, sl.want.size)
	for _, n := range k.sorted() {
		k.effort.add(1 + len(needs))
		if n.state != active || !n.total.Contains(needs) {
			continue
		}
		k.effort.add(effortOn(n, sl.want.version, nil))
		if sl.obstacle(sl.want, n) == "" {
			return []string{n.ID}
		}
	}
	return nil
}

// isChoosy reports whether some agents may not suit the ranks of a version.
func isChoosy(v *version) bool {
	isShare := func(m spec.Mount) bool { return m.Kind == spec.ShareMount }
	return len(v.spec.Placement.Constraints) > 0 || slices.ContainsFunc(v.spec.Task.Mounts, isShare)
}

// agentsFor returns the IDs of the agents that suit a rank.
func agentsFor(s *service) (ids []string) {
	k := &s.core.cluster
	for _, n := range k.sorted() {
		k.effort.add(effortOn(n, s.current, nil))
		if n.registered() && suitsRanks(s.current, n) && len(ids) < maxAgentsOfGang {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func suitsRanks(v *version, n *node) bool {
	return v.constraints.Unmet(&n.Agent) == "" && missingShare(v, n) == ""
}

// gangWaitsFor is oneOff.heldBy for a rank without prerequisites.
func gangWaitsFor(o oneOff) string {
	c := o.core
	g, first := &c.line.gangs, rankOf(c, o.array(), 0)
	_, waits := g.waiting[first.service]
	switch a := g.asks[first.service]; {
	case len(first.slots) > 0 && first.slots[0].NotBefore.After(c.now):
		return fmt.Sprintf("its next attempt, in %v", first.slots[0].NotBefore.Sub(c.now).Round(time.Second))
	case !waits:
		return ""
	case a != nil && a.status != "":
		return "room for all ranks: " + a.status
	case a != nil:
		return "room for all ranks"
	}
	if found := g.surveyor.latest[first.service]; found != nil && len(found.agents) == 0 {
		return "an agent that meets its constraints and has its shared paths"
	}
	if g.ahead != "" {
		return "room, after " + g.ahead + " with a higher priority"
	}
	return "room, after earlier gangs of its team"
}

// useMarkedOffers launches gangs, fills gaps, and declines the rest.
func useMarkedOffers(c *Core) {
	g := &c.line.gangs
	for _, id := range sorted.Keys(g.answers) {
		c.addOffers(g.answers[id])
		if s := g.find(id); s != nil {
			delete(g.asks, s)
			if size, waits := g.waiting[s]; waits && !c.store.full() {
				gangOf(oneOff{s}).launch(size)
			}
		}
		answerOffers(c, true /* marked */)
	}
	if len(g.gaps) > 0 {
		fillGaps(c, g.gaps)
	}
	g.answers, g.gaps = nil, nil
}

// launch starts all ranks with the offers that the core has now, or none. Neighbours in rank share an agent.
func (g ranks) launch(size sizing.Size) {
	first := g.all[0]
	needs := needsOf(first.current, size)
	var places []*node
	for _, n := range g.core.cluster.offered {
		free, most := n.free, cmp.Or(g.Gang.PerAgent, len(g.all))
		for i := 0; i < most && free.Contains(needs) && suitsRanks(first.current, n); i++ {
			free, places = free.Minus(needs), append(places, n)
		}
	}
	if len(places) < len(g.all) {
		return
	}
	peers := make([]string, len(g.all))
	for i := range peers {
		if peers[i] = places[i].Host; len(first.current.spec.Task.Networks) > 0 {
			peers[i] = gang.Hostname(g.Shown.ID, i, g.Shown.Retried)
		}
	}
	for i, o := range g.all {
		sl, n := o.slots[0], places[i]
		sl.want = want{kind: fill, version: o.current, size: size}
		sl.launch(n)
		sl.want = want{}
		n.launches[len(n.launches)-1].Member = &gang.Member{Gang: api.TaskOf(g.Shown.ID, g.Shown.Retried), Rank: i, Peers: peers}
		o.unsettle()
	}
	delete(g.core.line.gangs.waiting, first.service)
	g.Shown.Started = g.core.now
	g.changed()
}

// fillGaps gives gap offers to the jobs that end in time, or that may be preempted.
func fillGaps(c *Core, offers []*v1.Offer) {
	gap := offers[0].GetGap().GetNanoseconds()
	for _, o := range offers {
		gap = min(gap, o.GetGap().GetNanoseconds())
	}
	endsInTime := func(s *spec.Service) bool { return s.Task.TimeLimit > 0 && int64(s.Task.TimeLimit) <= gap }
	c.addOffers(offers)
	c.line.place(c, func(o oneOff) bool { return o.OneOff.Entry.Preemptible || endsInTime(o.current.spec) })
	for _, n := range c.cluster.offered {
		for i := range n.launches {
			n.launches[i].Preemptible = !endsInTime(n.launches[i].Spec)
		}
	}
	answerOffers(c, true /* marked */)
}
