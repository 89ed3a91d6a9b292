package core_test

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/core"
)

// This file generates the ACCEPT calls of TestRandomHistories. Most parts of a call are valid,
// because a call that fails the first check never reaches the later ones. simulation is defined in
// property_test.go. It sends every event to two cores, world and twin, which must behave alike.

// rarely returns true in about one draw of ten. It compares with a value in the middle of the range,
// because rapid prefers the ends.
func rarely(t *rapid.T, label string) bool { return rapid.IntRange(0, 7).Draw(t, label) == 5 }

// accept sends an ACCEPT with random operations, some of which are forbidden or incomplete.
func (sim *simulation) accept(t *rapid.T) {
	sim.advance(time.Second) // Let the allocator make offers.
	stream := sim.stream(t)
	agent, offers := sim.usableOffers(t, stream)
	if rarely(t, "any offers") {
		offers = sim.offers(t) // Not necessarily offers that this framework may use.
	}
	if rarely(t, "no offers") {
		offers = nil
	}
	accept := &scheduler.Call_Accept{OfferIds: offers, Filters: &v1.Filters{RefuseSeconds: proto.Float64(0)}}
	for range rapid.IntRange(1, 4).Draw(t, "operations") {
		accept.Operations = append(accept.Operations, sim.operation(t, agent))
	}
	// Choose the parts that fail authorization. Store them by index, because Forbidden is keyed by
	// pointers, which differ between the copies of the call.
	var forbidden []int
	for i := range partsOf(accept) {
		if rarely(t, "forbidden") {
			forbidden = append(forbidden, i)
		}
	}
	newEvent := func() core.Event { // Each core gets its own copy, because it may modify the call.
		call := &scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), FrameworkId: sim.framework(stream), Accept: proto.CloneOf(accept)}
		parts, reasons := partsOf(call.Accept), map[proto.Message]string{}
		for _, i := range forbidden {
			reasons[parts[i]] = "forbidden"
		}
		return core.SchedulerCall{Stream: core.StreamID(stream), Call: call, Forbidden: reasons}
	}
	effects := sim.world.step(newEvent())
	sim.twin.step(newEvent())
	sim.checkEffects(effects)
}

// partsOf returns the parts of a call that can be forbidden: its operations and their tasks.
func partsOf(accept *scheduler.Call_Accept) (parts []proto.Message) {
	for _, op := range accept.GetOperations() {
		parts = append(parts, op)
		for _, task := range op.GetLaunch().GetTaskInfos() {
			parts = append(parts, task)
		}
		for _, task := range op.GetLaunchGroup().GetTaskGroup().GetTasks() {
			parts = append(parts, task)
		}
	}
	return parts
}

// usableOffers draws an agent, and returns all offers that the framework on stream holds for it.
func (sim *simulation) usableOffers(t *rapid.T, stream string) (agent string, offers []*v1.OfferID) {
	s := sim.world.core.Snapshot().Sort()
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		if string(f.ID) != sim.streams[stream] || len(f.Offers) == 0 {
			continue
		}
		agent = string(f.Offers[rapid.IntRange(0, len(f.Offers)-1).Draw(t, "offer")].Agent)
		for _, o := range f.Offers {
			if string(o.Agent) == agent {
				offers = append(offers, o.ID.Proto())
			}
		}
	}
	return agent, offers
}

// conversions are the operations other than launches, in the notation of world.operation. "(r)" is a
// static reservation for role r, and "(r,)" a dynamic one without a principal. "=one" names a
// persistent volume and "=all,shared" a shared one. Some simulated agents start with both volumes.
var conversions = []string{
	"DESTROY disk(r):10=all,shared", "CREATE disk(r):10=all,shared", "DESTROY disk(r):10=one", "CREATE disk(r):10=one",
	"RESERVE ports(r,):[1-2]", "UNRESERVE ports(r,):[1-2]", "RESERVE cpus(r,):1", "UNRESERVE cpus(r,):1",
	"GROW_VOLUME disk(r):10=one disk(r):5", "SHRINK_VOLUME disk(r):15=one 5", "CREATE_DISK", "UNKNOWN",
}

// operation draws an operation for the offers of an agent.
func (sim *simulation) operation(t *rapid.T, agent string) *v1.Offer_Operation {
	var op *v1.Offer_Operation
	switch rapid.SampledFrom([]string{"tasks", "group", "conversion", "resize"}).Draw(t, "kind") {
	case "tasks":
		tasks := sim.taskInfos(t, agent)
		for _, task := range tasks {
			if rapid.Bool().Draw(t, "custom executor") {
				task.Executor = sim.executorInfo(t, v1.ExecutorInfo_CUSTOM)
				task.Executor.Command, task.Command = task.Command, nil
			}
		}
		op = &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
	case "group":
		op = &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
			Executor: sim.executorInfo(t, v1.ExecutorInfo_DEFAULT), TaskGroup: &v1.TaskGroupInfo{Tasks: sim.taskInfos(t, agent)},
		}}
	case "resize":
		op = sim.world.resizeOperation([]string{
			fmt.Sprintf("t%d", rapid.IntRange(0, numTasks).Draw(t, "task")),
			rapid.SampledFrom([]string{"cpus:0.05", "cpus:2", "cpus:0.2;mem:128", "mem:32", "cpus:100", "ports:[1-2]", "-"}).Draw(t, "size"),
		})
	default:
		words := strings.Fields(rapid.SampledFrom(conversions).Draw(t, "conversion"))
		op = sim.world.operation(words[0], words[1:])
	}
	if rarely(t, "with id") {
		op.Id = &v1.OperationID{Value: proto.String("op")}
	}
	if rarely(t, "incomplete") {
		clearField(t, op)
	}
	return op
}

// clearField clears a random field of m, or of a message within m.
func clearField(t *rapid.T, m proto.Message) {
	r := m.ProtoReflect()
	fields := r.Descriptor().Fields()
	var set []int
	for i := range fields.Len() {
		if r.Has(fields.Get(i)) {
			set = append(set, i)
		}
	}
	if len(set) == 0 {
		return
	}
	switch field := fields.Get(rapid.SampledFrom(set).Draw(t, "field")); {
	case field.Message() == nil || field.IsMap() || rapid.Bool().Draw(t, "whole"):
		r.Clear(field)
	case field.IsList():
		clearField(t, r.Get(field).List().Get(0).Message().Interface())
	default:
		clearField(t, r.Get(field).Message().Interface())
	}
}

func (sim *simulation) taskInfos(t *rapid.T, agent string) (tasks []*v1.TaskInfo) {
	if rarely(t, "wrong agent") {
		agent = "unknown"
	}
	for range rapid.IntRange(1, 3).Draw(t, "tasks") {
		name := fmt.Sprintf("t%d", rapid.IntRange(0, numTasks).Draw(t, "task"))
		tasks = append(tasks, sim.world.taskInfo([]string{name, agent, drawResources(t)}))
	}
	return tasks
}

func (sim *simulation) executorInfo(t *rapid.T, kind v1.ExecutorInfo_Type) *v1.ExecutorInfo {
	return &v1.ExecutorInfo{Type: kind.Enum(), ExecutorId: drawExecutorID(t), Resources: sim.world.parseResources([]string{drawResources(t)})}
}

func drawExecutorID(t *rapid.T) *v1.ExecutorID {
	return executorID(fmt.Sprintf("e%d", rapid.IntRange(0, 2).Draw(t, "executor")))
}

// drawResources draws the resources of a task or an executor. Many of the choices compete for the
// same ports or volumes. "{REV}" marks revocable resources.
func drawResources(t *rapid.T) string {
	return rapid.SampledFrom([]string{
		"cpus:0.5;mem:64", "ports:[1-2]", "ports:[2-3];cpus:0.1", "disk(r):10=all,shared", "disk(r):10=one", "cpus:1", "zones:{a}",
		"ports(r,):[1-2]", "cpus:100", "mem:4096", "ports{REV}:[1-2]", "cpus{REV}:1",
	}).Draw(t, "resources")
}
