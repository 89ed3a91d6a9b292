package history

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/wire/link"
	"mezzo/api/wire/preface"
	"mezzo/api/wire/routes"
	"mezzo/internal/pause"
)

// agent is a simulated agent. Its jobs succeed at once, and its replicas run until they are killed. It never reconnects.
type agent struct {
	id     *v1.AgentID
	close  func()
	report uint64 // the number of its last report about the cluster network; 0 unless it is in that network

	sending sync.Mutex
	stream  grpc.BidiStreamingClient[link.FromAgent, link.FromMaster]
}

// attach registers a new agent with a host name. Nothing may listen on its port, and no other agent may have it.
func (f *filler) attach(ctx context.Context, host string, port int32, inNetwork bool) (_ *agent, err error) {
	creds := insecure.NewCredentials()
	if cfg, err := f.Machine(host); err != nil {
		return nil, err
	} else if cfg != nil {
		creds = credentials.NewTLS(cfg)
	}
	conn, err := grpc.NewClient("passthrough:///"+f.Leader, grpc.WithTransportCredentials(creds), preface.Mark(preface.Agent))
	if err != nil {
		return nil, err
	}
	a := &agent{close: func() { _ = conn.Close() }} // The agent's work is over by then.
	defer func() {
		if err != nil {
			a.close()
		}
	}()
	hello := &link.Hello{Beats: true, Version: "1.0.0", Address: fmt.Sprint("127.0.0.1:", port), Agent: &v1.AgentInfo{
		Hostname: &host, Port: &port, Resources: resources.MustParse("cpus:1000;mem:1000000;disk:10000000").Proto(),
	}}
	if inNetwork {
		hello.Routes, a.report = &routes.Resume{Number: 1}, 1
	}
	if a.stream, err = link.NewAgentLinkClient(conn).Attach(ctx); err != nil {
		return nil, err
	}
	sendErr := a.send(&link.FromAgent{Message: &link.FromAgent_Hello{Hello: hello}})
	first, err := a.stream.Recv()
	if err != nil || first.GetWelcome() == nil {
		return nil, errors.Join(fmt.Errorf("the master has not accepted the simulated agent %s: %v", host, first), sendErr, err)
	}
	a.id = first.GetWelcome().GetAgentId()
	go a.beat(time.Duration(first.GetWelcome().GetBeatMillis()) * time.Millisecond)
	go a.serve()
	return a, nil
}

func (a *agent) send(m *link.FromAgent) error {
	a.sending.Lock()
	defer a.sending.Unlock()
	return a.stream.Send(m)
}

// beat sends signs of life until the stream ends.
func (a *agent) beat(interval time.Duration) {
	for interval > 0 && pause.For(a.stream.Context(), interval) == nil {
		if a.send(&link.FromAgent{Message: &link.FromAgent_Beat{Beat: &link.Beat{}}}) != nil {
			return
		}
	}
}

// serve answers the master until the stream ends. The step that needs the agent then fails.
func (a *agent) serve() {
	for {
		m, err := a.stream.Recv()
		if err != nil || a.handle(m) != nil {
			return
		}
	}
}

func (a *agent) handle(m *link.FromMaster) error {
	switch m := m.GetMessage().(type) {
	case *link.FromMaster_Ping:
		return a.send(&link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}})
	case *link.FromMaster_Routes:
		if m.Routes.GetNumber() != 0 {
			return a.send(&link.FromAgent{Message: &link.FromAgent_Routes{Routes: &routes.Report{Applied: m.Routes.GetNumber()}}})
		}
	case *link.FromMaster_RunTask:
		framework, t := m.RunTask.GetFramework().GetId(), m.RunTask.GetTask()
		if labels.Value(t.GetLabels(), labels.OneOff) != "" {
			return a.update(framework, t.GetTaskId(), v1.TaskState_TASK_FINISHED)
		}
		if strings.HasPrefix(framework.GetValue(), services.FrameworkPrefix) || t.GetName() == reportingTask {
			return a.update(framework, t.GetTaskId(), v1.TaskState_TASK_RUNNING)
		}
	case *link.FromMaster_KillTask:
		framework, task := m.KillTask.GetFrameworkId(), m.KillTask.GetTaskId()
		if err := a.update(framework, task, v1.TaskState_TASK_KILLED); err != nil || a.report == 0 {
			return err
		}
		a.report++ // A task without an address has left the network.
		left := &routes.Local{Owner: &routes.Owner{FrameworkId: []byte(framework.GetValue()), Id: []byte(task.GetValue())}}
		return a.send(&link.FromAgent{Message: &link.FromAgent_Routes{Routes: &routes.Report{Number: a.report, Locals: []*routes.Local{left}}}})
	}
	return nil
}

// update reports the state of a task, with the labels from which the orchestrator learns image digests and sizes.
func (a *agent) update(framework *v1.FrameworkID, task *v1.TaskID, state v1.TaskState) error {
	s := &v1.TaskStatus{
		TaskId: task, State: &state, AgentId: a.id, Uuid: []byte(rand.Text()[:16]), Source: v1.TaskStatus_SOURCE_EXECUTOR.Enum(),
		Timestamp: new(float64(time.Now().UnixMilli()) / 1000),
		Labels:    &v1.Labels{Labels: []*v1.Label{{Key: new(labels.Image), Value: new("sha256:" + strings.Repeat("1", 64))}}},
	}
	if state == v1.TaskState_TASK_FINISHED {
		s.Message = new("Command exited with status 0")
		s.Labels.Labels = append(s.Labels.Labels, &v1.Label{Key: new(labels.ExitCode), Value: new("0")})
		labels.AddUsed(s, labels.Totals{CPU: time.Millisecond, PeakMemBytes: 1 << 20})
	}
	return a.send(&link.FromAgent{Message: &link.FromAgent_StatusUpdate{StatusUpdate: &link.StatusUpdate{FrameworkId: framework, Status: s}}})
}
