package relocation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/restart"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/transfer"
	"mezzo/internal/timers"
)

// Before a transfer stops a service, it makes sure that the service can start on the target: an offer proves that there is room,
// and the target pulls the images. None of this is stored. A new Core does it again.

const (
	// proofTime is how long a transfer waits for an offer with room.
	proofTime = 10 * time.Second
	// proofLasts is how long such an offer counts as proof.
	proofLasts = 30 * time.Second
)

// arrival prepares the target of one transfer.
type arrival struct {
	asked    time.Time     // when it began to wait for an offer; zero if it does not wait
	proven   time.Time     // when an offer of the transfer's target last had room
	target   *state.Node   // nil until the phase Placing is over
	pulls    []*state.Pull // one for each service
	failures map[*state.Pull]string
}

func (m *Mover) arrivalOf(t *transfer.Transfer) *arrival {
	all := m.arrivals
	if all[t] == nil {
		all[t] = &arrival{failures: map[*state.Pull]string{}}
	}
	return all[t]
}

func (m *Mover) dropArrival(t *transfer.Transfer) {
	if a := m.arrivals[t]; a != nil {
		for _, u := range a.pulls {
			u.Cancel()
		}
		delete(m.arrivals, t)
	}
}

// DropArrivals forgets all proofs and pulls, because their offers and launches may have been lost.
func (m *Mover) DropArrivals() {
	for _, t := range m.volumes.Transfers.Active() {
		m.dropArrival(t)
	}
}

// WantsOffers reports whether a transfer waits for an offer.
func (m *Mover) WantsOffers() bool {
	for _, a := range m.arrivals {
		if !a.asked.IsZero() || slices.ContainsFunc(a.pulls, (*state.Pull).Waits) {
			return true
		}
	}
	return false
}

// wake returns when a wait for an offer ends, or zero.
func (a *arrival) wake(now time.Time) (at time.Time) {
	var ends []time.Time
	if !a.asked.IsZero() {
		ends = append(ends, a.asked.Add(placement.PatienceTime), a.asked.Add(proofTime))
	}
	for _, u := range a.pulls {
		if u.Waits() {
			ends = append(ends, u.Since.Add(proofTime))
		}
	}
	for _, end := range ends {
		if end.After(now) {
			at = timers.Earliest(at, end)
		}
	}
	return at
}

// Prove implements transfer.World.
func (m *Mover) Prove(t *transfer.Transfer) (to volumes.Place, why string) {
	g, a := m.groupOf(t.Names()...), m.arrivalOf(t)
	targets, why := g.targets(t)
	if why != "" && t.Phase == api.Placing && m.store.Cluster.Unsure() {
		a.asked = time.Time{}
		return to, ""
	}
	if why != "" {
		return to, why
	}
	// An offer does not name the disk, which the volume must get with its new place.
	if targets = slices.DeleteFunc(targets, func(n *state.Node) bool { return !n.Listed }); len(targets) == 0 {
		a.asked = time.Time{}
		return to, ""
	}
	needs := g.needs()
	choose := func(n *state.Node) (volumes.Place, string) {
		a.asked = time.Time{}
		return n.Place(), ""
	}
	hasRoom := t.InPlace() || m.undeletesOnLeaving(t) || len(needs) == 0 || m.store.Now.Sub(a.proven) < proofLasts
	if n := m.store.Cluster.Find(t.To); slices.Contains(targets, n) && hasRoom {
		return choose(n)
	}
	if len(needs) == 0 {
		return choose(targets[0])
	}
	if a.asked.IsZero() {
		a.asked = m.store.Now
		m.store.ReviveOffers()
		m.store.HurryOffers()
	}
	waited := m.store.Now.Sub(a.asked)
	for i, n := range targets {
		offersRoom := !n.OfferedAt.Before(a.asked) && n.Free.Contains(n.Charge(needs.Add(g.promised(n, t))))
		if offersRoom && (i == 0 || waited >= placement.PatienceTime) {
			a.proven = m.store.Now
			return choose(n)
		}
	}
	switch open := slices.IndexFunc(targets, func(n *state.Node) bool { return !n.Closed }); {
	case open >= 0 && m.store.Cluster.OverQuota(targets[open].Charge(needs)) != "":
		// No offer can show the room that the stopped tasks will free.
		return choose(targets[open])
	case waited >= proofTime:
		return to, fmt.Sprintf("no offer of %s has had %v free; other teams use or reserve the room", targets[0].Host, targets[0].Charge(needs))
	}
	return to, ""
}

// pullImages requests a pull on the target for each service that a transfer will stop. It returns why a pull has failed, or "".
func (m *Mover) pullImages(t *transfer.Transfer, g *group) string {
	if t.Phase != api.Copying && t.Phase != api.Preparing || t.InPlace() || m.undeletesOnLeaving(t) {
		return ""
	}
	a := m.arrivalOf(t)
	a.target = m.store.Cluster.Find(t.To)
	for _, task := range g.tasks {
		s := task.Service()
		if g.stops(t, task) && !s.Removed && !slices.ContainsFunc(a.pulls, func(u *state.Pull) bool { return u.Slot.Service == s }) {
			a.addPull(&state.Pull{Slot: task.Slot, Version: s.Current, Since: m.store.Now})
			m.store.ReviveOffers()
		}
	}
	for _, u := range a.pulls {
		if a.failures[u] != "" {
			return fmt.Sprintf("%s can't get the image of %s: %s", t.To.Host, u.Slot.Service.Title(), a.failures[u])
		}
		if u.Waits() && (m.store.Now.Sub(u.Since) >= proofTime || m.store.Cluster.OverQuota(state.PullNeeds()) != "") {
			u.Finish() // The new task pulls it then.
		}
	}
	return ""
}

// addPull makes the arrival the owner of a pull. It repeats one that the cluster has dropped.
func (a *arrival) addPull(u *state.Pull) {
	a.pulls = append(a.pulls, u)
	u.Ended = func(t *state.Task, cause restart.Cause, _ string) {
		if cause == restart.Dropped {
			return
		}
		u.Finish()
		if cause != restart.Succeeded {
			a.failures[u] = cmp.Or(t.Message, "no reason was given")
		}
	}
}

// UseOffers launches the pulls that have room in the offers.
func (m *Mover) UseOffers() {
	for _, t := range m.volumes.Transfers.Active() {
		a := m.arrivals[t]
		if a == nil || a.target == nil {
			continue
		}
		for _, u := range a.pulls {
			if u.Waits() && a.target.Offers(state.PullNeeds()) {
				u.Launch(u.Version, a.target)
			}
		}
	}
}

// pullText returns which pull the arrival waits for, or "".
func (a *arrival) pullText(host string) string {
	if i := slices.IndexFunc(a.pulls, func(u *state.Pull) bool { return !u.Done }); i >= 0 {
		return fmt.Sprintf("waits until %s has the image of %s", host, a.pulls[i].Slot.Service.Title())
	}
	return ""
}
