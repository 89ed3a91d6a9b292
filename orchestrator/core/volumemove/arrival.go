package volumemove

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/timers"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
)

// This file prepares the target of a transfer. Before a transfer stops a service, it makes sure that the
// service can start on the target: a resource offer proves that the target has enough free capacity, and the
// target pulls the images. None of this state is stored, so a new leader repeats the preparation.

const (
	// proofTime is how long a transfer waits for an offer with enough free resources, for its services or for
	// an image pull.
	proofTime = 10 * time.Second
	// proofLasts is how long such an offer counts as proof that the target has capacity.
	proofLasts = 30 * time.Second
)

// arrival is the state of the preparation of one transfer's target.
type arrival struct {
	asked  time.Time     // when the transfer began to wait for an offer; zero while it does not wait
	proven time.Time     // when an offer from the target last showed enough free resources
	target *state.Node   // nil until the phase Placing is over
	pulls  []*state.Pull // one image pull for each service that the transfer stops
	// failures contains the error message of each pull that failed.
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

// DropArrivals cancels the image pulls of all transfers, and forgets their proofs of capacity. Call it when
// offers and launches may have been lost. The transfers then prepare their targets again.
func (m *Mover) DropArrivals() {
	for _, t := range m.volumes.Transfers.Active() {
		m.dropArrival(t)
	}
}

// WantsOffers reports whether any transfer is waiting for a resource offer, to prove capacity or to pull an
// image.
func (m *Mover) WantsOffers() bool {
	for _, a := range m.arrivals {
		if !a.asked.IsZero() || slices.ContainsFunc(a.pulls, (*state.Pull).Waits) {
			return true
		}
	}
	return false
}

// wake returns the next time at which one of the arrival's waits for an offer times out, or zero.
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

// Prove implements transfer.World. It returns a target on which the transfer's services can start, or why there
// is none, which aborts the transfer. Both results are empty while it waits, for an offer or for a new leader
// to learn the agents.
//
// If the services need resources, a recent offer must normally show that they are free. Prove waits
// placement.PatienceTime for the best candidate before it accepts another, and gives up after proofTime. Once
// the phase Placing is over, it considers only t.To.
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
	// The volume's new place must include the disk ID, which only the master's agent list provides, and not an
	// offer.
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
		// The team is at its quota, so no offer can show the resources that stopping the tasks will free.
		return choose(targets[open])
	case waited >= proofTime:
		return to, fmt.Sprintf("no offer of %s has had %v free; other teams use or reserve the capacity",
			targets[0].Host, targets[0].Charge(needs))
	}
	return to, ""
}

// pullImages requests an image pull on the target for each service that the transfer will stop, to shorten the
// downtime. It returns why a pull failed, which aborts the transfer, or "". A pull that gets no offer in time
// is skipped.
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
			u.Finish() // The new task will pull the image itself.
		}
	}
	return ""
}

// addPull adds a pull to the arrival, and arranges to record its result. If the cluster drops the pull's task,
// the pull stays unfinished, and is launched again.
func (a *arrival) addPull(u *state.Pull) {
	a.pulls = append(a.pulls, u)
	u.Ended = func(t *state.Task, cause onexit.Cause, _ string) {
		if cause == onexit.Dropped || cause == onexit.AgentFailed {
			return
		}
		u.Finish()
		if cause != onexit.Succeeded {
			a.failures[u] = cmp.Or(t.Message, "no reason was given")
		}
	}
}

// UseOffers launches each waiting image pull whose target currently offers enough resources.
func (m *Mover) UseOffers() {
	for _, t := range m.volumes.Transfers.Active() {
		a := m.arrivals[t]
		if a == nil || a.target == nil {
			continue
		}
		for _, u := range a.pulls {
			if u.Waits() && a.target.FitsPull() {
				u.Launch(u.Version, a.target)
			}
		}
	}
}

// pullText returns a status message about the first unfinished pull, or "" if all are done.
func (a *arrival) pullText(host string) string {
	if i := slices.IndexFunc(a.pulls, func(u *state.Pull) bool { return !u.Done }); i >= 0 {
		return fmt.Sprintf("waits until %s has the image of %s", host, a.pulls[i].Slot.Service.Title())
	}
	return ""
}
