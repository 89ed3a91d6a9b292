package framework

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/resources/shortage"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/internal/spell"
)

const explainLong = `Show why a framework gets no offers.

For each role of the framework, this shows the role's share of the cluster, which roles
are served first, and why agents are not offered: the first reason for each agent, and
the number of agents with that reason. If agents have no free resources, it lists the
frameworks that use them. For a role that the master has refused, it shows the rule
that allows the role.

FRAMEWORK is an ID, the beginning of an ID, a name, or a task that mezzo run has not
launched yet. AGENT is an ID, the beginning of an ID, or a host name.`

const explainExample = `  mezzo frameworks explain spark
  mezzo frameworks explain spark --role=eng/web
  mezzo frameworks explain 4f2c81d0 --agent=host1`

// ExplainCommand returns `mezzo frameworks explain`.
func ExplainCommand(d cmdutil.Deps) *cobra.Command {
	var role, agent string
	cmd := &cobra.Command{
		Use:               "explain FRAMEWORK",
		Short:             "Show why a framework gets no offers",
		Long:              explainLong,
		Example:           explainExample,
		Args:              cmdutil.ArgCount(cmdutil.MissingFramework, 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.FrameworkIDs),
	}
	cmd.Flags().StringVar(&role, "role", "", "only for this `role` (default: all roles of the framework)")
	cmd.Flags().StringVar(&agent, "agent", "", "only for this `agent` (default: all agents)")
	cmdutil.CompleteFlag(cmd, d, "role", resolve.RoleNames)
	cmdutil.CompleteFlag(cmd, d, "agent", resolve.AgentIDs)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		ref := args[0]
		if l, err := resolve.LookUp(ctx, op, ref, false /* includeEnded */); err != nil {
			return err
		} else if l.Task != nil && l.Task.State == views.TaskWaiting {
			ref = l.Task.Framework
		}
		f, err := resolve.FindFramework(ctx, op, ref)
		if err != nil {
			return err
		}
		query := url.Values{"id": {f.ID}, "role": {role}}
		if agent != "" {
			a, err := resolve.FindAgent(ctx, op, agent)
			if err != nil {
				return err
			}
			query.Set("agent", a.ID)
		}
		answer, err := cmdutil.View[views.Explanation](ctx, op, "explain", query)
		isRole := func(s views.Standing) bool { return s.Role == role }
		if role != "" && (err != nil || !slices.ContainsFunc(answer.Standings, isRole)) { // a refused role is not among f.Roles
			if err := checkSubscribed(f.Roles, args[0], role); err != nil {
				return err
			}
		}
		if err != nil {
			return fmt.Errorf("explain framework %s: %w", f.ID, err)
		}
		if o.JSON() {
			return op.PrintAny(answer)
		}
		return explanation{answer, f, d.Now()}.print(d.Stdout)
	})
}

// checkSubscribed returns an error unless role is one of the roles of a framework. ref is the
// name or ID that the user typed.
func checkSubscribed(roles []string, ref, role string) error {
	if slices.Contains(roles, role) {
		return nil
	}
	if guess := spell.Closest(role, roles); guess != "" {
		return failure.NotFound.Errorf("framework %q: is not subscribed in role %q; did you mean %s? its roles are %s",
			ref, role, guess, strings.Join(roles, ", "))
	}
	return failure.NotFound.Errorf("framework %q: is not subscribed in role %q; its roles are %s", ref, role, strings.Join(roles, ", "))
}

// explanation formats the master's explanation for the user.
type explanation struct {
	*views.Explanation
	framework *views.Framework
	now       time.Time
}

func (x explanation) print(w io.Writer) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s (%s) is %s and %s.\n",
		output.OneLine(x.framework.Name), x.framework.ID, output.FrameworkState(x.framework), x.offersText())
	if x.Waiting != "" {
		fmt.Fprintln(&b, output.OneLine(x.Waiting))
	}
	for _, s := range x.Standings {
		b.WriteByte('\n')
		x.printRole(&b, s)
	}
	if len(x.Holders) > 0 {
		b.WriteString("\nThese frameworks use the agents that have nothing left:\n")
		t := output.NewTable(&b, "NAME", "AGENTS", "OFFERS", "OLDEST", "TASKS", "FRAMEWORK")
		for _, h := range x.Holders {
			t.Row(h.Name+output.OrEmpty(h.Framework == x.framework.ID, " (itself)"), strconv.Itoa(h.Agents), strconv.Itoa(h.Offers),
				readable.Age(x.now, h.OldestOffer), strconv.Itoa(h.Tasks), h.Framework)
		}
		_ = t.Flush() // a buffer accepts all writes
	}
	if len(x.Advice) > 0 {
		b.WriteString("\nWhat to do:\n")
	}
	for _, advice := range x.Advice {
		fmt.Fprintf(&b, "  %s: %s\n", advice.Key, advice.Value)
	}
	_, err := b.WriteTo(w)
	return err
}

// offersText describes the outstanding offers of the framework.
func (x explanation) offersText() string {
	if x.framework.Offers == 0 {
		return "holds no offers"
	}
	text := "holds " + output.Pluralize(x.framework.Offers, "offer")
	if since := readable.Age(x.now, x.framework.OldestOffer); since != "" {
		text += ", the oldest for " + since
	}
	if what := output.AmountsText(output.AmountsByName(x.framework.Offered)); what != "" {
		text += ": " + what
	}
	return text
}

// printRole prints the section for one of the framework's roles: the role's dominant share, the
// framework's resource requests, and the reasons why agents are not offered.
func (x explanation) printRole(b *bytes.Buffer, s views.Standing) {
	fmt.Fprintln(b, s.Summary)
	for _, r := range s.Requests {
		fmt.Fprintf(b, "It asks for %s of %s.\n", output.AmountsText(output.AmountsByName(r.Amounts)), cmp.Or(nameOf(r.Agent), "any agent"))
	}
	// The master gives a reason for every agent, so no reasons means no agents.
	if len(s.Reasons) == 0 {
		fmt.Fprintf(b, "It gets nothing: %s\n", shortage.NoAgent)
		return
	}
	if r := s.Reasons[0]; r.Why == shortage.RoleRefused { // it applies to all agents, and is too long for a table
		fmt.Fprintln(b, output.OneLine(r.Detail))
		return
	}
	t := output.NewTable(b, "AGENTS", "REASON", "DETAIL", "FOR EXAMPLE")
	for _, group := range byKind(s.Reasons) {
		const maxShown = 3 // there can be as many different details as agents
		shown, omitted := group[:min(len(group), maxShown)], group[min(len(group), maxShown):]
		for _, r := range shown {
			if !r.Until.IsZero() {
				r.Detail += "; the first refusal ends in " + max(r.Until.Sub(x.now), 0).Round(time.Second).String()
			}
			t.Row(strconv.Itoa(r.Agents), r.Why, r.Detail, nameOf(r.Example))
		}
		var examples []string
		for _, r := range omitted[:min(len(omitted), maxShown)] {
			examples = append(examples, nameOf(r.Example))
		}
		if len(omitted) > 0 {
			t.Row(strconv.Itoa(agentsOf(omitted)), group[0].Why, "other details, shown by -o json", strings.Join(examples, ", "))
		}
	}
	_ = t.Flush() // a buffer accepts all writes
}

// byKind groups the reasons that differ only in their details. The group with the most agents comes first.
func byKind(reasons []views.Reason) (groups [][]views.Reason) {
	for _, r := range reasons {
		if i := slices.IndexFunc(groups, func(group []views.Reason) bool { return group[0].Why == r.Why }); i >= 0 {
			groups[i] = append(groups[i], r)
		} else {
			groups = append(groups, []views.Reason{r})
		}
	}
	slices.SortStableFunc(groups, func(a, b []views.Reason) int { return cmp.Compare(agentsOf(b), agentsOf(a)) })
	return groups
}

func agentsOf(reasons []views.Reason) (n int) {
	for _, r := range reasons {
		n += r.Agents
	}
	return n
}

// nameOf returns the name of an object, or "" if r is nil.
func nameOf(r *views.Ref) string { return output.OneLine(cmp.Or(r, &views.Ref{}).Name) }
