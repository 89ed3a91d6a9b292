package placement

import (
	"cmp"
	"fmt"
	"strings"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

const (
	// lookingForRoom is the text of a wait that should be short.
	lookingForRoom = "looking for capacity"
	// unexplained is the text for a waiting task once the call has spent its work budget.
	unexplained = "too many tasks of the team wait to explain each; describe a single service to see its reason"
)

// Explanation says why a task waits.
type Explanation struct {
	Text    string
	Pending bool // an agent suits the task, but has not been offered yet; otherwise the task is unschedulable
}

// Explain returns why no agent has taken the task that a slot wants.
func (p *Placer) Explain(sl *state.Slot) Explanation {
	if t := sl.Twin(); t != nil {
		return Explanation{Text: explainTwin(t)}
	}
	if p.store.Budget.Spent() {
		return Explanation{Text: unexplained}
	}
	if why := p.WhyAvoiding(sl); why != "" {
		return Explanation{Text: "it waits for " + why}
	}
	r, anchor := p.requestOf(sl, sl.Want, true /* mayGrow */)
	if anchor != nil {
		return p.explainAtVolume(r, anchor)
	}
	k := &p.store.Cluster
	nodes := k.Sorted()
	if n := k.Nodes[sl.Agent]; n != nil {
		nodes = []*state.Node{n}
	}
	tally := Tally{}
	for _, n := range nodes {
		if p.store.Budget.Spent() {
			return Explanation{Text: unexplained}
		}
		why := p.checkAll(r, n)
		if !why.Rejects() {
			return Explanation{Text: lookingForRoom, Pending: true}
		}
		if n.State != state.Unlisted {
			tally[why.Text]++
		}
	}
	if len(r.members) > 1 {
		return Explanation{Text: fmt.Sprintf("%d services share volumes and need %v on one agent: %v", len(r.members), r.needs, tally)}
	}
	return Explanation{Text: tally.String() + largestNote(k, r.needs)}
}

// checkAll runs all filters, and counts their work.
func (p *Placer) checkAll(r *request, n *state.Node) Reason {
	p.store.Budget.Add(stepsOn(n, r.Version, r.members))
	return r.check(n, availability|suitability|capacity)
}

func explainTwin(t *state.Task) string {
	switch {
	case !t.AtMostOnce() && t.MayHaveData() && t.InContact():
		return fmt.Sprintf("its earlier task is still stopping on %s, and may write to an anonymous volume", t.Host)
	case !t.AtMostOnce() && t.MayHaveData():
		return fmt.Sprintf("its task may have written to an anonymous volume on %s, which does not answer%s",
			t.Host, volume.DescribeLease(t))
	case t.InContact():
		return fmt.Sprintf("its earlier task is still stopping on %s, and it runs at most once", t.Host)
	}
	return fmt.Sprintf("its task may still run on %s, which does not answer, and it runs at most once%s", t.Host, volume.DescribeLease(t))
}

// explainAtVolume is Explain for a task that must run where a volume is.
func (p *Placer) explainAtVolume(r *request, v *state.Volume) Explanation {
	n := p.store.Cluster.Home(v)
	if v.IsUnreported() && n == nil {
		return Explanation{Text: volume.WhyUnreported(p.store, v)}
	}
	if n != nil {
		why := p.checkAll(r, n)
		if v.IsUnreported() && why.Rejects() && !n.Leaving(p.store.Now) { // Otherwise the status has that as the reason against a move.
			return Explanation{Text: fmt.Sprintf("%s: %s; %s", n.Host, why.Text, volume.WhyUnreported(p.store, v))}
		}
		return Explanation{Text: fmt.Sprintf("%s is on %s: %s", v.Title(), n.Host, cmp.Or(why.Text, lookingForRoom)), Pending: !why.Rejects()}
	}
	wayOn := "and does not start empty"
	successor := p.store.Cluster.Successor(v.Place())
	if why := p.store.WhyNoRecovery(v); why != "" {
		wayOn += "; if that disk is lost: " + why
	} else if !v.IsHostPaths() {
		wayOn = "or for an admin or operator to run `mezzo recover " + v.Host + "`"
	}
	where := v.Host + ", which is away"
	if successor != nil {
		where = "the former disk of " + v.Host
	}
	return Explanation{Text: fmt.Sprintf("%s is on %s; %s", v.Title(), where,
		p.store.Cluster.NextStep(v, "the task waits for it, "+wayOn))}
}

// largestNote names the largest agent if no agent is large enough for a task, and is empty otherwise.
func largestNote(k *state.Cluster, needs resources.Quantities) string {
	for _, short := range needs.Minus(k.Largest) {
		for _, n := range k.Sorted() {
			if most := k.Largest.Get(short.Name); most > 0 && n.Registered() && n.Total.Get(short.Name) == most {
				return fmt.Sprintf("; the largest is %s with %s", n.Host, state.AmountText(short.Name, most))
			}
		}
	}
	return ""
}

// Waiting returns what a slot needs, and the cause of its wait unless that is only a lack of room. A slot that wants nothing stands
// for a new task of the current version.
func (p *Placer) Waiting(sl state.Slot) api.WaitingTask {
	s := sl.Service
	if !sl.Wants() {
		sl.Want, sl.Since = s.Fill(s.Current), p.store.Now
		if s.LearnsSize(s.Current) {
			sl.Want.Size = p.store.JobSizes.Next(s, s.Current)
		}
	}
	v := sl.Want.Version
	needs := p.store.Cluster.LeastCharge(v.Needs(sl.Want.Size))
	w := api.WaitingTask{Image: v.Spec.Task.Image.Name, Revocable: sl.Want.Size.Borrows(), Want: AmountsOf(needs)}
	if s.OneOff != nil {
		w.User = s.OneOff.Shown.User
	} else if v.Spec.Job != nil {
		w.User = v.User
	}
	if s.WhyCannotLaunch() != "" || p.store.Budget.Spent() {
		w.Why = cmp.Or(s.WhyCannotLaunch(), unexplained)
		return w
	}
	r, anchor := p.requestOf(&sl, sl.Want, true /* mayGrow */)
	if anchor != nil {
		if n := p.store.Cluster.Home(anchor); n != nil {
			p.store.Budget.Add(stepsOn(n, v, nil))
			if r.passes(n, availability|suitability) {
				w.Agent = n.ID
				return w
			}
		}
	}
	followsData := anchor != nil || len(r.members) > 1
	costsDiffer := v.Spec.Task.Size.Cores() > 0 && len(p.store.Cluster.CoreCosts) > 1
	explainsItself := followsData || costsDiffer || p.lacksHealthyAgent(r) || p.store.Cluster.AnyCrowded(r.Size)
	if why := p.WhyAvoiding(&sl); why != "" {
		w.Why = "it waits for " + why
	} else if explainsItself || Selective(v) || r.mindsNeighbours() {
		w.Why = readable.Cut(p.Explain(&sl).Text, state.MaxLongMessageBytes)
	}
	return w
}

// AmountsOf returns needs in the form of api.WaitingTask.Want.
func AmountsOf(needs resources.Quantities) map[string]float64 {
	amounts := map[string]float64{}
	for _, q := range needs {
		amounts[strings.TrimPrefix(q.Name, state.RevocablePrefix)] = q.Amount.Float()
	}
	return amounts
}
