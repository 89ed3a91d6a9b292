package core

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"mezzo/agent/core/nested"
	"mezzo/agent/core/task"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/link"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// newTestCore returns a core with predictable IDs: containers and updates are numbered 1, 2, 3 …
// from one shared counter.
func newTestCore() *Core {
	n := byte(0)
	return New(Config{
		Agent:                         &v1.AgentInfo{Hostname: proto.String("h")},
		IP:                            "10.0.0.1",
		Address:                       "10.0.0.1:5051",
		ShutdownGrace:                 5 * time.Second,
		MaxCompletedFrameworks:        1,
		MaxCompletedTasksPerFramework: 2,
		NewID:                         func() [16]byte { n++; return [16]byte{15: n} },
		WorkDir:                       "/work",
		CheckURIs:                     refuseURIs,
	})
}

// refuseURIs is a Config.CheckURIs that rejects every URI, using the URI as the error text. Tests
// add a URI to a task to have it refused.
func refuseURIs(uris []*v1.CommandInfo_URI) error {
	if len(uris) > 0 {
		return errors.New(uris[0].GetValue())
	}
	return nil
}

// runTask wraps m in the event that delivers it from the master.
func runTask(m *link.RunTask) Message {
	return Message{&link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: m}}}
}

// TestScripts checks the effects of the core event by event, using the scripts in testdata. Most
// commands apply one event and print its effects. The invariants are checked after every step.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{core: newTestCore(), now: epoch}
		datadriven.RunTest(t, path, s.run)
	})
}

// script is the state of one running test script.
type script struct {
	core   *Core
	now    time.Time
	router follower
}

// run executes one command and returns its output. The argument "at" sets the clock first.
func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	if d.HasArg("at") {
		s.now = epoch.Add(durationArg(t, d, "at"))
	}
	switch d.Cmd {
	case "new":
		s.core, s.now = newTestCore(), epoch
		return ""
	case "hello":
		return formatHello(s.core.Hello())
	case "view":
		return formatView(s.core.View())
	}
	effects := s.core.Step(s.now, s.event(t, d))
	if err := errors.Join(s.core.Check(), s.router.check(s.core)); err != nil {
		t.Errorf("%s: after %s: %v", d.Pos, d.Cmd, err)
	}
	var out strings.Builder
	for _, e := range effects {
		if x, ok := e.(Trace); ok && x.Level == Debug {
			continue
		}
		if _, ok := e.(Save); ok { // TestRandomWorld covers saving and recovery
			continue
		}
		fmt.Fprintln(&out, formatEffect(e))
	}
	if at, ok := s.core.NextWake(); ok {
		fmt.Fprintf(&out, "wake at %v\n", at.Sub(epoch))
	}
	return out.String()
}

// event converts a script command to an event. The common arguments are:
//
//	f, t  the framework ID and the task ID
//	c     a container: the last two hex digits of its ID, or "/" and its path if an API call launched it
//	u     the number of a status update
//	call  the number of an operator API call
//	id    the path of that call's container, such as c01/inner; for "attach", the agent ID
//
// The command's input is the text of an error or message. For "run", any input causes the task to be
// refused with that text.
func (s *script) event(t *testing.T, d *datadriven.TestData) Event {
	t.Helper()
	input := strings.TrimSpace(d.Input)
	arg := func(key string) string {
		var v string
		d.MaybeScanArgs(t, key, &v)
		return v
	}
	fid := &v1.FrameworkID{Value: proto.String(arg("f"))}
	tid := &v1.TaskID{Value: proto.String(arg("t"))}
	container := ids.ContainerID("00000000-0000-0000-0000-0000000000" + arg("c"))
	var policy *v1.KillPolicy
	if d.HasArg("grace") {
		policy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(int64(durationArg(t, d, "grace")))}}
	}
	var call CallID
	if d.HasArg("call") {
		var n int
		d.ScanArgs(t, "call", &n)
		call = CallID(n)
	}
	id := containerPath(arg("id"))
	if strings.HasPrefix(arg("c"), "/") {
		container = nested.Name(containerPath(arg("c")[1:]))
	}
	switch d.Cmd {
	case "launch-container":
		nestedPaths[nested.Name(id)] = arg("id")
		return LaunchContainer{Call: call, What: &agent.Call_LaunchContainer{ContainerId: id, Command: &v1.CommandInfo{Value: proto.String("x")}}}
	case "wait-container":
		return WaitContainer{call, id}
	case "kill-container":
		return KillContainer{Call: call, ID: id, Signal: 9}
	case "remove-container":
		return RemoveContainer{call, id}
	case "sandbox-removed":
		return SandboxRemoved{Container: container}
	case "attach":
		return Attached{&link.Welcome{AgentId: &v1.AgentID{Value: proto.String(arg("id"))}, Master: &v1.MasterInfo{Hostname: proto.String("m")}}}
	case "detach":
		return Detached{}
	case "run":
		ev := &link.RunTask{
			Framework: &v1.FrameworkInfo{Id: fid, Name: proto.String("n"), User: proto.String("u")},
			Task: &v1.TaskInfo{
				Name: proto.String("n"), TaskId: tid, AgentId: &v1.AgentID{Value: proto.String("a1")}, KillPolicy: policy,
				Command: &v1.CommandInfo{Value: proto.String("sleep")},
			},
		}
		if d.HasArg("for") { // address the task to another agent
			ev.Task.AgentId.Value = proto.String(arg("for"))
		}
		if d.HasArg("killing") { // the framework wants TASK_KILLING updates
			ev.Framework.Capabilities = []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_TASK_KILLING_STATE.Enum()}}
		}
		if d.HasArg("aware") {
			ev.Framework.Capabilities = []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()}}
		}
		if project := arg("project"); project != "" { // the task's service is named after it; needs=A+B lists its dependencies
			ev.Task.Name = new(project + "/" + arg("t"))
			ev.Task.Labels = &v1.Labels{Labels: []*v1.Label{
				{Key: new(labels.Project), Value: &project}, {Key: new(labels.DependsOn), Value: new(strings.ReplaceAll(arg("needs"), "+", ","))},
			}}
		}
		if input != "" {
			ev.Task.Command.Uris = []*v1.CommandInfo_URI{{Value: &input}}
		}
		return runTask(ev)
	case "launched":
		return Launched{Container: container, PID: 42}
	case "progressed":
		return Progressed{Container: container, What: input}
	case "launch-failed":
		return LaunchFailed{Container: container, Err: errors.New(input)}
	case "exited":
		var code int
		d.MaybeScanArgs(t, "code", &code)
		return Exited{Container: container, Exit: task.Exited{Code: code}}
	case "destroyed":
		ev := Destroyed{Container: container}
		if input != "" {
			ev.Err = errors.New(input)
		}
		return ev
	case "stop":
		return Stop{Why: input}
	case "machine-shutdown":
		return MachineShutdown{Limit: durationArg(t, d, "limit")}
	case "tick":
		return Tick{}
	case "kill":
		return Message{&link.FromMaster{Message: &link.FromMaster_KillTask{
			KillTask: &link.KillTask{FrameworkId: fid, TaskId: tid, KillPolicy: policy},
		}}}
	case "ack":
		var n byte
		d.ScanArgs(t, "u", &n)
		uuid := [16]byte{15: n}
		ack := &link.Acknowledge{FrameworkId: fid, TaskId: tid, Uuid: uuid[:]}
		if d.HasArg("short") { // a malformed UUID
			ack.Uuid = uuid[:3]
		}
		return Message{&link.FromMaster{Message: &link.FromMaster_Acknowledge{Acknowledge: ack}}}
	case "resend":
		return Message{&link.FromMaster{Message: &link.FromMaster_ResendUpdates{ResendUpdates: &link.ResendUpdates{FrameworkId: fid}}}}
	case "shutdown-framework":
		return Message{&link.FromMaster{Message: &link.FromMaster_ShutdownFramework{
			ShutdownFramework: &link.ShutdownFramework{FrameworkId: fid},
		}}}
	case "shutdown":
		return Message{&link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: input}}}}
	case "ping":
		return Message{&link.FromMaster{Message: &link.FromMaster_Ping{Ping: &link.Ping{}}}}
	case "empty-message":
		return Message{&link.FromMaster{}}
	}
	d.Fatalf(t, "unknown command")
	return nil
}

func durationArg(t *testing.T, d *datadriven.TestData, key string) time.Duration {
	t.Helper()
	var text string
	d.ScanArgs(t, key, &text)
	v, err := time.ParseDuration(text)
	if err != nil {
		d.Fatalf(t, "%s: %v", key, err)
	}
	return v
}

// containerPath converts a path such as "c01/inner" to a container ID with its parents. A part "cNN"
// stands for the ID that newTestCore generates with the number NN.
func containerPath(path string) (id *v1.ContainerID) {
	for part := range strings.SplitSeq(path, "/") {
		if number, ok := strings.CutPrefix(part, "c"); ok {
			part = "00000000-0000-0000-0000-0000000000" + number
		}
		id = &v1.ContainerID{Value: &part, Parent: id}
	}
	return id
}

// nestedPaths maps the core's name for each container of a "launch-container" command back to the
// path that the script used, so that the output can show the path.
var nestedPaths = map[ids.ContainerID]string{}

// shortID abbreviates a container ID to "cNN", or to its path if a caller launched it.
func shortID(id ids.ContainerID) string {
	if name := nestedPaths[id]; name != "" {
		return name
	}
	return "c" + string(id[len(id)-2:])
}

// formatEffect formats an effect as one line of script output.
func formatEffect(e Effect) string {
	switch e := e.(type) {
	case Send:
		return "send " + formatMessage(e.Message)
	case Answer:
		s := fmt.Sprintf("answer %d", e.Call)
		switch {
		case e.Err != nil:
			s += ": " + e.Err.Error()
		case e.Existed:
			s += ": existed"
		case e.End != nil:
			s += fmt.Sprintf(": %q", e.End.Message)
		}
		return s
	case Signal:
		return fmt.Sprintf("send signal %d to %s for call %d", e.Signal, shortID(e.Container), e.Call)
	case RemoveSandbox:
		return "remove sandbox of " + shortID(e.Container)
	case Launch:
		if e.Owner.Nested {
			return "launch " + shortID(e.Container)
		}
		return fmt.Sprintf("launch %s on %s: %s/%s", shortID(e.Container), e.Run.Agent, e.Owner.Framework, e.Owner.Task)
	case Act:
		return e.Do.String() + " " + shortID(e.Container)
	case Ended:
		return "ended " + shortID(e.Task.Container)
	case Exit:
		return fmt.Sprintf("exit %q removed=%v", e.Why, e.Removed)
	case Trace:
		s := fmt.Sprintf("log %s", e.Message)
		for _, a := range e.Attrs {
			switch a[0] { // an Attr is a {key, value} pair
			case "container_id":
				s += " " + a[0] + "=" + shortID(ids.ContainerID(a[1]))
			default:
				s += " " + a[0] + "=" + a[1]
			}
		}
		return s
	}
	return fmt.Sprintf("%T", e)
}

// formatMessage formats a message to the master. An update shows the oldest unacknowledged status,
// then "latest" and the newest status if that is a different one. "known" means that the master
// already has the oldest.
func formatMessage(m *link.FromAgent) string {
	switch m := m.GetMessage().(type) {
	case *link.FromAgent_Pong:
		return "pong"
	case *link.FromAgent_StatusUpdate:
		u := m.StatusUpdate
		s := fmt.Sprintf("update %s/%s %s",
			u.GetFrameworkId().GetValue(), u.GetStatus().GetTaskId().GetValue(), formatStatus(u.GetStatus()))
		if u.Latest != nil {
			s += ", latest " + formatStatus(u.Latest)
		}
		if u.GetKnown() {
			s += ", known"
		}
		return s
	}
	return fmt.Sprintf("%T", m)
}

// formatStatus formats s, starting with the update's number: the last byte of its UUID.
func formatStatus(s *v1.TaskStatus) string {
	out := fmt.Sprintf("%d %s", s.GetUuid()[15], s.GetState())
	if s.Message != nil {
		out += fmt.Sprintf(" %q", s.GetMessage())
	}
	if code, ok := labels.ExitCodeOf(s.GetLabels()); ok {
		out += fmt.Sprintf(" exit %d", code)
	}
	if code := labels.ReasonOf(s); code == reasons.MachineShutdown {
		out += " " + string(code)
	}
	if c := s.GetContainerStatus(); c != nil {
		out += fmt.Sprintf(" in %s pid %d", shortID(ids.ContainerID(c.GetContainerId().GetValue())), c.GetExecutorPid())
	}
	return out
}

func formatHello(h *link.Hello) string {
	var out strings.Builder
	fmt.Fprintf(&out, "agent %q at %s\n", h.GetAgent().GetId().GetValue(), h.GetAddress())
	for _, f := range h.GetFrameworks() {
		fmt.Fprintf(&out, "framework %s\n", f.GetId().GetValue())
	}
	for _, x := range h.GetTasks() {
		fmt.Fprintf(&out, "task %s/%s %s\n", x.GetFrameworkId().GetValue(), x.GetTaskId().GetValue(), x.GetState())
	}
	return out.String()
}

func formatView(v *View) string {
	var out strings.Builder
	fmt.Fprintf(&out, "agent %q registered=%v %+v\n", v.Agent.GetId().GetValue(), v.Registered, v.Counters)
	printFrameworks := func(kind string, list []Framework) {
		for _, f := range list {
			fmt.Fprintf(&out, "%s framework %s\n", kind, f.Info.GetId().GetValue())
			for _, x := range f.Tasks {
				fmt.Fprintf(&out, "  %s %s %s container=%v statuses=%d\n",
					x.Task.GetTaskId().GetValue(), x.State, x.Task.GetState(), x.Exists, len(x.Task.GetStatuses()))
			}
			for _, x := range f.Completed {
				fmt.Fprintf(&out, "  completed %s %s\n", x.Task.GetTaskId().GetValue(), x.Task.GetState())
			}
		}
	}
	printFrameworks("live", v.Frameworks)
	printFrameworks("completed", v.Completed)
	return out.String()
}
