package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/condition"
	"mezzo/api/ids"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/api/resources"
	"mezzo/api/resources/shortage"
	api "mezzo/api/views"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// demand is what the waiting tasks of a framework need. It is zero if none waits.
type demand = shortage.Demand

// Limits of what one framework can announce.
const (
	maxWaiting     = 100 // tasks
	maxWantedNames = 8   // kinds of resources
)

// addWaiting adds rows for the tasks that f has announced in its labels, as `mezzo run` does. Such a framework
// launches all its tasks at once, so none waits if it has any.
func (c *Catalog) addWaiting(f *framework, src *core.FrameworkView, state api.FrameworkState) {
	f.demand = demand{}
	announced := labels.WaitingOf(src.Info.GetLabels())
	if len(announced) == 0 || state != api.FrameworkConnected || len(f.tasks) > 0 || len(src.Roles()) == 0 {
		return
	}
	f.demand = demand{Role: src.Roles()[0], Revocable: src.Has(v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES), Want: map[string]float64{}}
	for _, w := range announced[:min(len(announced), maxWaiting)] {
		t := &task{framework: f, agent: noAgent, account: c.accountOf(f, "", f.demand.Role, false)}
		t.describe(src.Registered, &workload.Task{ID: ids.TaskID(readable.Cut(w.TaskID, maxName)), Info: &v1.Task{}})
		t.state, t.live = waiting, false
		for part := range strings.FieldsFuncSeq(w.Resources, func(r rune) bool { return r == ' ' || r == ';' }) {
			name, amount := parseAmount(part)
			if _, listed := f.demand.Want[name]; amount > 0 && (listed || len(f.demand.Want) < maxWantedNames) {
				addAmount(&t.allocated, name, amount)
				f.demand.Want[name] += amount
			}
		}
		f.demand.Tasks++
		f.tasks = append(f.tasks, t)
	}
}

// parseAmount parses a text such as "mem:2GiB", which shortage.Exact has written. The amount is 0 if it is invalid.
func parseAmount(text string) (name string, amount float64) {
	name, text, _ = strings.Cut(text, ":")
	digits := strings.TrimRight(text, "MGTiB")
	v, _ := strconv.ParseFloat(digits, 64)
	exact, _ := resources.ScalarOf(v * map[string]float64{"": 1, "MiB": 1, "GiB": 1 << 10, "TiB": 1 << 20}[text[len(digits):]])
	return readable.Cut(name, maxName), exact.Float()
}

// reasons explains to one caller why tasks wait, in the words of `mezzo ps`.
type reasons struct {
	c     *Catalog
	s     *Sight
	known map[string]reason // by demand
}

type reason struct {
	why     string
	certain bool // otherwise why is a guess
	quota   bool // a quota limit is the cause
}

// maxReasonWork limits the agents that one answer visits to explain demands.
const maxReasonWork = 100_000

func newReasons(c *Catalog, s *Sight) *reasons { return &reasons{c, s, map[string]reason{}} }

// show converts t, and explains what it waits for.
func (r *reasons) show(t *task) api.Task {
	out := t.show()
	out.MayReadFiles = r.s.mayReadFiles(t)
	if t.state == waiting {
		out.Message = r.of(t.framework.demand).why
	}
	return out
}

func (r *reasons) of(d demand) reason {
	key := fmt.Sprint(d)
	found, ok := r.known[key]
	if !ok && len(r.known)*len(r.c.agents) <= maxReasonWork {
		found = r.explain(d)
		r.known[key] = found
	}
	return found
}

func (r *reasons) explain(d demand) reason {
	if why := shortage.OfQuota(d, r.limitOf); why != "" {
		return reason{why: why, certain: true, quota: true}
	}
	agents := make([]candidate, 0, len(r.c.agents))
	for _, a := range r.c.agents {
		if a.state != api.AgentReconnecting && a.state != api.AgentUnreachable {
			agents = append(agents, candidate{a, r.s, &d})
		}
	}
	r.s.Work += len(d.Want) * len(agents)
	why, certain := shortage.OfAgents(d.Want, agents)
	if n := r.c.agentStates[string(api.AgentReconnecting)]; n > 0 {
		if !certain || len(agents) == 0 {
			return reason{why: shortage.NotReregistered(n)}
		}
		why = shortage.NotReregistered(n) + "; of the others, " + why
	}
	return reason{why: why, certain: certain}
}

func (r *reasons) limitOf(role, name string) (limit, used float64, limited bool) {
	q, ok := r.c.quotas[role]
	if !ok || !r.s.seesQuota(role) {
		return 0, 0, false
	}
	most, limited := q.LimitOf(name)
	return most.Float(), max(r.c.consumed[role].Get(name)-r.c.offered[role].Get(name), 0).Float(), limited
}

// candidate implements shortage.Agent.
type candidate struct {
	a *agent
	s *Sight
	d *demand
}

func (c candidate) Host() string       { return c.a.host }
func (c candidate) Conditions() string { return condition.Types(c.a.src.Conditions) }
func (c candidate) Offered() bool      { return c.a.state == api.AgentActive }

func (c candidate) Amount(name string) (total, free float64) {
	usable := func(all resources.Resources) (sum resources.Scalar) {
		for r := range all.All() {
			if r.Name() == name && r.Revocable() == (c.d.Revocable && name == "cpus") && r.PersistenceID() == "" &&
				r.AllocatableTo(c.d.Role) && c.s.seesReserved(r.ReservedTo()) {
				sum = sum.Add(r.Scalar())
			}
		}
		return sum
	}
	all := usable(c.a.src.Total)
	return all.Float(), max(all-usable(c.a.src.Used), 0).Float()
}

// wish returns what f waits for: its announced tasks, or else its first REQUEST that any agent may satisfy.
func (f *framework) wish() (d demand, ok bool) {
	if f.demand.Tasks > 0 || f.state != api.FrameworkConnected || len(f.src.Roles()) != 1 {
		return f.demand, f.demand.Tasks > 0
	}
	for _, request := range f.src.Requests {
		if request.Agent == "" && len(request.Amount) <= maxWantedNames {
			return demand{Role: f.src.Roles()[0], Want: floats(request.Amount), Tasks: 1}, true
		}
	}
	return d, false
}

// firstWaiting returns the first waiting task of f that s may see, or nil.
func (f *framework) firstWaiting(s *Sight) *task {
	if f.demand.Tasks == 0 || !s.seesAccount(f.tasks[0].account) {
		return nil
	}
	return slices.MinFunc(f.tasks, func(a, b *task) int { return cmp.Compare(a.id, b.id) })
}
