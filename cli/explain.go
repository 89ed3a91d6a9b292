package cli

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

	"mezzo/api/resources/shortage"
	"mezzo/api/views"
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

// explainCommand returns `mezzo explain`.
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
		ref := args[0]
		if l, err := lookUp(ctx, op, ref, false /* includeEnded */); err != nil {
			return err
		} else if l.Task != nil && l.Task.State == views.TaskWaiting {
			ref = l.Task.Framework
		}
		f, err := findFramework(ctx, op, ref)
		if err != nil {
			return err
		}
		if role != "" {
			if err := checkSubscribed(f.Roles, args[0], role); err != nil {
				return err
			}
		}
		query := url.Values{"id": {f.ID}, "role": {role}}
		if agent != "" {
			a, err := findAgent(ctx, op, agent)
			if err != nil {
				return err
			}
			query.Set("agent", a.ID)
		}
		answer, err := view[views.Explanation](ctx, op, "explain", query)
		if err != nil {
			return fmt.Errorf("explain framework %s: %w", f.ID, err)
		}
		if o.json() {
			return op.printAny(answer)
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
		return fmt.Errorf("framework %q: is not subscribed in role %q; did you mean %s? its roles are %s",
			ref, role, guess, strings.Join(roles, ", "))
	}
	return fmt.Errorf("framework %q: is not subscribed in role %q; its roles are %s", ref, role, strings.Join(roles, ", "))
}

// explanation formats the master's explanation for the user.
type explanation struct {
	*views.Explanation
	framework *views.Framework
	now       time.Time
}

func (x explanation) print(w io.Writer) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s (%s) is %s and %s.\n", oneLine(x.framework.Name), x.framework.ID, frameworkState(x.framework), x.offersText())
	if x.Waiting != "" {
		fmt.Fprintln(&b, oneLine(x.Waiting))
	}
	for _, s := range x.Standings {
		b.WriteByte('\n')
		x.printRole(&b, s)
	}
	if len(x.Holders) > 0 {
		b.WriteString("\nThese frameworks use the agents that have nothing left:\n")
		t := newTable(&b, "NAME", "AGENTS", "OFFERS", "OLDEST", "TASKS", "FRAMEWORK")
		for _, h := range x.Holders {
			t.row(h.Name+orEmpty(h.Framework == x.framework.ID, " (itself)"), strconv.Itoa(h.Agents), strconv.Itoa(h.Offers),
				age(x.now, h.OldestOffer), strconv.Itoa(h.Tasks), h.Framework)
		}
		_ = t.flush() // a buffer accepts all writes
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
	text := "holds " + pluralize(x.framework.Offers, "offer")
	if since := age(x.now, x.framework.OldestOffer); since != "" {
		text += ", the oldest for " + since
	}
	if what := amountsText(amountsByName(x.framework.Offered)); what != "" {
		text += ": " + what
	}
	return text
}

// printRole prints the section for one of the framework's roles: the role's dominant share, the
// framework's resource requests, and the reasons why agents are not offered.
func (x explanation) printRole(b *bytes.Buffer, s views.Standing) {
	fmt.Fprintln(b, s.Summary)
	for _, r := range s.Requests {
		fmt.Fprintf(b, "It asks for %s of %s.\n", amountsText(amountsByName(r.Amounts)), cmp.Or(nameOf(r.Agent), "any agent"))
	}
	// The master gives a reason for every agent, so no reasons means no agents.
	if len(s.Reasons) == 0 {
		fmt.Fprintf(b, "It gets nothing: %s\n", shortage.NoAgent)
		return
	}
	t := newTable(b, "AGENTS", "REASON", "DETAIL", "FOR EXAMPLE")
	for _, group := range byKind(s.Reasons) {
		const maxShown = 3 // there can be as many different details as agents
		shown, omitted := group[:min(len(group), maxShown)], group[min(len(group), maxShown):]
		for _, r := range shown {
			if !r.Until.IsZero() {
				r.Detail += "; the first refusal ends in " + max(r.Until.Sub(x.now), 0).Round(time.Second).String()
			}
			t.row(strconv.Itoa(r.Agents), r.Why, r.Detail, nameOf(r.Example))
		}
		var examples []string
		for _, r := range omitted[:min(len(omitted), maxShown)] {
			examples = append(examples, nameOf(r.Example))
		}
		if len(omitted) > 0 {
			t.row(strconv.Itoa(agentsOf(omitted)), group[0].Why, "other details, shown by -o json", strings.Join(examples, ", "))
		}
	}
	_ = t.flush() // a buffer accepts all writes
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
func nameOf(r *views.Ref) string { return oneLine(cmp.Or(r, &views.Ref{}).Name) }

// pluralize returns, for example, "1 offer" or "2 offers".
func pluralize[N int | uint32](n N, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
