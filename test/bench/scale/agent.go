package main

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/authority"
	"mezzo/agent/masterlink"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/master/proof"
	"mezzo/test/bench/closed"
)

// idPrefix is the prefix of agent and framework IDs, which look as if an earlier master had assigned
// them.
const idPrefix = "7f3c1c12-8d5c-4c77-9f0a-2b1b3f5a9c11-"

// agent is a simulated agent that runs no containers. It reports a new task as running at once, and
// as finished as soon as TASK_RUNNING is acknowledged.
type agent struct {
	number    int // index among the simulated agents
	id        *v1.AgentID
	tlsConfig *tls.Config             // nil without TLS
	standby   *masterlink.StandbyPool // nil without TLS
	hello     []byte                  // registration message, encoded once to save CPU time
	idle      *link.FromAgent         // its report of revocable resources
	member    *member                 // nil unless its tasks are in the cluster network
	replicas  *replicas               // see agentSpec
	runner    runner                  // see agentSpec
	reporter  *reporter               // nil unless it reports usage
	// unacknowledged has the TASK_RUNNING of replicas, by task ID. It belongs to the goroutine that reads the stream.
	unacknowledged map[string]*link.FromAgent

	// freeAt is when the first task ended since the last offer for this agent, in Unix nanoseconds,
	// or 0 if none has. The framework resets it on the next offer, and so measures how long
	// resources stay unoffered.
	freeAt atomic.Int64
	// registeredAt is the time of the latest registration, in Unix nanoseconds.
	registeredAt atomic.Int64
}

// runner replaces the way in which an agent runs tasks. Only the goroutine that reads the agent's stream calls it.
type runner interface {
	hello() *link.Hello
	handle(s *stream, m *link.FromMaster) error // also gets the Welcome
}

func newAgent(i int, s agentSpec, cluster *closed.Cluster) (a *agent, err error) {
	a = &agent{number: i, replicas: s.replicas, id: &v1.AgentID{Value: proto.String(fmt.Sprintf("%sS%d", idPrefix, i))}}
	if s.replicas != nil {
		a.unacknowledged = map[string]*link.FromAgent{}
	}
	var identity func() *authority.Identity
	if a.tlsConfig, identity, err = cluster.SimulatedAgent(fmt.Sprint("machine-", i)); err != nil {
		return nil, err
	}
	if s.standby {
		a.standby = masterlink.NewStandbyPool(identity, rand.New(rand.NewPCG(uint64(a.number), 1)).Float64)
	}
	idle := parseResources(fmt.Sprintf("cpus{REV}:%.1f;mem{REV}:%d", 0.9*float64(s.cpus), 900*s.cpus))
	a.idle = &link.FromAgent{Message: &link.FromAgent_Oversubscribed{Oversubscribed: &link.Oversubscribed{Resources: idle}}}
	h := a.buildHello(s)
	if s.newRunner != nil {
		a.runner = s.newRunner(a, h)
	}
	if s.reportEvery > 0 {
		a.reporter = newReporter(a, s.reportEvery, h)
	}
	if signer := cluster.Signer(); signer != nil {
		for _, t := range h.GetTasks() {
			used, err := resources.FromProto(t.GetResources())
			if err != nil {
				return nil, err
			}
			p := signer.Sign(proof.Launch{
				Agent: ids.AgentID(a.id.GetValue()), Framework: ids.FrameworkID(t.GetFrameworkId().GetValue()), Principal: closed.Principal,
				Task: ids.TaskID(t.GetTaskId().GetValue()), Resources: used,
			})
			h.AddProof(p[:])
		}
	}
	if s.networkOf > 0 {
		a.member, err = newMember(h, i, s.networkOf)
		return a, err
	}
	a.hello, err = encode(&link.FromAgent{Message: &link.FromAgent_Hello{Hello: h}})
	return a, err
}

// encodedHello returns the message with which the agent registers.
func (a *agent) encodedHello() ([]byte, error) {
	if a.member != nil {
		return a.member.encodeHello()
	}
	if a.runner != nil {
		return encode(&link.FromAgent{Message: &link.FromAgent_Hello{Hello: a.runner.hello()}})
	}
	return a.hello, nil
}

func parseResources(text string) []*v1.Resource { return resources.MustParse(text).Proto() }

// buildHello returns the agent's registration message, with its resources and tasks. Labels,
// attributes and the like are arbitrary, and only give the message a realistic size.
func (a *agent) buildHello(s agentSpec) *link.Hello {
	host := fmt.Sprintf("agent-%05d.cluster.example", a.number)
	h := &link.Hello{
		Beats: true,
		Agent: &v1.AgentInfo{
			Id: a.id, Hostname: &host, Port: proto.Int32(5051),
			Resources: parseResources(fmt.Sprintf("cpus:%d;mem:%d;disk:102400;ports:[31000-32000]", s.cpus, s.cpus*1024)),
			Attributes: []*v1.Attribute{{
				Name: proto.String("rack"), Type: v1.Value_TEXT.Enum(), Text: &v1.Value_Text{Value: proto.String(fmt.Sprint("r", a.number/40))},
			}},
		},
		Version: "1.0.0", Address: fmt.Sprintf("10.%d.%d.%d:5051", a.number>>16, a.number>>8&255, a.number&255),
	}
	if s.reportEvery > 0 { // a page makes the master relay to this address, which must not be that of a real machine
		h.Address = fmt.Sprintf("127.%d.%d.%d:9", 1+a.number>>16, a.number>>8&255, a.number&255)
	}
	seen := map[int]bool{}
	for k := range s.tasks {
		n := (a.number*s.tasks + k) % s.frameworks // assign tasks to frameworks round-robin
		info := frameworkInfo(n)
		if !seen[n] {
			seen[n] = true
			h.Frameworks = append(h.Frameworks, info)
		}
		part := parseResources("cpus:1;mem:1024")
		for _, r := range part {
			r.AllocationInfo = &v1.Resource_AllocationInfo{Role: proto.String("*")}
		}
		id := &v1.TaskID{Value: proto.String(fmt.Sprintf("task-%05d-%d", a.number, k))}
		h.Tasks = append(h.Tasks, &v1.Task{
			Name: proto.String("web server"), TaskId: id, FrameworkId: info.Id, AgentId: a.id, State: v1.TaskState_TASK_RUNNING.Enum(),
			Resources: part, Statuses: []*v1.TaskStatus{a.status(id, v1.TaskState_TASK_RUNNING)}, User: proto.String("nobody"),
			Labels: &v1.Labels{Labels: []*v1.Label{{Key: proto.String("tier"), Value: proto.String("front")}}},
		})
	}
	return h
}

// handle handles one message from the master.
func (a *agent) handle(s *stream, m *link.FromMaster) error {
	if a.runner != nil && m.GetPing() == nil {
		return a.runner.handle(s, m)
	}
	if a.replicas != nil && m.GetPing() == nil {
		return a.replicas.handle(a, s, m)
	}
	switch m := m.GetMessage().(type) {
	case *link.FromMaster_Ping:
		return s.send(&link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}})
	case *link.FromMaster_RunTask:
		return s.send(a.update(m.RunTask.GetFramework().GetId(), m.RunTask.GetTask().GetTaskId(), v1.TaskState_TASK_RUNNING))
	case *link.FromMaster_Acknowledge:
		// This agent puts the task's state into the first byte of each update's UUID.
		if k := m.Acknowledge; k.GetUuid()[0] == byte(v1.TaskState_TASK_RUNNING) {
			a.freeAt.CompareAndSwap(0, time.Now().UnixNano())
			return s.send(a.update(k.GetFrameworkId(), k.GetTaskId(), v1.TaskState_TASK_FINISHED))
		}
	}
	return nil
}

func (a *agent) update(framework *v1.FrameworkID, task *v1.TaskID, state v1.TaskState) *link.FromAgent {
	return &link.FromAgent{
		Message: &link.FromAgent_StatusUpdate{StatusUpdate: &link.StatusUpdate{FrameworkId: framework, Status: a.status(task, state)}},
	}
}

// serial is a counter that makes task IDs and status update UUIDs unique.
var serial atomic.Uint64

// status returns a status update. Its UUID begins with the state, so that an acknowledgement
// shows which state it confirms.
func (a *agent) status(task *v1.TaskID, state v1.TaskState) *v1.TaskStatus {
	uuid := make([]byte, 16)
	uuid[0] = byte(state)
	n := serial.Add(1)
	binary.LittleEndian.PutUint64(uuid[8:], n)
	return &v1.TaskStatus{
		TaskId: task, State: state.Enum(), AgentId: a.id, Uuid: uuid,
		Source: v1.TaskStatus_SOURCE_EXECUTOR.Enum(), Timestamp: proto.Float64(1.7e9 + float64(n)/1e3),
		ContainerStatus: &v1.ContainerStatus{
			NetworkInfos: []*v1.NetworkInfo{{IpAddresses: []*v1.NetworkInfo_IPAddress{{IpAddress: proto.String("10.0.0.1")}}}},
		},
	}
}
