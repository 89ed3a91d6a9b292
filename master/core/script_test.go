package core_test

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/link"
	"mezzo/master/core"
	"mezzo/master/registry"
)

// TestScripts runs the scripts in testdata, each against a new core. A script is a sequence of
// commands (see commands), each followed by "----" and the expected effects:
//
//	subscribe s1
//	----
//	s1 <- SUBSCRIBED M-0000
//
// "s1 <- X" means that X is sent to s1, the script's name for a framework's stream or an agent.
// The core's invariants and the registry are checked after every Step.
//
// The flag -rewrite replaces the expected output with the actual output; commit only
// differences that you can explain.
//
// The master's ID is M. It assigns the IDs M-0000, … to frameworks, M-S0, … to agents and M-O0, … to
// offers. Time advances only with "pass SECONDS", which is also when offers are made. In resources,
// "(r,p)" means reserved for role r by principal p, "@r" allocated to role r, and "{REV}" revocable.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		w := newWorld(t, core.Config{})
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			run, ok := commands[d.Cmd]
			if !ok {
				d.Fatalf(t, "unknown command %q", d.Cmd)
			}
			w.t, w.out = t, &strings.Builder{}
			run(w, d)
			if w.out.Len() == 0 {
				return "nothing\n"
			}
			return w.out.String()
		})
	})
}

// world is the test harness around a core. It stands in for the shell, with a fake clock and an
// in-memory registry, and prints effects instead of performing them. It also maps the short names
// that tests use for frameworks and agents to their IDs.
type world struct {
	t            tester
	cfg          core.Config
	core         *core.Core
	now          time.Time
	conns        map[string]core.ConnID // by agent name
	names        map[core.ConnID]string // agent names by connection
	agents       map[string]string      // agent IDs by name
	frameworkIDs map[string]string      // framework ids by name of stream
	lastConn     core.ConnID
	traces       bool                // whether to print log lines
	judged       bool                // the core has emitted AgentsJudged
	out          *strings.Builder    // the printed effects
	stored       map[string][]byte   // the registry, written by Store effects
	backup       map[string][]byte   // a copy of it
	applied      map[string][]byte   // UUIDs of the operations sent to agents, by operation ID; "-" stands for no ID
	proofs       map[string][][]byte // the proofs sent to each agent, by its name
}

// tester is what *testing.T and *rapid.T have in common.
type tester interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// testStart is the time at which the clock of every world starts.
var testStart = time.Unix(1000, 0)

// newWorld returns a world whose master has the ID "M" and whose clock starts at 1000 s. It
// overwrites most of cfg with fixed settings, including an agent timeout of 75 s (5 pings of 15 s).
func newWorld(t tester, cfg core.Config) *world {
	cfg.Master = &v1.MasterInfo{Id: proto.String("M"), Ip: proto.Uint32(0), Port: proto.Uint32(5050)}
	cfg.Heartbeat = 15 * time.Second
	cfg.AllocationInterval = time.Second
	cfg.AgentPingTimeout = 15 * time.Second
	cfg.MaxAgentPingTimeouts = 5
	cfg.RootSubmissions = true
	cfg.AgentReregisterTimeout, cfg.RecoveryAgentRemovalLimit = 10*time.Minute, 1
	cfg.RegistryGCInterval = 15 * time.Minute
	cfg.RegistryMaxAgentAge = 14 * 24 * time.Hour
	cfg.MaxCompletedFrameworks = 3
	cfg.MaxCompletedTasksPerFramework = 3
	cfg.MaxUnreachableTasksPerFramework = 3
	cfg.RegistryMaxAgentCount = 3
	// WholeAgents keeps the allocator from splitting an agent's resources among frameworks.
	cfg.Allocator = allocator.Config{Seed: 1, WholeAgents: true}
	cfg.Allocator.SetDefaults()
	w := &world{
		t: t, cfg: cfg, now: testStart, out: &strings.Builder{},
		conns: map[string]core.ConnID{}, names: map[core.ConnID]string{}, agents: map[string]string{}, frameworkIDs: map[string]string{},
		stored: map[string][]byte{}, applied: map[string][]byte{}, proofs: map[string][][]byte{},
	}
	w.start()
	return w
}

// start replaces the core with a new one that recovers from w.stored.
func (w *world) start() {
	var err error
	storedState := registry.NewState()
	for name, value := range w.stored {
		if err := storedState.Add(registry.Change{Name: name, Value: value}); err != nil {
			w.t.Fatal(err)
		}
	}
	if w.core, err = core.New(w.now, w.cfg, storedState); err != nil {
		w.t.Fatal(err)
	}
}

// failover starts a new leader with the same registry. Its ID is the next letter: M, N, O and so on.
func (w *world) failover() {
	w.cfg.Master = proto.CloneOf(w.cfg.Master)
	w.cfg.Master.Id = proto.String(string(w.cfg.Master.GetId()[0] + 1))
	clear(w.conns)
	w.start()
}

// step applies an event, prints and returns its effects, and checks the registry and the invariants.
func (w *world) step(ev core.Event) []core.Effect {
	w.t.Helper()
	if call, ok := ev.(core.SchedulerCall); ok {
		if err := call.Prepare(); err != nil { // the shell answers, and the core sees nothing
			effects := []core.Effect{core.Reply{Err: err}}
			if call.Call.GetType() == scheduler.Call_SUBSCRIBE {
				refusal := &scheduler.Event{Type: scheduler.Event_ERROR.Enum(), Error: &scheduler.Event_Error{Message: new(errs.Text(err))}}
				effects = []core.Effect{core.SendFramework{Stream: call.Stream, Event: refusal}, core.CloseFramework{Stream: call.Stream}}
			}
			for _, e := range effects {
				w.print(e)
			}
			return effects
		}
		ev = call
	}
	effects := w.core.Step(w.now, ev)
	for i, e := range effects {
		w.print(e)
		if s, ok := e.(core.Store); ok {
			w.store(s, i)
		}
	}
	w.checkStored()
	if err := w.core.Check(); err != nil {
		w.t.Fatalf("after %T: %v", ev, err)
	}
	return effects
}

// store writes the changes of a Store effect to w.stored. index is its position among the effects of
// its Step, and must be 0.
func (w *world) store(s core.Store, index int) {
	w.t.Helper()
	if index != 0 {
		w.t.Fatalf("Store is effect %d of its Step, want it first", index)
	}
	for _, c := range s.Changes {
		if c.Value == nil {
			delete(w.stored, c.Name)
		} else {
			w.stored[c.Name] = c.Value
		}
	}
}

// checkStored checks that the records written by Store effects match the core's current state.
func (w *world) checkStored() {
	w.t.Helper()
	want := w.core.Records()
	for _, c := range want {
		if stored, ok := w.stored[c.Name]; !ok || !bytes.Equal(stored, c.Value) {
			w.t.Fatalf("%s is stored as %q, want %q", c.Name, stored, c.Value)
		}
	}
	for name := range w.stored {
		same := func(c registry.Change) bool { return c.Name == name }
		// A cleared maintenance schedule may stay stored as an empty record, which Records omits.
		if !slices.ContainsFunc(want, same) && name != "registry/maintenance" && name != registry.RestoreName {
			w.t.Fatalf("%s is stored, but should be removed", name)
		}
	}
}

// pass advances the clock by d and delivers the Ticks that fall due.
func (w *world) pass(d time.Duration) {
	w.t.Helper()
	end := w.now.Add(d)
	for next := w.core.NextWake(); !next.After(end); next = w.core.NextWake() {
		if next.After(w.now) {
			w.now = next
		}
		w.step(core.Tick{})
	}
	w.now = end
}

// print writes an effect to w.out, and records any framework ID, agent ID or operation UUID that it
// assigns.
func (w *world) print(e core.Effect) {
	switch e := e.(type) {
	case core.SendFramework:
		if s := e.Event.GetSubscribed(); s != nil {
			w.frameworkIDs[string(e.Stream)] = s.GetFrameworkId().GetValue()
		}
		fmt.Fprintf(w.out, "%s <- %s\n", e.Stream, eventText(e.Event))
	case core.CloseFramework:
		fmt.Fprintf(w.out, "%s closed\n", e.Stream)
	case core.SendAgent:
		name := w.names[e.Conn]
		if m := e.Message.GetWelcome(); m != nil {
			w.agents[name] = m.GetAgentId().GetValue()
		}
		if p := cmp.Or(e.Message.GetRunTask().GetProofs(), e.Message.GetRunTaskGroup().GetProofs(),
			e.Message.GetResizeTask().GetProofs()); p != nil {
			w.proofs[name] = slices.Concat(w.proofs[name], p.GetTasks(), [][]byte{p.GetExecutor()})
		}
		if m := e.Message.GetApplyOperation(); m != nil {
			w.applied[cmp.Or(m.GetOperationId().GetValue(), "-")] = m.GetUuid()
		}
		fmt.Fprintf(w.out, "%s <- %s\n", name, messageText(e.Message))
	case core.CloseAgent:
		fmt.Fprintf(w.out, "%s closed: %v\n", w.names[e.Conn], e.Err)
	case core.Reply:
		if e.Err != nil {
			fmt.Fprintf(w.out, "refused: %v\n", e.Err)
		}
		if code := reasons.Of(e.Err); code != "" {
			fmt.Fprintf(w.out, "reason code: %s\n", code)
		}
	case core.AgentsJudged:
		w.judged = true
	case core.Trace:
		if w.traces {
			fmt.Fprintf(w.out, "log: %s %v\n", e.Message, e.Attrs)
		}
	default:
		if text := changeText(e); text != "" {
			fmt.Fprintf(w.out, "change: %s\n", text)
		}
	}
}

// changeText formats a change effect, such as TaskAdded. It returns "" for other effects.
func changeText(e core.Effect) string {
	framework := func(f core.FrameworkView) string {
		return fmt.Sprintf("%s connected=%v, %d tasks, %d offers", f.ID, f.Connected, len(f.Tasks), len(f.Offers))
	}
	switch e := e.(type) {
	case core.TaskAdded:
		return fmt.Sprintf("task %s of %s added on %s: %v", e.Task.ID, e.Task.Framework, e.Task.Agent, e.Task.State)
	case core.TaskUpdated:
		return fmt.Sprintf("task %s of %s updated: %v", e.Task.ID, e.Task.Framework, e.Task.State)
	case core.AgentAdded:
		return "agent " + string(e.Agent.ID) + " added: " + e.Agent.Total.String()
	case core.AgentRemoved:
		return "agent " + string(e.Agent.ID) + " removed"
	case core.FrameworkAdded:
		return "framework added: " + framework(e.Framework)
	case core.FrameworkUpdated:
		return "framework updated: " + framework(e.Framework)
	case core.FrameworkRemoved:
		return "framework removed: " + e.Info.GetId().GetValue()
	}
	return ""
}

// eventText formats an event for a framework as it appears in the scripts.
func eventText(ev *scheduler.Event) string {
	switch ev.GetType() {
	case scheduler.Event_SUBSCRIBED:
		return "SUBSCRIBED " + ev.GetSubscribed().GetFrameworkId().GetValue()
	case scheduler.Event_OFFERS:
		var b strings.Builder
		b.WriteString("OFFERS")
		for _, o := range ev.GetOffers().GetOffers() {
			fmt.Fprintf(&b, "\n      %s of %s: %s", o.GetId().GetValue(), o.GetAgentId().GetValue(), resourcesText(o.GetResources()))
			if o.AllocationInfo != nil {
				fmt.Fprintf(&b, " for %s", o.GetAllocationInfo().GetRole())
			}
			b.WriteString(unavailabilityText(o.GetUnavailability()) + gangText(o))
			if o.MaxTasks != nil {
				fmt.Fprintf(&b, ", up to %d tasks and %d borrowers", o.GetMaxTasks(), o.GetMaxRevocableTasks())
			}
		}
		return b.String()
	case scheduler.Event_GANGS:
		text := "GANGS"
		for _, s := range ev.GetGangs().GetStatuses() {
			text += fmt.Sprintf("\n      %s %v: %s", s.GetId(), s.GetState(), s.GetMessage())
		}
		return text
	case scheduler.Event_INVERSE_OFFERS:
		var b strings.Builder
		b.WriteString("INVERSE_OFFERS")
		for _, o := range ev.GetInverseOffers().GetInverseOffers() {
			fmt.Fprintf(&b, "\n      %s of %s%s", o.GetId().GetValue(), o.GetAgentId().GetValue(), unavailabilityText(o.GetUnavailability()))
			if len(o.GetResources()) > 0 {
				b.WriteString(": " + resourcesText(o.GetResources()))
			}
		}
		return b.String()
	case scheduler.Event_RESCIND_INVERSE_OFFER:
		return "RESCIND_INVERSE_OFFER " + ev.GetRescindInverseOffer().GetInverseOfferId().GetValue()
	case scheduler.Event_RESCIND:
		return "RESCIND " + ev.GetRescind().GetOfferId().GetValue()
	case scheduler.Event_UPDATE:
		s := ev.GetUpdate().GetStatus()
		text := fmt.Sprintf("UPDATE %s %v from %v", s.GetTaskId().GetValue(), s.GetState(), s.GetSource())
		if s.AgentId != nil {
			text += " on " + s.GetAgentId().GetValue()
		}
		if s.Reason != nil {
			text += fmt.Sprintf(", %v", s.GetReason())
		}
		if code := labels.Value(s.GetLabels(), labels.Reason); code != "" {
			text += " (" + code + ")"
		}
		if s.Message != nil {
			text += fmt.Sprintf(": %q", s.GetMessage())
		}
		if s.UnreachableTime != nil {
			text += fmt.Sprintf(" since %d s", s.GetUnreachableTime().GetNanoseconds()/1e9)
		}
		if s.Uuid != nil {
			text += " to acknowledge"
		}
		return text
	case scheduler.Event_UPDATE_OPERATION_STATUS:
		s := ev.GetUpdateOperationStatus().GetStatus()
		text := fmt.Sprintf("UPDATE_OPERATION_STATUS %s %v: %q", s.GetOperationId().GetValue(), s.GetState(), s.GetMessage())
		if s.Uuid != nil {
			text += " to acknowledge"
		}
		return text
	case scheduler.Event_FAILURE:
		if x := ev.GetFailure(); x.ExecutorId != nil {
			return fmt.Sprintf("FAILURE of executor %s on %s, %d", x.GetExecutorId().GetValue(), x.GetAgentId().GetValue(), x.GetStatus())
		}
		return "FAILURE of agent " + ev.GetFailure().GetAgentId().GetValue()
	case scheduler.Event_ERROR:
		return fmt.Sprintf("ERROR %q", ev.GetError().GetMessage())
	default:
		return collapseSpaces(ev.String())
	}
}

// messageText formats a message to an agent as it appears in the scripts.
func messageText(m *link.FromMaster) string {
	switch m := m.GetMessage().(type) {
	case *link.FromMaster_Welcome:
		return "Welcome " + m.Welcome.GetAgentId().GetValue()
	case *link.FromMaster_Ping:
		return "Ping"
	case *link.FromMaster_RunTask:
		return fmt.Sprintf("RunTask %s %s", m.RunTask.GetTask().GetTaskId().GetValue(), resourcesText(m.RunTask.GetTask().GetResources()))
	case *link.FromMaster_RunTaskGroup:
		text := "RunTaskGroup in " + m.RunTaskGroup.GetExecutor().GetExecutorId().GetValue()
		for _, t := range m.RunTaskGroup.GetGroup().GetTasks() {
			text += fmt.Sprintf(" %s %s", t.GetTaskId().GetValue(), resourcesText(t.GetResources()))
		}
		return text
	case *link.FromMaster_ExecutorMessage:
		return fmt.Sprintf("ExecutorMessage %s %q", m.ExecutorMessage.GetExecutorId().GetValue(), m.ExecutorMessage.GetData())
	case *link.FromMaster_Routes:
		return fmt.Sprintf("Routes subnet=%v parts=%d", m.Routes.GetSelf().GetSubnet().Net(), len(m.Routes.GetParts()))
	case *link.FromMaster_ShutdownExecutor:
		return "ShutdownExecutor " + m.ShutdownExecutor.GetExecutorId().GetValue()
	case *link.FromMaster_ResizeTask:
		return fmt.Sprintf("ResizeTask %s %s, %d limits", m.ResizeTask.GetTaskId().GetValue(), resourcesText(m.ResizeTask.GetResources()),
			len(m.ResizeTask.GetLimits()))
	case *link.FromMaster_KillTask:
		text := "KillTask " + m.KillTask.GetTaskId().GetValue()
		if p := m.KillTask.GetKillPolicy(); p != nil {
			text += fmt.Sprintf(" within %v", time.Duration(p.GetGracePeriod().GetNanoseconds()))
		}
		return text
	case *link.FromMaster_Acknowledge:
		return fmt.Sprintf("Acknowledge %s %s", m.Acknowledge.GetTaskId().GetValue(), uuidName(m.Acknowledge.GetUuid()))
	case *link.FromMaster_ResendUpdates:
		return "ResendUpdates of " + m.ResendUpdates.GetFrameworkId().GetValue()
	case *link.FromMaster_ShutdownFramework:
		return "ShutdownFramework " + m.ShutdownFramework.GetFrameworkId().GetValue()
	case *link.FromMaster_ApplyOperation:
		return fmt.Sprintf("ApplyOperation %s %s makes %s", cmp.Or(m.ApplyOperation.GetOperationId().GetValue(), "-"),
			resourcesText(m.ApplyOperation.GetFrom()), resourcesText(m.ApplyOperation.GetTo()))
	case *link.FromMaster_AcknowledgeOperation:
		return "AcknowledgeOperation"
	case *link.FromMaster_Shutdown:
		return fmt.Sprintf("Shutdown %q", m.Shutdown.GetMessage())
	default:
		return collapseSpaces(fmt.Sprint(m))
	}
}

// collapseSpaces replaces double spaces with single ones, because the spacing of prototext output
// varies between builds.
func collapseSpaces(text string) string { return strings.ReplaceAll(text, "  ", " ") }

func resourcesText(list []*v1.Resource) string {
	r, err := resources.FromProto(list)
	if err != nil {
		return err.Error()
	}
	return r.String()
}

// uuidOf pads a short name to a 16-byte UUID. uuidName is its inverse.
func uuidOf(name string) []byte   { return []byte((name + strings.Repeat(".", 16))[:16]) }
func uuidName(uuid []byte) string { return strings.TrimRight(string(uuid), ".") }

func mustResources(t tester, text string) []*v1.Resource {
	t.Helper()
	r, err := resources.Parse(text, resources.DefaultRole)
	if err != nil {
		t.Fatal(err)
	}
	return r.Proto()
}

// args are the arguments of a script's command.
type args struct {
	t tester
	d *datadriven.TestData
}

func (a args) text(key, fallback string) string {
	for _, arg := range a.d.CmdArgs {
		if arg.Key == key && len(arg.Vals) > 0 {
			return strings.Join(arg.Vals, ",")
		}
	}
	return fallback
}

func (a args) list(key string) []string {
	for _, arg := range a.d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return nil
}

func (a args) number(key string, fallback float64) float64 {
	text := a.text(key, "")
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		a.t.Fatal(err)
	}
	return n
}

func (a args) has(flag string) bool { return a.d.HasArg(flag) }

// framework returns the ID of the framework that subscribed on stream.
func (w *world) framework(stream string) *v1.FrameworkID {
	return &v1.FrameworkID{Value: proto.String(w.frameworkIDs[stream])}
}

// agentID returns the ID of the agent with the given name. An unknown name is used as a literal ID.
func (w *world) agentID(name string) *v1.AgentID {
	if id, ok := w.agents[name]; ok {
		name = id
	}
	return &v1.AgentID{Value: proto.String(name)}
}

func taskID(name string) *v1.TaskID { return &v1.TaskID{Value: proto.String(name)} }
