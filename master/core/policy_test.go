package core_test

// This file contains the script commands (see TestScripts) and the random actions (see
// TestRandomHistories) for quota, weights, requests, explanations, the whitelist and deactivation.
// The commands act on a world (script_test.go), and the actions are methods of simulation
// (property_test.go).

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/core"
	"mezzo/master/policy"
)

func init() {
	maps.Copy(commands, map[string]func(*world, *datadriven.TestData){
		"quota":      quotaCommand,
		"weights":    weightsCommand,
		"policy":     policyCommand,
		"request":    requestCommand,
		"explain":    explainCommand,
		"whitelist":  whitelistCommand,
		"deactivate": func(w *world, d *datadriven.TestData) { w.deactivate(firstArg(d), true) },
		"reactivate": func(w *world, d *datadriven.TestData) { w.deactivate(firstArg(d), false) },
		"canceldrain": func(w *world, d *datadriven.TestData) {
			w.step(core.SetDeactivated{Agent: ids.AgentID(w.agentID(firstArg(d)).GetValue()), CancelDrain: true})
		},
	})
}

// quotaCommand sets the quota of one role per input line. A line with just a role removes its quota.
// With only=with, each role must already have a quota; with only=without, none may have one.
//
//	quota [force] [only=with|without]
//	eng guarantee=cpus:1 limit=cpus:2
func quotaCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	ev := core.SetQuotas{Quotas: map[string]allocator.Quota{}, Force: a.has("force")}
	switch a.text("only", "") {
	case "with":
		ev.Before = policy.MustHaveQuota
	case "without":
		ev.Before = policy.MustNotHaveQuota
	}
	for _, l := range inputLines(d) {
		var q allocator.Quota
		for _, word := range l[1:] {
			name, text, _ := strings.Cut(word, "=")
			switch name {
			case "guarantee":
				q.Guarantee = mustQuantities(w.t, text)
			default:
				q.Limit = parseLimits(w.t, text)
			}
		}
		ev.Quotas[l[0]] = q
	}
	w.step(ev)
}

func mustQuantities(t tester, text string) resources.Quantities {
	t.Helper()
	q, err := resources.ParseQuantities(text)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

// parseLimits parses quantities and keeps amounts of 0, because a limit of 0 differs from no limit.
func parseLimits(t tester, text string) resources.Quantities {
	t.Helper()
	var out resources.Quantities
	for word := range strings.SplitSeq(text, ";") {
		name, amount, _ := strings.Cut(word, ":")
		s, err := resources.ParseScalar(amount)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, resources.Quantity{Name: name, Amount: s})
	}
	return out
}

// weightsCommand sets the weight of one role per input line, in thousandths.
//
//	weights
//	eng 2500
func weightsCommand(w *world, d *datadriven.TestData) {
	weights := map[string]policy.Weight{}
	for _, l := range inputLines(d) {
		var n policy.Weight
		if _, err := fmt.Sscan(l[1], &n); err != nil {
			w.t.Fatal(err)
		}
		weights[l[0]] = n
	}
	w.step(core.SetWeights{Weights: weights})
}

// policyCommand prints the quotas, weights, shares and requests of a Snapshot.
func policyCommand(w *world, _ *datadriven.TestData) {
	s := w.core.Snapshot().Sort()
	for _, q := range s.Quotas {
		fmt.Fprintf(w.out, "quota %s guarantee=[%v] limit=[%v] consumed=[%v]\n", q.Role, q.Guarantee, q.Limit, q.Consumed)
	}
	for _, role := range slices.Sorted(maps.Keys(s.Weights)) {
		fmt.Fprintf(w.out, "weight %s %v\n", role, s.Weights[role].Float())
	}
	for _, share := range s.Shares {
		fmt.Fprintf(w.out, "share %s %v of %v\n", share.Role, share.Used, share.Total)
	}
	for _, f := range s.Frameworks {
		for _, r := range f.Requests {
			fmt.Fprintf(w.out, "%s asks for %v\n", f.ID, r)
		}
	}
	for _, c := range []struct {
		name string
		id   core.Counter
	}{{"satisfied", core.RequestsSatisfied}, {"refused", core.RequestsRefused}} {
		if n := s.Counts[c.id]; n > 0 {
			fmt.Fprintf(w.out, "requests %s: %d\n", c.name, n)
		}
	}
}

// requestCommand sends REQUEST, with one request per input line: resources and, optionally, an agent.
//
//	request s1
//	cpus:2;mem:1024 [a1]
func requestCommand(w *world, d *datadriven.TestData) {
	call := &scheduler.Call_Request{}
	for _, l := range inputLines(d) {
		r := &v1.Request{Resources: mustResources(w.t, l[0])}
		if len(l) > 1 {
			r.AgentId = w.agentID(l[1])
		}
		call.Requests = append(call.Requests, r)
	}
	w.call(d, &scheduler.Call{Type: scheduler.Call_REQUEST.Enum(), FrameworkId: w.framework(firstArg(d)), Request: call})
}

// explainCommand prints why a framework gets no offers.
//
//	explain s1 [role=r] [agent=a1]
func explainCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	id := firstArg(d)
	if f, ok := w.frameworkIDs[id]; ok { // The argument is either a stream's name or a literal framework ID.
		id = f
	}
	ev := core.Explain{Framework: ids.FrameworkID(id), Role: a.text("role", "")}
	if name := a.text("agent", ""); name != "" {
		ev.Agent = ids.AgentID(w.agentID(name).GetValue())
	}
	for _, e := range w.step(ev) {
		if r, ok := e.(core.Reply); ok && r.Err == nil {
			w.printExplanation(r.Explanation)
		}
	}
}

func (w *world) printExplanation(e *core.Explanation) {
	fmt.Fprintf(w.out, "%s %q holds %d offers%s\n", e.Framework, e.Name, e.OffersHeld, sinceText(e.OldestOffer))
	for _, s := range e.Standings {
		fmt.Fprintf(w.out, "role %s has %v of %v", s.Role, s.Share.Used, s.Share.Total)
		if len(s.Before) > 0 { // the roles that are served before this one
			fmt.Fprintf(w.out, ", after %v", s.Before)
		}
		fmt.Fprintln(w.out)
		for _, r := range s.Requests {
			fmt.Fprintf(w.out, "  asks for %v\n", r)
		}
		for _, r := range s.Reasons {
			fmt.Fprintf(w.out, "  %d agents (%s): %s: %s", r.Agents, r.Example, r.Why, r.Detail)
			if !r.Until.IsZero() {
				fmt.Fprintf(w.out, ", until %v s", r.Until.Sub(w.now).Seconds())
			}
			fmt.Fprintln(w.out)
		}
	}
	for _, h := range e.Holders {
		fmt.Fprintf(w.out, "held by %s %q: %d agents, %d offers%s, %d tasks\n",
			h.Framework, h.Name, h.Agents, h.OffersHeld, sinceText(h.OldestOffer), h.Tasks)
	}
}

// sinceText formats t as seconds since the start of the test, or as "" if t is zero.
func sinceText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf(" since %v s", t.Sub(testStart).Seconds())
}

// whitelistCommand removes the whitelist ("all" allows every host), or replaces it with the given hosts.
//
//	whitelist all
//	whitelist [hosts=(a1,a2)]
func whitelistCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	w.step(core.SetWhitelist{Hosts: a.list("hosts"), All: a.has("all")})
}

// deactivate deactivates the named agent, or reactivates it if on is false.
func (w *world) deactivate(name string, on bool) {
	w.step(core.SetDeactivated{Agent: ids.AgentID(w.agentID(name).GetValue()), On: on})
}

// setPlacement copies the arguments attributes=rack:a;…, region=… and zone=… into info.
func (a args) setPlacement(info *v1.AgentInfo) {
	for word := range strings.SplitSeq(a.text("attributes", ""), ";") {
		if name, value, ok := strings.Cut(word, ":"); ok {
			info.Attributes = append(info.Attributes, &v1.Attribute{Name: &name, Type: v1.Value_TEXT.Enum(), Text: &v1.Value_Text{Value: &value}})
		}
	}
	if region := a.text("region", ""); region != "" {
		info.Domain = domain(region, a.text("zone", "z"))
	}
}

func domain(region, zone string) *v1.DomainInfo {
	return &v1.DomainInfo{FaultDomain: &v1.DomainInfo_FaultDomain{
		Region: &v1.DomainInfo_FaultDomain_RegionInfo{Name: proto.String(region)},
		Zone:   &v1.DomainInfo_FaultDomain_ZoneInfo{Name: proto.String(zone)},
	}}
}

// parseConstraints parses a command's input as offer constraints in JSON. It returns nil if there is
// no input.
func parseConstraints(w *world, d *datadriven.TestData) *scheduler.OfferConstraints {
	if strings.TrimSpace(d.Input) == "" {
		return nil
	}
	c := &scheduler.OfferConstraints{}
	if err := mesosjson.Unmarshal([]byte(d.Input), c); err != nil {
		w.t.Fatal(err)
	}
	return c
}

// policy sets a random quota and weight for a random role.
func (sim *simulation) policy(t *rapid.T) {
	role := rapid.SampledFrom([]string{"*", "a", "a/b"}).Draw(t, "role")
	amounts := []string{"", "cpus:1", "cpus:3;mem:100", "cpus:100"}
	var q allocator.Quota
	q.Guarantee = mustQuantities(sim.t, rapid.SampledFrom(amounts).Draw(t, "guarantee"))
	q.Limit = mustQuantities(sim.t, rapid.SampledFrom(amounts).Draw(t, "limit"))
	sim.step(core.SetQuotas{Quotas: map[string]allocator.Quota{role: q}, Force: rapid.Bool().Draw(t, "force")})
	sim.step(core.SetWeights{Weights: map[string]policy.Weight{role: policy.Weight(rapid.IntRange(0, 3000).Draw(t, "weight"))}})
}

// explain requests an explanation for a random framework, which may not exist.
func (sim *simulation) explain(t *rapid.T) {
	// The first master, "M", assigns the framework IDs M-0000, … and the agent IDs M-S0, ….
	id := ids.FrameworkID(fmt.Sprintf("M-%04d", rapid.IntRange(0, numFrameworks).Draw(t, "framework")))
	sim.step(core.Explain{Framework: id, Agent: ids.AgentID(rapid.SampledFrom([]string{"", "M-S0", "M-S1"}).Draw(t, "agent"))})
}

// hold deactivates or reactivates a random agent, and sets or removes the whitelist.
func (sim *simulation) hold(t *rapid.T) {
	sim.step(core.SetDeactivated{
		Agent: ids.AgentID(nthAgentID(rapid.IntRange(0, numAgents).Draw(t, "agent")).GetValue()),
		On:    rapid.Bool().Draw(t, "on"),
	})
	// The whitelist omits h2, the third simulated agent.
	sim.step(core.SetWhitelist{Hosts: []string{"h0", "h1"}, All: rapid.IntRange(0, 2).Draw(t, "all") > 0})
}
