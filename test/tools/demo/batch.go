package main

import (
	"context"
	"fmt"
	"math"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/election"
	"mezzo/client/scheduler"
)

// batch is a Mesos framework with endless work. It launches a task on all revocable resources that the master offers.
type batch struct {
	client      *scheduler.Client
	machineCPUs float64
	// The numbers of offers and of tasks so far. Only the client's handlers use them.
	offered, launched int
}

// startBatch subscribes the framework through the Mesos v1 HTTP API. It calls fail if the framework or one of its tasks fails.
func startBatch(ctx context.Context, env *environment, machineCPUs float64, fail func(error)) (*batch, error) {
	master, err := election.Parse(masterAddress)
	if err != nil {
		return nil, err
	}
	b := &batch{machineCPUs: machineCPUs}
	b.client, err = scheduler.New(scheduler.Config{Master: master, HTTP: env.http, Framework: &v1.FrameworkInfo{
		Name: new("batch"), User: new("root"), Roles: []string{"batch"}, FailoverTimeout: new(commandTimeout.Seconds()),
		Capabilities: []*v1.FrameworkInfo_Capability{
			{Type: v1.FrameworkInfo_Capability_MULTI_ROLE.Enum()},
			{Type: v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES.Enum()},
		},
	}})
	if err != nil {
		return nil, err
	}
	go func() {
		if err := b.client.Run(ctx, scheduler.Handler{Offers: b.offers, Update: b.update}); err != nil {
			fail(fmt.Errorf("the batch framework: %w", err))
		}
	}()
	return b, nil
}

// offers launches one task on each offer that is large enough. The master then offers the rest again.
func (b *batch) offers(ctx context.Context, offers []*v1.Offer) error {
	for _, offer := range offers {
		var operations []*v1.Offer_Operation // without any, Accept declines the offer
		if task := b.taskFor(offer); task != nil {
			launch := &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{task}}
			operations = append(operations, &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: launch})
		}
		if err := b.client.Accept(ctx, []*v1.Offer{offer}, operations, &v1.Filters{RefuseSeconds: new(1.0)}); err != nil {
			return err
		}
	}
	return nil
}

// taskFor returns a task for all revocable CPUs of an offer, in steps of 5 % of the machine, or nil if they are too few.
//
// In an emulated VM, each start of a container keeps the CPUs busy for seconds, and the agent lends less meanwhile. So the
// framework waits for one large offer. It asks for less with each offer, because a busy machine may never have much idle capacity.
func (b *batch) taskFor(offer *v1.Offer) *v1.TaskInfo {
	b.offered++
	for percent := 90; percent >= max(15, 80-b.offered); percent -= 5 {
		cpus := b.machineCPUs * float64(percent) / 100
		if picked, fits := scheduler.TakeRevocable(offer, map[string]float64{"cpus": cpus, "mem": 256}); fits {
			return b.newTask(offer.GetAgentId(), picked[0], cpus)
		}
	}
	return nil
}

// newTask returns a task that keeps all of its CPUs busy.
func (b *batch) newTask(agent *v1.AgentID, resources []*v1.Resource, cpus float64) *v1.TaskInfo {
	b.launched++
	name := fmt.Sprint("batch-", b.launched)
	command := strings.Repeat("while :; do :; done & ", int(math.Ceil(cpus))) + "wait"
	return &v1.TaskInfo{
		Name: &name, TaskId: &v1.TaskID{Value: &name}, AgentId: agent, Resources: resources, Command: &v1.CommandInfo{Value: &command},
		Container: &v1.ContainerInfo{Type: v1.ContainerInfo_DOCKER.Enum(), Docker: &v1.ContainerInfo_DockerInfo{
			Image: new(image), Network: v1.ContainerInfo_DockerInfo_NONE.Enum(),
		}},
	}
}

// update ends the framework if a task fails.
func (b *batch) update(_ context.Context, status *v1.TaskStatus) error {
	if state := status.GetState(); state == v1.TaskState_TASK_FAILED || state == v1.TaskState_TASK_ERROR {
		return fmt.Errorf("%s: %v: %s", status.GetTaskId().GetValue(), state, status.GetMessage())
	}
	return nil
}
