package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/history"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/usage"
)

const describeLong = `Show the details of a task, a service, an agent or a framework, and what happened to it.

For a task that has ended, this shows why it ended, its exit code, the resources that it
used and its last output. Agents keep these records for some days.

NAME is an ID, the beginning of an ID, or a name. The name of an agent is its host name.
` + fullIDHelp + `
If you don't say which kind you mean, tasks are searched first, then services, agents and
frameworks.`

const describeExample = `  mezzo describe web
  mezzo describe agent host1
  mezzo describe framework spark`

// describeKinds are what the command can describe besides services, in the order in which it searches for a name.
var describeKinds = []string{"task", "agent", "framework"}

func describeCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe [task|service|agent|framework] NAME",
		Short:   "Show the details and the history of a service, a task or an agent",
		Long:    describeLong,
		Example: describeExample,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 2 && !slices.Contains(describeKinds, args[0]) && args[0] != "service" {
				return fmt.Errorf("%q: want one of %s, service; usage: %s", args[0], strings.Join(describeKinds, ", "), c.UseLine())
			}
			return argCount("NAME: `mezzo ps`, `mezzo agents` and `mezzo frameworks` list them", 1, 2)(c, args)
		},
		ValidArgsFunction: completeArguments(d, 1, taskIDs(true /* includeEnded */)),
	}
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		x := describer{d: d, op: op, json: o.json()}
		var err error
		if x.tasks, _, err = loadTasks(ctx, op); err != nil {
			return err
		}
		wanted, ref := describeKinds, args[len(args)-1]
		if len(args) == 2 {
			wanted = args[:1]
		} else if s, err := asService(ctx, d, op, x.tasks, ref); err != nil {
			return err
		} else if s != nil {
			return x.service(ctx, *s)
		}
		var problems []string
		for _, kind := range wanted {
			switch kind {
			case "task":
				err = x.task(ctx, ref)
			case "service":
				err = x.namedService(ctx, ref)
			case "agent":
				err = x.agent(ctx, ref)
			case "framework":
				err = x.framework(ctx, ref)
			}
			if !errors.Is(err, errUnknown) {
				return err
			}
			problems = append(problems, err.Error())
		}
		if len(wanted) == 1 {
			return err
		}
		return fmt.Errorf("%q: no task, agent or framework of that name:\n  %s", ref, strings.Join(problems, "\n  "))
	})
}

// describer implements `mezzo describe`. Its methods task, agent and framework each look up the name
// that the user typed and print a description. They return errUnknown if nothing matches, and the
// command then tries the next kind.
type describer struct {
	d     Deps
	op    *operator
	tasks *snapshot // the tasks that the master knows, with their agents and frameworks
	json  bool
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
		x.facts = append(x.facts, [2]string{name, oneLine(value)})
	}
}

func (x *description) addEvent(at time.Time, what, message string) {
	if !at.IsZero() {
		x.events = append(x.events, event{at, what, message})
	}
}

func (x *description) print(d Deps) error {
	var b bytes.Buffer
	width := 0
	for _, f := range x.facts {
		width = max(width, columns(f[0]))
	}
	for _, f := range x.facts {
		fmt.Fprintf(&b, "%s:%s%s\n", f[0], strings.Repeat(" ", width-columns(f[0])+2), f[1])
	}
	for _, t := range x.texts {
		fmt.Fprintf(&b, "\n%s:\n", t[0])
		for line := range strings.Lines(strings.TrimRight(t[1], "\n")) {
			fmt.Fprintf(&b, "  %s\n", printable(line))
		}
	}
	if len(x.events) > 0 {
		b.WriteByte('\n')
		slices.SortStableFunc(x.events, func(a, b event) int { return a.at.Compare(b.at) })
		t := newTable(&b, "TIME", "AGO", "EVENT", "MESSAGE")
		for _, e := range x.events {
			t.row(timestampText(e.at), age(d.Now(), e.at), e.what, e.message)
		}
		if err := t.flush(); err != nil {
			return err
		}
	}
	_, err := b.WriteTo(d.Stdout)
	return err
}

// printable replaces the control characters in a line of task output. Unlike oneLine, it keeps spaces
// and tabs as they are.
func printable(line string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
		case unicode.IsSpace(r):
			return ' '
		case unicode.IsControl(r):
			return unicode.ReplacementChar
		}
		return r
	}, strings.TrimRight(line, "\r\n"))
}

func timestampText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// task describes the task that ref identifies. For an ended task it prefers the agent's history
// record, which includes the last output. Otherwise it builds a record from the master's state.
func (x *describer) task(ctx context.Context, ref string) error {
	fromMaster, err := x.tasks.resolve(ctx, x.op, ref, true /* includeEnded */)
	if err != nil && !errors.Is(err, errUnknown) {
		return err
	}
	var r *history.Record
	if fromMaster == nil || isTerminal(fromMaster.GetState()) && !isRefused(fromMaster) {
		found, h, historyErr := findEnded(ctx, x.op, x.tasks, ref, fromMaster)
		if historyErr != nil {
			return historyErr
		}
		if found == nil {
			warnMissingHistory(x.d, h) // warns only if some agents did not answer
		}
		r = found
		if r == nil && fromMaster == nil {
			return err // errUnknown: neither the master nor the history has the task
		}
	}
	if r == nil {
		r = &history.Record{
			Task: fromMaster, Hostname: proto.String(x.tasks.hostname(fromMaster.GetAgentId())), Used: x.currentUsage(ctx, fromMaster),
			FrameworkName: proto.String(x.tasks.frameworks[fromMaster.GetFrameworkId().GetValue()].GetFrameworkInfo().GetName()),
		}
		if what := x.whatRuns(ctx, fromMaster); what != "" {
			r.What = &what
		}
	}
	if x.json {
		return x.op.print(r)
	}
	if others := len(matchTasks(ref, x.tasks.all())[0]) - 1; others > 0 && ref != r.GetTask().GetTaskId().GetValue() {
		defer x.op.progress("%q also matches %s that ended; `mezzo ps -a` lists their IDs", ref, pluralize(uint32(others), "other task"))
	}
	return describeTask(r).print(x.d)
}

// currentUsage returns the latest usage of a running task; nil if there is none.
func (x *describer) currentUsage(ctx context.Context, t *v1.Task) *usage.ContainerUsage {
	resp, err := x.op.get(ctx, master.Call_GET_USAGE)
	if err != nil {
		return nil
	}
	for _, u := range resp.GetGetUsage().GetTasks() {
		if u.GetTaskId().GetValue() == t.GetTaskId().GetValue() && u.GetFrameworkId().GetValue() == t.GetFrameworkId().GetValue() {
			return u.GetUsed()
		}
	}
	return nil
}

func describeTask(r *history.Record) *description {
	t, latest := r.GetTask(), lastStatus(r.GetTask())
	x := &description{}
	x.addFact("Task", t.GetTaskId().GetValue())
	x.addFact("Name", t.GetName())
	state := stateName(t.GetState()) + healthSuffix(latest)
	if code, ok := labels.ExitCodeOf(latest.GetLabels()); ok {
		state += fmt.Sprintf(", exit code %d", code)
	}
	x.addFact("State", state)
	if isTerminal(t.GetState()) {
		// Omit the reason COMMAND_EXECUTOR_FAILED. It is the zero value, so the first test also
		// rules out a nil status before the second one dereferences it.
		if latest.GetReason() != v1.TaskStatus_REASON_COMMAND_EXECUTOR_FAILED && latest.Reason != nil {
			x.addFact("Reason", strings.TrimPrefix(latest.GetReason().String(), "REASON_"))
		}
		x.addFact("Message", latest.GetMessage())
	}
	x.addFact("Runs", r.GetWhat())
	x.addFact("User", t.GetUser())
	x.addFact("Agent", nameAndID(r.GetHostname(), t.GetAgentId().GetValue()))
	if networks := taskNetworks(t); networks != "host" {
		x.addFact("Network", networks)
		x.addFact("Address", taskAddresses(t))
		x.addFact("Ports", taskPorts(t))
	}
	x.addFact("Framework", nameAndID(r.GetFrameworkName(), t.GetFrameworkId().GetValue()))
	x.addFact("Role", r.GetRole())
	x.addFact("Allocated", amountsText(sumScalars(t.GetResources())))
	x.addFact("Used", usedText(r.GetUsed()))
	for _, stream := range []struct {
		name   string
		output *history.Output
	}{{"stdout", r.GetStdout()}, {"stderr", r.GetStderr()}} {
		if len(stream.output.GetTail()) > 0 {
			x.texts = append(x.texts, [2]string{"Last output on " + stream.name, lastOutputLines(stream.output.GetTail())})
		}
	}
	for _, s := range t.GetStatuses() {
		x.addEvent(timeFromSeconds(s.GetTimestamp()), stateName(s.GetState())+healthSuffix(s), s.GetMessage())
	}
	return x
}

// lastOutputLines returns the last few lines of a task's output.
func lastOutputLines(tail []byte) string {
	const lines = 10
	var b bytes.Buffer
	_ = (&lastLines{w: &b, maxLines: lines}).writeAll(tail) // writes to a Buffer never fail
	return b.String()
}

// nameAndID returns, for example, "web (m-0001)".
func nameAndID(name, id string) string {
	if name == "" || name == id {
		return id
	}
	return fmt.Sprintf("%s (%s)", name, id)
}

// usedText returns what a task has used in total, for people to read.
func usedText(u *usage.ContainerUsage) string {
	var parts []string
	if micros := u.GetCpu().GetUsageMicros(); micros > 0 {
		parts = append(parts, fmt.Sprintf("%v of CPU time", (time.Duration(micros)*time.Microsecond).Round(10*time.Millisecond)))
	}
	if peak := u.GetMemory().GetPeakBytes(); peak > 0 {
		parts = append(parts, "at most "+size(float64(peak))+" of memory")
	}
	if kills := u.GetMemory().GetOomKills(); kills > 0 {
		parts = append(parts, fmt.Sprintf("processes killed for lack of memory: %d", kills))
	}
	return strings.Join(parts, "; ")
}

// eventsShown is the number of ended tasks in the description of an agent or framework.
const eventsShown = 20

// addTaskEvents adds the most recently ended tasks to the timeline of a description. It sends q to
// the given agents (to all if none is given), merges their history records into x.tasks, and then
// filters the ended tasks with the match function.
func (x *describer) addTaskEvents(
	ctx context.Context, out *description, q *history.Query, match func(*v1.Task) bool, agents ...*v1.AgentID,
) error {
	q.Limit = proto.Uint32(eventsShown)
	h, err := x.op.history(ctx, q, agents...)
	if err != nil {
		return err
	}
	warnMissingHistory(x.d, h)
	x.tasks.mergeHistory(h)
	ended := slices.DeleteFunc(slices.Clone(x.tasks.ended), func(t *v1.Task) bool { return !match(t) })
	slices.SortStableFunc(ended, func(a, b *v1.Task) int {
		return cmp.Compare(lastStatus(a).GetTimestamp(), lastStatus(b).GetTimestamp())
	})
	for _, t := range ended[max(0, len(ended)-eventsShown):] {
		out.addEvent(timeFromSeconds(lastStatus(t).GetTimestamp()),
			"task "+t.GetTaskId().GetValue()+" "+stateName(t.GetState()), lastStatus(t).GetMessage())
	}
	return nil
}

// activeTaskIDs returns a comma-separated list of the active tasks that match, oldest first. A long
// list is truncated.
func (x *describer) activeTaskIDs(match func(*v1.Task) bool) string {
	const maxShown = 10
	var names []string
	for _, t := range x.tasks.active {
		if match(t) {
			names = append(names, t.GetTaskId().GetValue())
		}
	}
	if more := len(names) - maxShown; more > 0 {
		names = append(names[:maxShown], fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}

// agent describes the registered or unreachable agent that ref identifies.
func (x *describer) agent(ctx context.Context, ref string) error {
	resp, err := x.op.get(ctx, master.Call_GET_AGENTS)
	if err != nil {
		return err
	}
	all := resp.GetGetAgents()
	a, err := resolveRef("agent", ref, "`mezzo agents`", all.GetAgents(), agentNames)
	if err != nil {
		unreachable := matchRef(ref, all.GetUnreachableAgents(), func(u *master.Response_GetAgents_UnreachableAgent) (id, name string) {
			return u.GetAgentId().GetValue(), u.GetHostname()
		})
		if len(unreachable) == 0 {
			return err
		}
		return x.unreachable(ctx, unreachable[len(unreachable)-1])
	}
	if x.json {
		return x.op.print(a)
	}
	id := a.GetAgentInfo().GetId()
	onAgent := func(t *v1.Task) bool { return t.GetAgentId().GetValue() == id.GetValue() }
	out := &description{}
	out.addFact("Agent", id.GetValue())
	out.addFact("Host", a.GetAgentInfo().GetHostname())
	out.addFact("Address", agentAddress(a))
	out.addFact("State", agentState(a))
	for _, c := range a.GetConditions() {
		out.addFact("Condition", c.GetMessage())
	}
	if a.GetDrainInfo().GetState() == v1.DrainState_DRAINING {
		out.addFact("Draining", x.tasks.drainBlockers(id))
	}
	out.addFact("Version", a.GetVersion())
	out.addFact("Total", amountsText(sumScalars(a.GetTotalResources())))
	out.addFact("Allocated", amountsText(sumScalars(a.GetAllocatedResources())))
	out.addFact("Offered", amountsText(sumScalars(a.GetOfferedResources())))
	out.addFact("Tasks", x.activeTaskIDs(onAgent))
	out.addEvent(timeFromInfo(a.GetRegisteredTime()), "registered", "")
	out.addEvent(timeFromInfo(a.GetReregisteredTime()), "reregistered", "")
	out.addEvent(timeFromInfo(a.GetEstimatedDrainStartTime()), "drain started", "")
	if err := x.addTaskEvents(ctx, out, &history.Query{}, onAgent, id); err != nil {
		return err
	}
	return out.print(x.d)
}

func (x *describer) unreachable(ctx context.Context, a *master.Response_GetAgents_UnreachableAgent) error {
	if x.json {
		return x.op.print(a)
	}
	onAgent := func(t *v1.Task) bool { return t.GetAgentId().GetValue() == a.GetAgentId().GetValue() }
	out := &description{}
	out.addFact("Agent", a.GetAgentId().GetValue())
	out.addFact("Host", a.GetHostname())
	out.addFact("State", "UNREACHABLE: its tasks may still run, and continue when it returns")
	out.addFact("Tasks", x.activeTaskIDs(onAgent))
	out.addEvent(timeFromInfo(a.GetUnreachableTime()), "unreachable", "")
	if err := x.addTaskEvents(ctx, out, &history.Query{}, onAgent, a.GetAgentId()); err != nil {
		return err
	}
	return out.print(x.d)
}

// framework describes the framework that ref identifies. It may have ended.
func (x *describer) framework(ctx context.Context, ref string) error {
	resp, err := x.op.get(ctx, master.Call_GET_FRAMEWORKS)
	if err != nil {
		return err
	}
	live := resp.GetGetFrameworks().GetFrameworks()
	ended := resp.GetGetFrameworks().GetCompletedFrameworks()
	f, err := resolveRef("framework", ref, "`mezzo frameworks --all`", live, frameworkNames)
	completed := errors.Is(err, errUnknown) // no live framework matches, so try the completed ones
	if completed {
		found := matchRef(ref, ended, frameworkNames)
		if len(found) == 0 {
			return err
		}
		f, err = found[len(found)-1], nil
	}
	if err != nil {
		return err
	}
	if x.json {
		return x.op.print(f)
	}
	info := f.GetFrameworkInfo()
	ofFramework := func(t *v1.Task) bool { return t.GetFrameworkId().GetValue() == info.GetId().GetValue() }
	out := &description{}
	out.addFact("Framework", info.GetId().GetValue())
	out.addFact("Name", info.GetName())
	out.addFact("State", frameworkState(f, completed))
	out.addFact("Roles", frameworkRoles(f))
	out.addFact("Principal", info.GetPrincipal())
	out.addFact("Host", info.GetHostname())
	out.addFact("Allocated", amountsText(sumScalars(f.GetAllocatedResources())))
	out.addFact("Offered", amountsText(sumScalars(f.GetOfferedResources())))
	out.addFact("Tasks", x.activeTaskIDs(ofFramework))
	out.addEvent(timeFromInfo(f.GetRegisteredTime()), "registered", "")
	if resubscribedAt := timeFromInfo(f.GetReregisteredTime()); !resubscribedAt.Equal(timeFromInfo(f.GetRegisteredTime())) {
		out.addEvent(resubscribedAt, "subscribed again", "")
	}
	out.addEvent(timeFromInfo(f.GetUnregisteredTime()), "ended", "")
	if err := x.addTaskEvents(ctx, out, &history.Query{FrameworkId: info.GetId()}, ofFramework); err != nil {
		return err
	}
	return out.print(x.d)
}
