package describe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/logs"
)

const describeLong = `Show the details of a service, a task, an agent or a volume, and what happened to it.

For a task that has ended, this shows why it ended, its exit code, the resources that it
used and its last output. Agents keep these records for some days.

NAME is an ID, the beginning of an ID, or a name. The name of an agent is its host name.
` + resolve.FullIDHelp + `
If you don't say which kind you mean, tasks are searched first, then services and agents. For a
volume, write "volume" before its name.`

const describeExample = `  mezzo describe web
  mezzo describe web.2
  mezzo describe agent host1
  mezzo describe volume shop_data`

// describeKinds are what the command can describe besides services, in the order in which it searches for a name.
var describeKinds = []string{"task", "agent", "framework"}

// Command returns `mezzo describe`.
func Command(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe [service|task|agent|volume] NAME",
		Short:   "Show the details and the history of a service, a task or an agent",
		Long:    describeLong,
		Example: describeExample,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 2 && !slices.Contains(describeKinds, args[0]) && args[0] != "service" && args[0] != "volume" {
				return failure.Invalid.Errorf("%q: want one of %s, service, volume; usage: %s", args[0], strings.Join(describeKinds, ", "), c.UseLine())
			}
			return cmdutil.ArgCount("NAME: `mezzo services`, `mezzo ps` and `mezzo agents` list them", 1, 2)(c, args)
		},
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.TaskIDs(true /* includeEnded */)),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		x := describer{d: d, op: op, json: o.JSON(), teamFlag: o.Team != ""}
		wanted, ref := describeKinds, args[len(args)-1]
		var found *views.Lookup // nil if the user has named the kind
		var err error
		if len(args) == 2 {
			wanted = args[:1]
		} else {
			var s *resolve.Selection
			if found, s, err = resolve.LookUpTaskOrService(ctx, d, op, ref, true /* includeEnded */); err != nil {
				return x.arrayOr(ctx, err)
			}
			if s != nil && (s.Slot >= 0 || s.MayLackTasks()) {
				if *s, err = s.WithAllTasks(ctx, op); err != nil {
					return err
				}
			}
			if s != nil {
				return x.service(ctx, *s)
			}
		}
		var problems []string
		for _, kind := range wanted {
			switch kind {
			case "task":
				err = x.task(ctx, ref, found)
			case "service":
				err = x.namedService(ctx, ref)
			case "agent":
				err = x.agent(ctx, ref)
			case "volume":
				err = x.volume(ctx, o, ref)
			case "framework":
				err = x.framework(ctx, ref)
			}
			if !errors.Is(err, resolve.ErrUnknown) {
				return err
			}
			if kind != "framework" { // most users have none
				problems = append(problems, err.Error())
			}
		}
		if len(wanted) == 1 {
			return err
		}
		return failure.NotFound.Errorf("%q: no service, task or agent of that name:\n  %s", ref, strings.Join(problems, "\n  "))
	})
}

// describer implements `mezzo describe`. Its methods task, agent and framework each look up the name
// that the user typed and print a description. They return resolve.ErrUnknown if nothing matches, and the
// command then tries the next kind.
type describer struct {
	d    cmdutil.Deps
	op   *cmdutil.Operator
	json bool
	// teamFlag is set if the command has got --team, so that the commands in its messages need that flag too.
	teamFlag bool
}

// description is the output of `mezzo describe`: a list of "Name: value" facts, then blocks of text,
// then a timeline of events. Empty facts and events without a time are omitted.
type description struct {
	facts  [][2]string // name and value
	texts  [][2]string // heading and text
	events []event
}

// event is a row in the timeline of a description.
type event struct {
	at            time.Time
	what, message string
}

func (x *description) addFact(name, value string) {
	if value != "" {
		x.facts = append(x.facts, [2]string{name, output.OneLine(value)})
	}
}

func (x *description) addEvent(at time.Time, what, message string) {
	if !at.IsZero() {
		x.events = append(x.events, event{at, what, message})
	}
}

func (x *description) print(d cmdutil.Deps) error {
	var b bytes.Buffer
	width := 0
	for _, f := range x.facts {
		width = max(width, output.Columns(f[0]))
	}
	for _, f := range x.facts {
		fmt.Fprintf(&b, "%s:%s%s\n", f[0], strings.Repeat(" ", width-output.Columns(f[0])+2), f[1])
	}
	for _, t := range x.texts {
		fmt.Fprintf(&b, "\n%s:\n", t[0])
		for line := range strings.Lines(strings.TrimRight(t[1], "\n")) {
			fmt.Fprintf(&b, "  %s\n", output.Printable(line))
		}
	}
	if len(x.events) > 0 {
		b.WriteByte('\n')
		slices.SortStableFunc(x.events, func(a, b event) int { return a.at.Compare(b.at) })
		t := output.NewTable(&b, "TIME", "AGO", "EVENT", "MESSAGE")
		for _, e := range x.events {
			t.Row(output.TimestampText(e.at), readable.Age(d.Now(), e.at), e.what, e.message)
		}
		if err := t.Flush(); err != nil {
			return err
		}
	}
	_, err := b.WriteTo(d.Stdout)
	return err
}

// task describes the task that ref identifies. l is the lookup of ref, or nil if there has been none. For an ended task, it
// adds the agent's record, which includes the last output.
func (x *describer) task(ctx context.Context, ref string, l *views.Lookup) (err error) {
	if l == nil {
		if l, err = resolve.LookUp(ctx, x.op, ref, true /* includeEnded */); err != nil {
			return x.arrayOr(ctx, err)
		}
	}
	resolve.NoteTeam(x.op, l, ref)
	t, err := resolve.TaskOf(l, ref, true /* includeEnded */)
	switch {
	case errors.As(err, new(*resolve.WaitingError)) && l.Reconnecting == 0:
		t, err = &resolve.KnownTask{TaskDetail: *l.Task}, nil
	case errors.Is(err, resolve.ErrUnknown):
		t, err = resolve.FindArchived(ctx, x.op, ref, err)
	case err == nil && t.HasEnded() && t.State != views.TaskError: // no agent knows a task that was refused
		t, err = resolve.WithRecord(ctx, x.op, t)
	}
	if err != nil {
		return err
	}
	if t.Runs == "" {
		t.Runs = x.whatRuns(ctx, t)
	}
	if x.json {
		return x.op.PrintAny(t.TaskDetail)
	}
	if l.Total > 1 && ref != t.ID {
		defer x.op.Progress("%q also matches %s that ended; `mezzo ps -a` lists their IDs", ref, output.Pluralize(l.Total-1, "other task"))
	}
	out := describeTask(&t.TaskDetail)
	if t.State == views.TaskRunning && (t.HealthStarting || t.Healthy != nil && !*t.Healthy) {
		out.addFact("Failed check", logs.LastCheck(ctx, x.d, x.op, views.FullID(t.Framework, t.ID)))
	}
	return out.print(x.d)
}

func describeTask(t *views.TaskDetail) *description {
	x := &description{}
	x.addFact("Task", t.ID)
	x.addFact("Name", t.Name)
	x.addFact("Submitter", t.Submitter)
	state := output.TaskState(&t.Task)
	if t.ExitCode != nil {
		state += fmt.Sprintf(", exit code %d", *t.ExitCode)
	}
	x.addFact("State", state)
	isExit := t.BuiltIn && t.Reason == "command_executor_failed" // Mesos's name for an exit code other than 0
	x.addFact("Reason", output.OrEmpty(t.HasEnded() && !isExit, output.StateWord(t.Reason)))
	needsReason := slices.Contains([]views.TaskState{views.TaskWaiting, views.TaskUnknown, views.TaskUnreachable}, t.State)
	x.addFact("Message", output.OrEmpty(t.HasEnded() || needsReason, t.Message))
	x.addFact("Runs", t.Runs)
	x.addFact("User", t.User)
	x.addFact("Agent", nameAndID(t.Host, t.Agent))
	if networks := strings.Join(t.Networks, ","); networks != "host" {
		x.addFact("Network", networks)
		x.addFact("Address", strings.Join(t.Addresses, ","))
		x.addFact("Ports", strings.Join(t.Ports, ","))
	}
	if resolve.IsOfFramework(t.Task) {
		x.addFact("Framework", nameAndID(t.FrameworkName, t.Framework))
		x.addFact("Role", t.Role)
	}
	x.addFact("Allocated", output.AmountsText(output.AmountsByName(t.Allocated))+output.OrEmpty(t.Borrower, " (borrowed)"))
	x.addFact("Exclusive CPUs", t.ExclusiveCPUs)
	x.addFact("Used", usedText(cmp.Or(t.Used, &views.Usage{})))
	x.addFact("Slowed", cmp.Or(t.Stall, &views.Stall{}).Message)
	for _, stream := range [][2]string{{"stdout", t.Stdout}, {"stderr", t.Stderr}} {
		if stream[1] != "" {
			x.texts = append(x.texts, [2]string{"Last output on " + stream[0], output.LastLines(stream[1], 10)})
		}
	}
	for _, e := range slices.Backward(t.Events) {
		state, health, _ := strings.Cut(e.What, " ")
		x.addEvent(e.Time, output.StateWord(state)+" "+health, e.Message)
	}
	return x
}

// nameAndID returns, for example, "web (m-0001)".
func nameAndID(name, id string) string {
	if name == "" || name == id {
		return id
	}
	return fmt.Sprintf("%s (%s)", name, id)
}

// usedText returns what a task has used in total, for people to read.
func usedText(u *views.Usage) string {
	var parts []string
	if u.CPUSeconds > 0 {
		parts = append(parts, fmt.Sprintf("%v of CPU time", time.Duration(u.CPUSeconds*float64(time.Second)).Round(10*time.Millisecond)))
	}
	if u.PeakMemBytes > 0 {
		parts = append(parts, "at most "+readable.Bytes(u.PeakMemBytes)+" of memory")
	}
	if t := u.IO; t != nil && t.InBytes+t.OutBytes > 0 {
		parts = append(parts, "read "+readable.Bytes(t.InBytes)+" and wrote "+readable.Bytes(t.OutBytes))
	}
	if t := u.Network; t != nil && t.InBytes+t.OutBytes > 0 {
		parts = append(parts, "received "+readable.Bytes(t.InBytes)+" and sent "+readable.Bytes(t.OutBytes))
	}
	if u.OOMKills > 0 {
		parts = append(parts, fmt.Sprintf("processes killed for lack of memory: %.0f", u.OOMKills))
	}
	return strings.Join(parts, "; ")
}

// The description of an agent or framework has so many of its active tasks, and so many that have ended.
const (
	activeShown = 10
	endedShown  = 20
)

// printWithTasks prints out, the description of the "agent" or "framework" with that ID. It adds the events that are about
// the object itself, its active tasks, and the latest ends of its tasks, also those that only the agents remember.
func (x *describer) printWithTasks(ctx context.Context, out *description, kind, id string, events []views.Event) error {
	active, err := resolve.ActiveTasks(ctx, x.op, kind, id, activeShown)
	if err != nil {
		return err
	}
	var names []string
	for _, t := range active.Items {
		names = append(names, t.ID)
	}
	if more := active.Total - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	out.addFact("Tasks", strings.Join(names, ", "))
	for _, e := range slices.Backward(events) {
		if e.About == nil {
			out.addEvent(e.Time, e.What, e.Message)
		}
	}
	ended, err := resolve.EndedTasks(ctx, x.op, url.Values{kind: {id}}, time.Time{}, endedShown)
	if err != nil {
		return err
	}
	for _, t := range ended {
		out.addEvent(t.Ended, "task "+t.ID+" "+output.StateWord(t.State), t.Message)
	}
	return out.print(x.d)
}

// agent describes the agent that ref identifies. It prefers a registered one.
func (x *describer) agent(ctx context.Context, ref string) error {
	found, err := resolve.MatchRef[views.Agent](ctx, x.op, "agents", ref, resolve.RegisteredStates)
	if err == nil && found.Total == 0 && len(found.States) > 0 {
		found, err = cmdutil.ReadList[views.Agent](ctx, x.op, "agents", url.Values{"ref": {ref}, "sort": {"-since"}}, 1)
	}
	if err != nil {
		return err
	}
	row, err := resolve.OnlyAgent(ref, found)
	if err != nil {
		return err
	}
	a, err := cmdutil.View[views.AgentDetail](ctx, x.op, "agent", url.Values{"id": {row.ID}})
	if err != nil {
		return err
	}
	if x.json {
		return x.op.PrintAny(a)
	}
	out := &description{}
	out.addFact("Agent", a.ID)
	out.addFact("Host", a.Host)
	out.addFact("Address", a.Address)
	out.addFact("State",
		output.AgentState(&a.Agent)+output.OrEmpty(!a.IsRegistered(), ": its tasks may still run, and continue when it returns"))
	for _, c := range a.Conditions {
		out.addFact("Condition", c.Message)
	}
	out.addFact("Warning", output.RevertedDisk(&a.Agent))
	out.addFact("Draining", output.DrainBlockers(&a.Agent))
	out.addFact("Version", a.Version)
	out.addFact("Total", output.AmountsText(output.AmountsByName(a.Total)))
	out.addFact("Reserved", output.AmountsText(output.AmountsByName(a.Allocated)))
	if a.Used != nil {
		out.addFact("Used", output.AmountsText(output.AmountsByName(views.Amounts{CPUs: a.Used.CPUs, MemBytes: a.Used.MemBytes})))
	}
	out.addFact("Borrowed", output.AmountsText(output.AmountsByName(a.Borrowed)))
	out.addFact("Idle", idleText(&a.Agent))
	out.addFact("Preempted", output.PreemptionsText(a.Agent))
	out.addFact("Offered", output.AmountsText(output.AmountsByName(a.Offered)))
	out.addFact("Held for a gang", output.AmountsText(output.AmountsByName(a.Held)))
	return x.printWithTasks(ctx, out, "agent", a.ID, a.Events)
}

// idleText returns what can still be borrowed from an agent, or "" if that is not known.
func idleText(a *views.Agent) string {
	if a.Idle == nil {
		return output.OrEmpty(a.IsConnected(), "the agent lends no idle capacity; its log says why")
	}
	return cmp.Or(output.AmountsText(output.AmountsByName(*a.Idle)), "nothing")
}

// framework describes the framework that ref identifies. If no live one matches, that is the newest that has ended.
func (x *describer) framework(ctx context.Context, ref string) error {
	row, err := resolve.FindFramework(ctx, x.op, ref)
	if errors.Is(err, resolve.ErrFrameworkEnded) {
		var ended *views.List[views.Framework]
		if ended, err = cmdutil.ReadList[views.Framework](ctx, x.op, "frameworks", url.Values{"ref": {ref}}, 1); err == nil {
			row, err = resolve.OnlyFramework(ref, ended)
		}
	}
	if err != nil {
		return err
	}
	f, err := cmdutil.View[views.FrameworkDetail](ctx, x.op, "framework", url.Values{"id": {row.ID}})
	if err != nil {
		return err
	}
	if x.json {
		return x.op.PrintAny(f)
	}
	out := &description{}
	out.addFact("Framework", f.ID)
	out.addFact("Name", f.Name)
	out.addFact("State", output.FrameworkState(&f.Framework))
	out.addFact("Roles", strings.Join(f.Roles, ","))
	out.addFact("Principal", f.Principal)
	out.addFact("Host", f.Host)
	out.addFact("Allocated", output.AmountsText(output.AmountsByName(f.Allocated)))
	out.addFact("Borrowed", output.AmountsText(output.AmountsByName(f.Borrowed)))
	out.addFact("Offered", output.AmountsText(output.AmountsByName(f.Offered)))
	return x.printWithTasks(ctx, out, "framework", f.ID, f.Events)
}
