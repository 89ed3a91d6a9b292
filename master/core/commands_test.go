package core_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/features"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/api/wire/usage"
	"mezzo/internal/clock"
	"mezzo/master/core"
	"mezzo/master/registry"
	"mezzo/master/validation"
	"mezzo/master/workload"
)

// commands maps the commands of the scripts in testdata to their implementations (see TestScripts).
// Other test files add more. Scripts refer to a framework by its stream (s1), to an agent by its
// hostname (a1), and to a status update by a short name that is padded to a UUID (u1). M-0000
// is the ID that the master "M" assigns to its first framework.
//
// Each command sends events to the core of a world (see script_test.go), which prints the effects.
// The comment of each implementation shows the syntax: the command line first, then any input lines.
// In d.CmdArgs, a positional argument is a Key without Vals.
var commands = map[string]func(*world, *datadriven.TestData){
	"config":     configCommand,
	"restart":    func(w *world, _ *datadriven.TestData) { clear(w.stored); w.start() }, // with an empty registry
	"failover":   failoverCommand,
	"backup":     func(w *world, _ *datadriven.TestData) { w.backup = maps.Clone(w.stored) },
	"revoke":     func(w *world, d *datadriven.TestData) { w.step(core.RevokeMachines{Machines: []string{firstArg(d)}}) },
	"subscribe":  subscribeCommand,
	"close":      func(w *world, d *datadriven.TestData) { w.step(core.StreamClosed{Stream: stream(d)}) },
	"hello":      helloCommand,
	"disconnect": func(w *world, d *datadriven.TestData) { w.step(core.AgentDisconnected{Conn: w.conns[firstArg(d)]}) },
	"conditions": conditionsCommand,
	"raise":      func(w *world, _ *datadriven.TestData) { w.step(core.RaiseRelease{}) },
	"pong":       pongCommand,
	"pass":       passCommand,
	"accept":     acceptCommand,
	"decline":    declineCommand,
	"call":       callCommand,
	"kill":       killCommand,
	"executor":   executorCommand,
	"operator":   operatorCommand,
	"update":     updateCommand,
	"ack":        ackCommand,
	"reconcile":  reconcileCommand,
	"usage":      usageCommand,
	"state":      stateCommand,
	"matrix":     matrixCommand,
	"operate":    operateCommand,
	"operated":   operatedCommand,
	"opack":      opackCommand,
	"operations": reconcileOperationsCommand,
	"watch":      func(w *world, d *datadriven.TestData) { w.step(core.Watch{On: firstArg(d) == "on"}) },
}

func firstArg(d *datadriven.TestData) string       { return d.CmdArgs[0].Key }
func stream(d *datadriven.TestData) core.StreamID  { return core.StreamID(firstArg(d)) }
func argsOf(w *world, d *datadriven.TestData) args { return args{w.t, d} }

// inputLines returns the non-empty lines below a command, each split into words.
func inputLines(d *datadriven.TestData) (out [][]string) {
	for _, l := range strings.Split(d.Input, "\n") {
		if f := strings.Fields(l); len(f) > 0 {
			out = append(out, f)
		}
	}
	return out
}

// configCommand restarts the core with new settings and an empty registry. "shared" lets the
// allocator split an agent among frameworks, and "traces" prints log lines. "noroot" rejects
// frameworks that run as root.
//
//	config [offer_timeout=5] [roles=(a,b)] [noroot] [traces] [shared] [region=west] [closed|open]
//	    [by_user] [earmark_timeout=10] [contended_offer_timeout=5] [need_cpus]
func configCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	w.cfg.OfferTimeout = time.Duration(a.number("offer_timeout", 0)) * time.Second
	w.cfg.ContendedOfferTimeout = time.Duration(a.number("contended_offer_timeout", 0)) * time.Second
	w.cfg.Allocator.EarmarkFor = time.Duration(a.number("earmark_timeout", 0)) * time.Second
	w.cfg.Allocator.OffersNeedCPUs = a.has("need_cpus")
	w.cfg.ShareByUser = a.has("by_user")
	w.cfg.Roles = a.list("roles")
	w.cfg.RootSubmissions = !a.has("noroot")
	w.traces = a.has("traces")
	w.cfg.Allocator.WholeAgents = !a.has("shared")
	w.cfg.Allocator.Region = a.text("region", "")
	if a.has("quick") { // the defaults of `mezzo master`
		w.cfg.AgentLostTimeout, w.cfg.AgentReregisterTimeout = 10*time.Second, 0
	}
	w.cfg.ProofKey = nil
	if a.has("closed") {
		w.cfg.ProofKey = testProofKey
	}
	clear(w.stored)
	clear(w.proofs)
	if a.has("closed") || a.has("open") { // the master is "M" again
		w.cfg.Master = &v1.MasterInfo{Id: proto.String("M"), Ip: proto.Uint32(0), Port: proto.Uint32(5050)}
	}
	w.start()
}

var testProofKey = []byte("the masters' key")

// failoverCommand starts a new leader. An open one gives no proofs. With "ahead", its clock is an hour ahead.
//
//	failover [open|closed|restored|resumed|ahead]
func failoverCommand(w *world, d *datadriven.TestData) {
	switch {
	case d.HasArg("restored"): // from the registry at the last "backup"
		w.stored = maps.Clone(w.backup)
		w.stored[registry.RestoreName] = []byte("{}")
	case d.HasArg("resumed"): // after the pause
		delete(w.stored, registry.RestoreName)
	case d.HasArg("ahead"):
		note := clock.Note{At: w.now}
		w.now = w.now.Add(time.Hour)
		w.cfg.Clock.Observe(w.now)
		w.cfg.Clock.Continue(w.now, note)
	case d.HasArg("open"):
		w.cfg.ProofKey = nil
	case d.HasArg("closed"):
		w.cfg.ProofKey = testProofKey
	}
	w.failover()
}

// subscribeCommand sends SUBSCRIBE, or UPDATE_FRAMEWORK if "update" is given. The input lines, if
// any, are offer constraints in JSON.
//
//	subscribe s1 [name=web] [id=M-0000] [roles=(a,b)] [role=r] [caps=(MULTI_ROLE,…)]
//		[failover=10] [user=u] [principal=p] [suppressed=(a)] [update]
func subscribeCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	info := &v1.FrameworkInfo{
		Name:            proto.String(a.text("name", "test")),
		User:            proto.String(a.text("user", "nobody")),
		Roles:           a.list("roles"),
		FailoverTimeout: proto.Float64(a.number("failover", 0)),
	}
	if r := a.text("role", ""); r != "" {
		info.Role = proto.String(r)
	}
	if p := a.text("principal", ""); p != "" {
		info.Principal = proto.String(p)
	}
	for _, c := range a.list("caps") {
		kind := v1.FrameworkInfo_Capability_Type(v1.FrameworkInfo_Capability_Type_value[c])
		info.Capabilities = append(info.Capabilities, &v1.FrameworkInfo_Capability{Type: kind.Enum()})
	}
	if id := a.text("id", ""); id != "" {
		info.Id = &v1.FrameworkID{Value: proto.String(id)}
	}
	call := &scheduler.Call{
		Type:        scheduler.Call_SUBSCRIBE.Enum(),
		FrameworkId: info.Id,
		Subscribe: &scheduler.Call_Subscribe{
			FrameworkInfo: info, SuppressedRoles: a.list("suppressed"), OfferConstraints: parseConstraints(w, d),
		},
	}
	if a.has("update") {
		info.Id = w.framework(firstArg(d))
		call = &scheduler.Call{
			Type:        scheduler.Call_UPDATE_FRAMEWORK.Enum(),
			FrameworkId: info.Id,
			UpdateFramework: &scheduler.Call_UpdateFramework{
				FrameworkInfo: info, SuppressedRoles: a.list("suppressed"), OfferConstraints: parseConstraints(w, d),
			},
		}
	}
	w.call(d, call)
}

// call validates a call, as the shell would, and sends it on the stream named by d's first argument.
func (w *world) call(d *datadriven.TestData, call *scheduler.Call) {
	if err := validation.Call(call); err != nil {
		fmt.Fprintf(w.out, "bad request: %v\n", err)
		return
	}
	event := core.SchedulerCall{Stream: stream(d), Call: call}
	if user := argsOf(w, d).text("unix_user", ""); user != "" {
		event.Grant = &grant.Grant{UnixUser: user}
	}
	w.step(event)
}

// callCommand sends a call that has no dedicated command, with a canned payload. "as" overrides the
// stream ID, and "bare" omits the payload of REQUEST and MESSAGE.
//
//	call s1 REVIVE [roles=(a)] [as=s2] [framework=M-0000] [agent=a1] [bare]
func callCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	kind := scheduler.Call_Type(scheduler.Call_Type_value[d.CmdArgs[1].Key])
	call := &scheduler.Call{
		Type:        kind.Enum(),
		FrameworkId: &v1.FrameworkID{Value: proto.String(a.text("framework", w.frameworkIDs[firstArg(d)]))},
		Revive:      &scheduler.Call_Revive{Roles: a.list("roles")},
		Suppress:    &scheduler.Call_Suppress{Roles: a.list("roles")},
		Request:     &scheduler.Call_Request{},
		Message: &scheduler.Call_Message{
			AgentId: w.agentID("x"), ExecutorId: &v1.ExecutorID{Value: proto.String("e")}, Data: []byte("hi"),
		},
		ReconcileOperations: &scheduler.Call_ReconcileOperations{Operations: []*scheduler.Call_ReconcileOperations_Operation{
			{OperationId: &v1.OperationID{Value: proto.String("op")}, AgentId: w.agentID(a.text("agent", "x"))},
		}},
	}
	if a.has("bare") {
		call.Request, call.Message = nil, nil
	}
	if err := validation.Call(call); err != nil {
		fmt.Fprintf(w.out, "bad request: %v\n", err)
		return
	}
	w.step(core.SchedulerCall{Stream: core.StreamID(a.text("as", firstArg(d))), Call: call})
}

// helloCommand opens a new agent connection and sends a Hello. With "id", the agent reregisters. The
// optional input lines list what the agent reports. "machine" is the machine named in its certificate,
// "requires" is a feature that the master must know, and "principal" applies to the reported frameworks.
// The agent presents all proofs that were sent to it, or to the agent in "proofs", unless it is "old". All tasks get the label in "job".
//
//	hello a1 [resources=cpus:4;mem:4096] [id=a1] [port=5051] [ip=…] [machine=m1] [generation=1] [requires=feature] [principal=p]
//	task M-0000 t1 TASK_RUNNING cpus@*:1;mem@*:32
//	executor M-0000 e cpus@*:1
//	operation M-0000 id1 OPERATION_FINISHED u1
//	resources cpus:2 disk(r,p):70=data
func helloCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	name := firstArg(d)
	hello := &link.Hello{
		Agent: &v1.AgentInfo{
			Hostname:  proto.String(a.text("hostname", name)),
			Resources: mustResources(w.t, a.text("resources", "cpus:4;mem:4096")),
		},
		Version:    "1.0.0",
		Address:    a.text("address", name+":5051"),
		Generation: uint32(a.number("generation", 0)),
		Beats:      a.has("beats"),
		MaxTasks:   int32(a.number("max_tasks", 0)),
	}
	if id := a.text("id", ""); id != "" {
		hello.Agent.Id = w.agentID(id)
	}
	if port := int32(a.number("port", 0)); port != 0 {
		hello.Agent.Port = &port
	}
	if feature := a.text("requires", ""); feature != "" {
		hello.Features = &features.Set{Release: "mezzo 9", Required: []string{feature}}
	}
	if release := a.text("release", ""); release != "" {
		hello.Features = &features.Set{Release: "mezzo " + release}
	}
	if !a.has("unproven") {
		hello.Proofs = w.proofs[a.text("proofs", name)]
	}
	a.setPlacement(hello.Agent)
	hello.Conditions = a.conditions()
	for _, l := range inputLines(d) {
		if l[0] == "executor" {
			hello.Executors = append(hello.Executors, &v1.ExecutorInfo{
				ExecutorId: executorID(l[2]), FrameworkId: &v1.FrameworkID{Value: proto.String(l[1])},
				Command: &v1.CommandInfo{Value: proto.String("x")}, Resources: mustResources(w.t, l[3]),
			})
			continue
		}
		if l[0] == "resources" {
			hello.Agent.Resources = w.parseResources(l[1:])
			continue
		}
		if l[0] == "operation" {
			hello.Operations = append(hello.Operations, w.operationUpdate(l[1], l[2], l[3], l[4]))
			continue
		}
		// The line is "task FRAMEWORK ID STATE RESOURCES [EXECUTOR]". A Hello must also describe the framework
		// of each task.
		hello.Tasks = append(hello.Tasks, &v1.Task{
			Name: proto.String(l[2]), TaskId: taskID(l[2]), AgentId: w.agentID(name),
			FrameworkId: &v1.FrameworkID{Value: proto.String(l[1])},
			State:       v1.TaskState(v1.TaskState_value[l[3]]).Enum(),
			Resources:   mustResources(w.t, l[4]),
		})
		if label := a.text("job", ""); label != "" {
			hello.Tasks[len(hello.Tasks)-1].Labels = &v1.Labels{Labels: []*v1.Label{{Key: &label, Value: proto.String("1")}}}
		}
		if len(l) > 5 {
			hello.Tasks[len(hello.Tasks)-1].ExecutorId = executorID(l[5])
		}
		if !slices.ContainsFunc(hello.Frameworks, func(f *v1.FrameworkInfo) bool { return f.GetId().GetValue() == l[1] }) {
			hello.Frameworks = append(hello.Frameworks, &v1.FrameworkInfo{
				Name: proto.String("reported"), User: proto.String("nobody"), Id: &v1.FrameworkID{Value: proto.String(l[1])},
			})
		}
	}
	if principal := a.text("principal", ""); principal != "" {
		for _, f := range hello.Frameworks {
			f.Principal = &principal
		}
	}
	w.lastConn++
	w.conns[name], w.names[w.lastConn] = w.lastConn, name
	w.step(core.AgentHello{Conn: w.lastConn, IP: a.text("ip", "10.0.0.1"), Machine: a.text("machine", ""), Hello: hello})
}

func pongCommand(w *world, d *datadriven.TestData) {
	w.step(core.AgentMessage{Conn: w.conns[firstArg(d)], Message: &link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}}})
}

// passCommand advances the clock by a number of seconds. With "answering", agents answer all pings,
// and the pings are omitted from the output.
//
//	pass 10 [answering]
func passCommand(w *world, d *datadriven.TestData) {
	seconds, err := strconv.ParseFloat(firstArg(d), 64)
	if err != nil {
		w.t.Fatal(err)
	}
	end := w.now.Add(time.Duration(seconds * float64(time.Second)))
	if !argsOf(w, d).has("answering") {
		w.pass(end.Sub(w.now))
		return
	}
	// Advance one second at a time into a scratch buffer. Answer the pings that appear in it, and
	// copy all other lines to the real output.
	realOut := w.out
	for w.now.Before(end) {
		w.out = &strings.Builder{}
		w.pass(min(end.Sub(w.now), time.Second))
		for _, l := range strings.SplitAfter(w.out.String(), "\n") {
			if name, ping := strings.CutSuffix(l, " <- Ping\n"); ping {
				w.step(core.AgentMessage{Conn: w.conns[name], Message: &link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}}})
				continue
			}
			realOut.WriteString(l)
		}
	}
	w.out = realOut
}

// declineCommand sends DECLINE.
//
//	decline s1 offers=(O0,O1) [refuse=5]
func declineCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	w.call(d, &scheduler.Call{
		Type: scheduler.Call_DECLINE.Enum(), FrameworkId: w.framework(firstArg(d)),
		Decline: &scheduler.Call_Decline{OfferIds: offerIDs(a.list("offers")), Filters: filters(a)},
	})
}

// killCommand sends KILL.
//
//	kill s1 t1 [agent=a1] [grace=5]
func killCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	kill := &scheduler.Call_Kill{TaskId: taskID(d.CmdArgs[1].Key)}
	if n := a.text("agent", ""); n != "" {
		kill.AgentId = w.agentID(n)
	}
	if g := a.number("grace", 0); g != 0 {
		kill.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(int64(g * 1e9))}}
	}
	w.call(d, &scheduler.Call{Type: scheduler.Call_KILL.Enum(), FrameworkId: w.framework(firstArg(d)), Kill: kill})
}

func executorID(id string) *v1.ExecutorID { return &v1.ExecutorID{Value: proto.String(id)} }

// executorCommand sends a message or call about executor e of framework s1 on agent a1.
//
//	executor exited a1 s1 e     the agent reports that the executor exited
//	executor says a1 s1 e       the executor sends a message to the framework
//	executor tell s1 a1 e       the framework calls MESSAGE
//	executor shutdown s1 a1 e   the framework calls SHUTDOWN
func executorCommand(w *world, d *datadriven.TestData) {
	action := firstArg(d)
	sender := d.CmdArgs[1].Key
	target := d.CmdArgs[2].Key
	id := executorID(d.CmdArgs[3].Key)
	call := func(c *scheduler.Call) {
		c.FrameworkId = w.framework(sender)
		if err := validation.Call(c); err != nil {
			w.t.Fatal(err)
		}
		w.step(core.SchedulerCall{Stream: core.StreamID(sender), Call: c})
	}
	switch action {
	case "exited":
		w.step(core.AgentMessage{Conn: w.conns[sender], Message: &link.FromAgent{
			Message: &link.FromAgent_ExecutorExited{ExecutorExited: &link.ExecutorExited{
				FrameworkId: w.framework(target), ExecutorId: id, Status: 256, // the wait status for exit code 1
			}},
		}})
	case "says":
		w.step(core.AgentMessage{Conn: w.conns[sender], Message: &link.FromAgent{
			Message: &link.FromAgent_ExecutorMessage{ExecutorMessage: &link.ExecutorMessage{
				FrameworkId: w.framework(target), ExecutorId: id, Data: []byte("hi"),
			}},
		}})
	case "tell":
		call(&scheduler.Call{Type: scheduler.Call_MESSAGE.Enum(), Message: &scheduler.Call_Message{
			AgentId: w.agentID(target), ExecutorId: id, Data: []byte("ho"),
		}})
	case "shutdown":
		call(&scheduler.Call{Type: scheduler.Call_SHUTDOWN.Enum(), Shutdown: &scheduler.Call_Shutdown{
			AgentId: w.agentID(target), ExecutorId: id,
		}})
	}
}

// operatorCommand kills a task as an operator.
//
//	operator M-0000 t1
func operatorCommand(w *world, d *datadriven.TestData) {
	w.step(core.KillTask{Framework: ids.FrameworkID(firstArg(d)), Task: ids.TaskID(d.CmdArgs[1].Key)})
}

// updateCommand sends a status update from an agent. "known" marks an update that the agent has
// already sent on this connection.
//
//	update a1 s1 t1 TASK_RUNNING u1 [latest=TASK_FINISHED] [known] [framework=M-0000] [written]
func updateCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	state := v1.TaskState(v1.TaskState_value[d.CmdArgs[3].Key])
	u := &link.StatusUpdate{
		FrameworkId: &v1.FrameworkID{Value: proto.String(a.text("framework", w.frameworkIDs[d.CmdArgs[1].Key]))},
		Status: &v1.TaskStatus{
			TaskId: taskID(d.CmdArgs[2].Key), State: state.Enum(),
			Source: v1.TaskStatus_SOURCE_EXECUTOR.Enum(), Data: []byte("data"),
		},
	}
	// The UUID is the optional fifth positional argument.
	if len(d.CmdArgs) > 4 && len(d.CmdArgs[4].Vals) == 0 {
		u.Status.Uuid = uuidOf(d.CmdArgs[4].Key)
	}
	u.Known = a.has("known")
	if a.has("written") { // The task has written to an anonymous volume.
		text, _ := json.Marshal([]labels.Volume{{Name: "anonymous", Written: true}})
		u.Status.Labels = &v1.Labels{Labels: []*v1.Label{{Key: new(labels.Volumes), Value: new(string(text))}}}
	}
	if l := a.text("latest", ""); l != "" {
		u.Latest = &v1.TaskStatus{TaskId: u.Status.TaskId, State: v1.TaskState(v1.TaskState_value[l]).Enum()}
	}
	w.step(core.AgentMessage{Conn: w.conns[firstArg(d)], Message: &link.FromAgent{Message: &link.FromAgent_StatusUpdate{StatusUpdate: u}}})
}

// ackCommand sends ACKNOWLEDGE.
//
//	ack s1 a1 t1 u1
func ackCommand(w *world, d *datadriven.TestData) {
	w.call(d, &scheduler.Call{
		Type: scheduler.Call_ACKNOWLEDGE.Enum(), FrameworkId: w.framework(firstArg(d)),
		Acknowledge: &scheduler.Call_Acknowledge{
			AgentId: w.agentID(d.CmdArgs[1].Key), TaskId: taskID(d.CmdArgs[2].Key), Uuid: uuidOf(d.CmdArgs[3].Key),
		},
	})
}

// reconcileCommand sends RECONCILE for the tasks in the input lines, or for all tasks if there are
// none.
//
//	reconcile s1
//	t1 [a1]
func reconcileCommand(w *world, d *datadriven.TestData) {
	r := &scheduler.Call_Reconcile{}
	for _, l := range inputLines(d) {
		t := &scheduler.Call_Reconcile_Task{TaskId: taskID(l[0])}
		if len(l) > 1 {
			t.AgentId = w.agentID(l[1])
		}
		r.Tasks = append(r.Tasks, t)
	}
	w.call(d, &scheduler.Call{Type: scheduler.Call_RECONCILE.Enum(), FrameworkId: w.framework(firstArg(d)), Reconcile: r})
}

// usageCommand sends an agent's usage report with one container. "node" is the CPU usage of the
// machine, and "all" makes it a full report.
//
//	usage a1 s1 t1 cpus=0.5 [executor=e] [node=1] [all]
func usageCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	sample := &usage.ContainerUsage{
		FrameworkId: w.framework(d.CmdArgs[1].Key), TaskId: taskID(d.CmdArgs[2].Key),
		Cpu: &usage.CPU{RateCpus: proto.Float64(a.number("cpus", 0))},
	}
	if x := a.text("executor", ""); x != "" {
		sample.TaskId, sample.ExecutorId = taskID(""), executorID(x)
	}
	w.step(core.AgentMessage{Conn: w.conns[firstArg(d)], Message: &link.FromAgent{Message: &link.FromAgent_Usage{Usage: &link.Usage{
		Node:       &usage.NodeUsage{Cpu: &usage.CPU{RateCpus: proto.Float64(a.number("node", 1))}},
		Containers: []*usage.ContainerUsage{sample},
		All:        a.has("all"),
	}}}})
}

// stateCommand prints the agents, executors, frameworks and tasks of a Snapshot.
func stateCommand(w *world, _ *datadriven.TestData) {
	s := w.core.Snapshot().Sort()
	usages := s.Usages()
	for _, a := range s.Agents {
		fmt.Fprintf(w.out, "agent %s connected=%t total=[%v] used=[%v] offered=[%v]", a.ID, a.Connected, a.Total, a.Used, a.Offered)
		if a.Usage != nil {
			fmt.Fprintf(w.out, " cpus=%v", a.Usage.GetCpu().GetRateCpus())
		}
		fmt.Fprintln(w.out)
	}
	for _, x := range s.Executors {
		fmt.Fprintf(w.out, "executor %s of %s on %s [%v]", x.ID, x.Framework, x.Agent, x.Resources)
		if u := usages.OfExecutor(x); u != nil {
			fmt.Fprintf(w.out, " cpus=%v", u.GetCpu().GetRateCpus())
		}
		fmt.Fprintln(w.out)
	}
	for _, info := range s.Recovered {
		fmt.Fprintf(w.out, "agent %s recovered\n", info.GetId().GetValue())
	}
	for _, a := range s.Unreachable {
		fmt.Fprintf(w.out, "agent %s at %s unreachable since %d s\n", a.Info.GetId().GetValue(), a.Info.GetHostname(), a.Since.Unix())
	}
	for _, id := range s.Gone {
		fmt.Fprintf(w.out, "agent %s gone\n", id)
	}
	for _, f := range s.Frameworks {
		fmt.Fprintf(w.out, "framework %s connected=%t recovered=%t used=[%v] offered=[%v] suppressed=%v\n",
			f.ID, f.Connected, f.Recovered, f.Used(), f.Offered(), f.Suppressed)
		printTasks(w, usages, f)
	}
	for _, f := range s.Completed {
		fmt.Fprintf(w.out, "framework %s completed\n", f.ID)
		printTasks(w, usages, f)
	}
}

func printTasks(w *world, usages workload.Usages, f core.FrameworkView) {
	printTaskList(w, usages, "task", f.Tasks)
	printTaskList(w, usages, "unreachable", f.Unreachable)
	printTaskList(w, usages, "completed", f.Completed)
}

func printTaskList(w *world, usages workload.Usages, kind string, list []*workload.Task) {
	for _, t := range list {
		var states []string
		for _, s := range t.Statuses {
			states = append(states, strings.TrimPrefix(s.GetState().String(), "TASK_"))
		}
		fmt.Fprintf(w.out, "  %s %s on %s %v %v", kind, t.ID, t.Agent, t.State, states)
		if u := usages.OfTask(t); u != nil {
			fmt.Fprintf(w.out, " cpus=%v", u.GetCpu().GetRateCpus())
		}
		fmt.Fprintln(w.out)
	}
}
