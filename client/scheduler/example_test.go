package scheduler_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
)

// This example runs one command on the first offer that is large enough, and tears its framework down when the task has ended,
// successfully or not. docs/frameworks/writing.md shows a framework that also logs in, and survives its own crash.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	masters, err := election.Parse(cmp.Or(os.Getenv("MEZZO_MASTER"), "127.0.0.1:5050"))
	if err != nil {
		panic(err)
	}
	c, err := scheduler.New(scheduler.Config{
		Master: masters,
		Framework: &v1.FrameworkInfo{
			User:            proto.String(""),
			Name:            proto.String("example"),
			Roles:           []string{"*"},
			FailoverTimeout: proto.Float64(60), // tasks live on while we reconnect
			Capabilities:    []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_MULTI_ROLE.Enum()}},
		},
	})
	if err != nil {
		panic(err)
	}

	var task *v1.TaskInfo // nil until it is launched
	err = c.Run(ctx, scheduler.Handler{
		Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
			if task == nil {
				return nil
			}
			// The task may have been lost while we were away.
			return c.Reconcile(ctx, &wire.Call_Reconcile_Task{TaskId: task.GetTaskId(), AgentId: task.GetAgentId()})
		},
		Offers: func(ctx context.Context, offers []*v1.Offer) error {
			for _, o := range offers {
				res, ok := scheduler.Take(o, map[string]float64{"cpus": 0.5, "mem": 64})
				if task != nil || !ok {
					if err := c.Decline(ctx, nil, o); err != nil {
						return err
					}
					continue
				}
				task = helloTask(o, res)
				if err := c.Launch(ctx, o, task); err != nil {
					return err
				}
			}
			return nil
		},
		Update: func(ctx context.Context, s *v1.TaskStatus) error {
			fmt.Println(s.GetTaskId().GetValue(), s.GetState(), s.GetMessage())
			if scheduler.Ended(s.GetState()) {
				return c.Teardown(ctx)
			}
			return nil
		},
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		panic(err)
	}
}

func helloTask(o *v1.Offer, res []*v1.Resource) *v1.TaskInfo {
	return &v1.TaskInfo{
		Name:      proto.String("hello"),
		TaskId:    &v1.TaskID{Value: proto.String("hello-1")},
		AgentId:   o.GetAgentId(),
		Resources: res,
		Command:   &v1.CommandInfo{Value: proto.String("echo hello")},
		Container: &v1.ContainerInfo{ // with an image and the cluster network, the task needs no host permission
			Type:         v1.ContainerInfo_DOCKER.Enum(),
			Docker:       &v1.ContainerInfo_DockerInfo{Image: proto.String("busybox"), Network: v1.ContainerInfo_DockerInfo_USER.Enum()},
			NetworkInfos: []*v1.NetworkInfo{{Name: proto.String("mezzo")}},
		},
	}
}
