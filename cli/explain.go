package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources/shortage"
	"mezzo/internal/spell"
)

const explainLong = `Show why a framework gets no offers.

For each role of the framework, this shows the role's share of the cluster, which roles
are served first, and why agents are not offered: the first reason for each agent, and
the number of agents with that reason. If agents have no free resources, it lists the
frameworks that use them.

FRAMEWORK is an ID, the beginning of an ID, a name, or a task that mezzo run has not
launched yet. AGENT is an ID, the beginning of an ID, or a host name.`

const explainExample = `  mezzo explain spark
  mezzo explain spark --role=eng/web
  mezzo explain 4f2c81d0 --agent=host1`

// explainCommand returns `mezzo explain`. The master works out why a framework gets no offers
// (EXPLAIN, a mezzo extension of the operator API), and the command formats the result.
func explainCommand(d Deps) *cobra.Command {
	var role, agent string
	cmd := &cobra.Command{
		Use:               "explain FRAMEWORK",
		Short:             "Show why a framework gets no offers",
		Long:              explainLong,
		Example:           explainExample,
		Args:              argCount(missingFramework, 1, 1),
		ValidArgsFunction: completeArguments(d, 1, frameworkIDs),
	}
	cmd.Flags().StringVar(&role, "role", "", "only for this `role` (default: all roles of the framework)")
	cmd.Flags().StringVar(&agent, "agent", "", "only for this `agent` (default: all agents)")
	completeFlag(cmd, d, "role", roleNames)
	completeFlag(cmd, d, "agent", agentIDs)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		// waiting lists the tasks that any `mezzo run` has yet to launch.
		f, waiting, err := findWaiting(ctx, op, args[0])
		if err != nil {
			return err
		}
		call := &master.Call_Explain{FrameworkId: f.GetFrameworkInfo().GetId()}
		if role != "" {
			if err := checkSubscribed(f, args[0], role); err != nil {
				return err
			}
			call.Role = &role
		}
		listed, err := op.get(ctx, master.Call_GET_AGENTS)
		if err != nil {
			return err
		}
		agents := listed.GetGetAgents().GetAgents()
		recovered := len(listed.GetGetAgents().GetRecoveredAgents())
		if agent != "" {
			a, err := resolveRef("agent", agent, "`mezzo agents`", agents, agentNames)
			if err != nil {
				return err
			}
			call.AgentId = a.GetAgentInfo().GetId()
		}
		resp, err := op.call(ctx, &master.Call{Type: master.Call_EXPLAIN.Enum(), Explain: call})
		if err != nil {
			return fmt.Errorf("explain framework %s: %w", call.GetFrameworkId().GetValue(), err)
		}
		if o.json() {
			return op.print(resp.GetExplain())
		}
		x := explanation{now: d.Now(), framework: f, answer: resp.GetExplain(), hosts: make(map[string]string, len(agents))}
		// If some of the waiting tasks belong to this framework, also explain what they wait for.
		if w := demandOf(f, waiting); w.tasks > 0 {
			x.waitReason = fmt.Sprintf("It waits for %s: %s.", amountsText(w.want), w.whyUnmet(ctx, op, agents, recovered))
			if roles, _, err := loadRoles(ctx, op); err == nil {
				x.overQuota = w.overQuota(roles) != ""
			}
		}
		for _, a := range agents {
			id, host := agentNames(a)
			x.hosts[id] = host
		}
		return x.print(d.Stdout)
	})
}

// checkSubscribed returns an error if the framework is not subscribed in the given role. ref is the
// name or ID that the user typed.
func checkSubscribed(f *master.Response_GetFrameworks_Framework, ref, role string) error {
	roles := strings.Split(frameworkRoles(f), ",")
	if slices.Contains(roles, role) {
		return nil
	}
	if guess := spell.Closest(role, roles); guess != "" {
		return fmt.Errorf("framework %q: is not subscribed in role %q; did you mean %s? its roles are %s",
			ref, role, guess, strings.Join(roles, ", "))
	}
	return fmt.Errorf("framework %q: is not subscribed in role %q; its roles are %s", ref, role, strings.Join(roles, ", "))
}

// explanation formats an EXPLAIN response for the user.
type explanation struct {
	now        time.Time
	framework  *master.Response_GetFrameworks_Framework
	answer     *master.Response_Explain
	hosts      map[string]string // host names by agent ID
	waitReason string            // what its tasks wait for, and why; "" if none waits
	overQuota  bool              // its waiting tasks exceed a quota limit
}

func (x *explanation) print(w io.Writer) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s (%s) is %s and %s.\n", oneLine(x.answer.GetName()), x.answer.GetFrameworkId().GetValue(),
		frameworkState(x.framework, false /* ended */), x.offersText())
	if x.waitReason != "" {
		fmt.Fprintln(&b, x.waitReason)
	}
	// A standing describes the framework's situation in one of its roles.
	for _, s := range x.answer.GetStandings() {
		b.WriteByte('\n')
		if err := x.printRole(&b, s); err != nil {
			return err
		}
	}
	if len(x.answer.GetHolders()) > 0 {
		b.WriteString("\nThese frameworks use the agents that have nothing left:\n")
		if err := x.printHolders(&b); err != nil {
			return err
		}
	}
	x.printAdvice(&b)
	_, err := b.WriteTo(w)
	return err
}

// printAdvice prints what to do about each kind of reason in the answer.
func (x *explanation) printAdvice(b *bytes.Buffer) {
	var causes []string
	if x.overQuota {
		causes = append(causes, shortage.QuotaLimit)
	}
	for _, s := range x.answer.GetStandings() {
		for _, r := range s.GetReasons() {
			cause := shortage.Cause(r.GetWhy(), r.GetDetail(), x.overQuota)
			if shortage.Advice(cause) != "" && !slices.Contains(causes, cause) {
				causes = append(causes, cause)
			}
		}
	}
	if len(causes) > 0 {
		b.WriteString("\nWhat to do:\n")
	}
	for _, cause := range causes {
		fmt.Fprintf(b, "  %s: %s\n", cause, shortage.Advice(cause))
	}
}

// offersText describes the outstanding offers of the framework.
func (x *explanation) offersText() string {
	n := x.answer.GetOffersHeld()
	if n == 0 {
		return "holds no offers"
	}
	text := fmt.Sprintf("holds %s", pluralize(n, "offer"))
	if since := age(x.now, timeFromInfo(x.answer.GetOldestOffer())); since != "" {
		text += ", the oldest for " + since
	}
	if what := amountsText(sumScalars(x.framework.GetOfferedResources())); what != "" {
		text += ": " + what
	}
	return text
}

// printRole prints the section for one of the framework's roles: the role's dominant share, the
// framework's resource requests, and the reasons why agents are not offered.
func (x *explanation) printRole(b *bytes.Buffer, s *master.Response_Explain_Standing) error {
	fmt.Fprintln(b, shortage.Standing(s.GetRole(), s.GetDominant(), s.GetUsed(), s.GetTotal(), s.GetBefore()))
	for _, r := range s.GetRequests() {
		where := "of any agent"
		if r.AgentId != nil {
			where = "of " + x.host(r.GetAgentId())
		}
		fmt.Fprintf(b, "It asks for %s %s.\n", amountsText(sumScalars(r.GetResources())), where)
	}
	// The master gives a reason for every agent, so no reasons means no agents.
	if len(s.GetReasons()) == 0 {
		fmt.Fprintf(b, "It gets nothing: %s\n", shortage.NoAgent)
		return nil
	}
	t := newTable(b, "AGENTS", "REASON", "DETAIL", "FOR EXAMPLE")
	for _, k := range x.byKind(s.GetReasons()) {
		for _, r := range k.shown {
			t.row(strconv.Itoa(int(r.GetAgents())), k.kind, x.detail(r), x.host(r.GetExample()))
		}
		if k.omittedAgents > 0 {
			t.row(strconv.Itoa(k.omittedAgents), k.kind, "other details, shown by -o json", strings.Join(k.examples, ", "))
		}
	}
	return t.flush()
}

// reasonGroup collects the reasons that have the same kind (their Why field, such as "quota limit")
// and differ only in their details.
type reasonGroup struct {
	kind          string
	agents        int                               // number of agents with this kind of reason
	shown         []*master.Response_Explain_Reason // the first few
	omittedAgents int                               // number of agents with the reasons that are not shown
	examples      []string                          // some of those agents
}

// byKind groups reasons by kind, the most frequent kind first. There can be as many
// different details as agents, so it keeps only a few of each kind.
func (x *explanation) byKind(reasons []*master.Response_Explain_Reason) []*reasonGroup {
	const maxShown = 3
	var out []*reasonGroup
	for _, r := range reasons {
		i := slices.IndexFunc(out, func(k *reasonGroup) bool { return k.kind == r.GetWhy() })
		if i < 0 {
			i = len(out)
			out = append(out, &reasonGroup{kind: r.GetWhy()})
		}
		k := out[i]
		k.agents += int(r.GetAgents())
		if len(k.shown) < maxShown {
			k.shown = append(k.shown, r)
			continue
		}
		k.omittedAgents += int(r.GetAgents())
		if len(k.examples) < maxShown {
			k.examples = append(k.examples, x.host(r.GetExample()))
		}
	}
	slices.SortStableFunc(out, func(a, b *reasonGroup) int { return cmp.Compare(b.agents, a.agents) })
	return out
}

func (x *explanation) detail(r *master.Response_Explain_Reason) string {
	text := r.GetDetail()
	if until := timeFromInfo(r.GetUntil()); !until.IsZero() {
		text += "; the first refusal ends in " + max(until.Sub(x.now), 0).Round(time.Second).String()
	}
	return text
}

// printHolders prints the frameworks whose tasks or offers occupy the agents that have no free
// resources.
func (x *explanation) printHolders(b *bytes.Buffer) error {
	t := newTable(b, "NAME", "AGENTS", "OFFERS", "OLDEST", "TASKS", "FRAMEWORK")
	for _, h := range x.answer.GetHolders() {
		name := h.GetName()
		if h.GetFrameworkId().GetValue() == x.answer.GetFrameworkId().GetValue() {
			name += " (itself)"
		}
		t.row(name, strconv.Itoa(int(h.GetAgents())), strconv.Itoa(int(h.GetOffersHeld())), age(x.now, timeFromInfo(h.GetOldestOffer())),
			strconv.Itoa(int(h.GetTasks())), h.GetFrameworkId().GetValue())
	}
	return t.flush()
}

// host returns an agent's host name, or its ID if the host name is unknown.
func (x *explanation) host(id *v1.AgentID) string {
	return cmp.Or(x.hosts[id.GetValue()], id.GetValue())
}

// pluralize returns, for example, "1 offer" or "2 offers".
func pluralize(n uint32, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
