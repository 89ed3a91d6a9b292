package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
)

// framework is the benchmark's scheduler. It launches tasks that only sleep, and measures how long
// they take to start. Its handlers forward events to channels, so that measurements can be written
// as sequential code.
type framework struct {
	client  *scheduler.Client
	image   string
	offers  chan *v1.Offer
	status  chan *v1.TaskStatus
	failed  chan error       // receives the result of client.Run
	taskSeq int              // number in the newest task ID; increment it before calling f.task
	live    []*v1.TaskStatus // TASK_RUNNING updates of the tasks that have not been killed yet

	rescinded sync.Map // its keys are the IDs of rescinded offers, which may still wait in offers
}

// subscribe runs a framework against c until ctx is canceled. Its tasks will use the given image.
func subscribe(ctx context.Context, c *cluster, image string) (*framework, error) {
	detector, err := election.Parse(c.master)
	if err != nil {
		return nil, err
	}
	cfg := scheduler.Config{Master: detector, Framework: &v1.FrameworkInfo{User: proto.String("root"), Name: proto.String("bench")}}
	cfg.TLS, cfg.Credential = c.closed.Client() // both nil in an open cluster
	client, err := scheduler.New(cfg)
	if err != nil {
		return nil, err
	}
	f := &framework{
		client: client, image: image, offers: make(chan *v1.Offer, 64), status: make(chan *v1.TaskStatus, 16384), failed: make(chan error, 1),
	}
	go func() {
		f.failed <- client.Run(ctx, scheduler.Handler{
			Offers: func(ctx context.Context, offers []*v1.Offer) error {
				for _, o := range offers {
					select {
					case f.offers <- o:
					default: // the channel is full
						if err := client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(1)}, o); err != nil {
							return err
						}
					}
				}
				return nil
			},
			Rescind: func(_ context.Context, id *v1.OfferID) error { f.rescinded.Store(id.GetValue(), nil); return nil },
			Update:  func(_ context.Context, s *v1.TaskStatus) error { f.status <- s; return nil },
		})
	}()
	return f, nil
}

// launch launches one task and returns the time from ACCEPT to TASK_RUNNING. It sets the refusal
// period to 0, so that the agent's remaining resources are offered again right away.
func (f *framework) launch(ctx context.Context) (time.Duration, error) {
	o, err := f.offer()
	if err != nil {
		return 0, err
	}
	f.taskSeq++
	task := f.task(o)
	start := time.Now()
	filters := &v1.Filters{RefuseSeconds: proto.Float64(0)}
	op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{task}}}
	if err := f.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{op}, filters); err != nil {
		return 0, err
	}
	s, err := f.waitForState(task.GetTaskId().GetValue(), v1.TaskState_TASK_RUNNING)
	if err != nil {
		return 0, err
	}
	took := time.Since(start)
	f.live = append(f.live, s)
	return took, nil
}

// offer waits for the next offer that the master has not rescinded.
func (f *framework) offer() (*v1.Offer, error) {
	timeout := time.After(time.Minute)
	for {
		select {
		case o := <-f.offers:
			if _, gone := f.rescinded.LoadAndDelete(o.GetId().GetValue()); !gone {
				return o, nil
			}
		case err := <-f.failed:
			return nil, fmt.Errorf("framework: %w", err)
		case <-timeout:
			return nil, errors.New("no offer within a minute")
		}
	}
}

// largeOffer waits for an offer of most resources of the agent, which has 16 CPUs and 8192 MB
// (see startCluster). It declines smaller offers.
func (f *framework) largeOffer(ctx context.Context) (*v1.Offer, error) {
	for {
		o, err := f.offer()
		if err != nil {
			return nil, err
		}
		if _, ok := scheduler.Take(o, map[string]float64{"cpus": 12, "mem": 6000}); ok {
			return o, nil
		}
		if err := f.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(0)}, o); err != nil {
			return nil, err
		}
	}
}

func (f *framework) task(o *v1.Offer) *v1.TaskInfo {
	id := fmt.Sprintf("bench-%d", f.taskSeq)
	return &v1.TaskInfo{
		Name: proto.String(id), TaskId: &v1.TaskID{Value: proto.String(id)}, AgentId: o.GetAgentId(),
		Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		Command:   &v1.CommandInfo{Shell: proto.Bool(false), Value: proto.String("sleep"), Arguments: []string{"sleep", "1000"}},
		Container: &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Mesos: &v1.ContainerInfo_MesosInfo{
			Image: &v1.Image{Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: proto.String(f.image)}},
		}},
		KillPolicy: &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(0)}},
	}
}

// waitForState waits until a task reaches the wanted state. It discards the updates of other tasks.
func (f *framework) waitForState(task string, want v1.TaskState) (*v1.TaskStatus, error) {
	timeout := time.After(time.Minute)
	for {
		select {
		case s := <-f.status:
			switch {
			case s.GetTaskId().GetValue() != task:
			case s.GetState() == want:
				return s, nil
			case s.GetState() == v1.TaskState_TASK_FAILED || s.GetState() == v1.TaskState_TASK_ERROR || s.GetState() == v1.TaskState_TASK_LOST:
				return nil, fmt.Errorf("task %s is %v: %s", task, s.GetState(), s.GetMessage())
			}
		case err := <-f.failed:
			return nil, fmt.Errorf("framework: %w", err)
		case <-timeout:
			return nil, fmt.Errorf("task %s did not become %v within a minute", task, want)
		}
	}
}

// killAll kills the tasks that launch started, and waits until they have ended.
func (f *framework) killAll(ctx context.Context) error {
	for _, s := range f.live {
		if err := f.client.Kill(ctx, s.GetTaskId(), s.GetAgentId(), nil); err != nil {
			return err
		}
		if _, err := f.waitForState(s.GetTaskId().GetValue(), v1.TaskState_TASK_KILLED); err != nil {
			return err
		}
	}
	f.live = nil
	return nil
}
