package core_test

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/uploads"
)

// offerIDs expands a script's offer names, such as O1, to IDs such as M-O1. "M" is the ID of the
// master before any failover.
func offerIDs(names []string) (out []*v1.OfferID) {
	// The argument offers=() must give an empty list, so skip empty names.
	for _, n := range slices.DeleteFunc(names, func(n string) bool { return n == "" }) {
		out = append(out, &v1.OfferID{Value: proto.String("M-" + n)})
	}
	return out
}

// filters returns the filters for a command's refuse=SECONDS argument, or nil if it has none.
func filters(a args) *v1.Filters {
	if a.text("refuse", "") == "" {
		return nil
	}
	return &v1.Filters{RefuseSeconds: proto.Float64(a.number("refuse", math.NaN()))}
}

// acceptCommand implements the script command that sends ACCEPT (see TestScripts). Each input line
// adds a task or an operation:
//
//	accept s1 offers=(O0,O1) [refuse=0]
//	task t1 a1 cpus:1;mem:32 [limit=cpus:2] [without=command] [with=executor] [grace=-1] [role=r]
//	group t2 a1 cpus:1
//	pod e cpus:0.1 a1 t2 cpus:1 t3 cpus:2
//	resize t1 cpus:2;mem:64 [limit=mem:128]
//	op RESERVE [id|-] [cpus(r,p):1 disk(r,p):10=volume disk(r,p):10=volume,shared]
//
// Both "pod" and "group" launch a task group. "pod" uses a valid default executor, here with the ID e.
// "group" tests rejection: its executor has no type. Tasks listed after an "op" are launched after that operation.
func acceptCommand(w *world, d *datadriven.TestData) {
	a := argsOf(w, d)
	accept := &scheduler.Call_Accept{OfferIds: offerIDs(a.list("offers")), Filters: filters(a)}
	// launch is the LAUNCH operation that collects "task" lines.
	launch := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
	accept.Operations = append(accept.Operations, launch)
	for _, l := range inputLines(d) {
		switch l[0] {
		case "task":
			if launch == nil {
				launch = &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
				accept.Operations = append(accept.Operations, launch)
			}
			launch.Launch.TaskInfos = append(launch.Launch.TaskInfos, w.taskInfo(l[1:]))
		case "group":
			accept.Operations = append(accept.Operations, &v1.Offer_Operation{
				Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(),
				LaunchGroup: &v1.Offer_Operation_LaunchGroup{
					Executor:  &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: proto.String("e")}},
					TaskGroup: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{w.taskInfo(l[1:])}},
				},
			})
		case "pod": // pod EXECUTOR RESOURCES AGENT, then pairs of TASK RESOURCES
			group := &v1.Offer_Operation_LaunchGroup{
				Executor: &v1.ExecutorInfo{
					Type: v1.ExecutorInfo_DEFAULT.Enum(), ExecutorId: executorID(l[1]), Resources: mustResources(w.t, l[2]),
				},
				TaskGroup: &v1.TaskGroupInfo{},
			}
			for i := 4; i < len(l); i += 2 {
				group.TaskGroup.Tasks = append(group.TaskGroup.Tasks, w.taskInfo([]string{l[i], l[3], l[i+1]}))
			}
			accept.Operations = append(accept.Operations, &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: group})
		case "resize":
			if len(accept.Operations) == 1 && launch != nil && len(launch.Launch.TaskInfos) == 0 {
				accept.Operations = nil
			}
			accept.Operations = append(accept.Operations, w.resizeOperation(l[1:]))
			launch = nil
		case "op": // op TYPE [ID [OPERAND…]], where the ID "-" means none
			op := w.operation(l[1], l[min(len(l), 3):])
			if len(l) > 2 && l[2] != "-" {
				op.Id = &v1.OperationID{Value: proto.String(l[2])}
			}
			accept.Operations = append(accept.Operations, op)
			launch = nil // Later tasks go into a new LAUNCH, after op.
		}
	}
	w.call(d, &scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), FrameworkId: w.framework(firstArg(d)), Accept: accept})
}

// resizeOperation builds a RESIZE_TASK from the words "ID RESOURCES [OPTION…]", as for taskInfo.
func (w *world) resizeOperation(l []string) *v1.Offer_Operation {
	t := w.taskInfo(slices.Insert(slices.Clone(l), 1, "any"))
	resize := &v1.Offer_Operation_ResizeTask{TaskId: t.TaskId, Requests: map[string]*v1.Value_Scalar{}, Limits: t.Limits}
	for _, r := range t.Resources {
		resize.Requests[r.GetName()] = r.Scalar
	}
	return &v1.Offer_Operation{Type: v1.Offer_Operation_RESIZE_TASK.Enum(), ResizeTask: resize}
}

// taskInfo builds a command task from the words "ID AGENT RESOURCES [OPTION…]". RESOURCES is "-" for
// none, or one or more resource strings joined by "+". taskOptions lists the options.
func (w *world) taskInfo(l []string) *v1.TaskInfo {
	t := &v1.TaskInfo{
		Name: proto.String(l[0]), TaskId: taskID(l[0]), AgentId: w.agentID(l[1]),
		Command: &v1.CommandInfo{Value: proto.String("true")},
	}
	if l[2] != "-" {
		t.Resources = w.parseResources(strings.Split(l[2], "+"))
	}
	for _, option := range l[3:] {
		name, value, _ := strings.Cut(option, "=")
		taskOptions[name](w.t, t, value)
	}
	return t
}

// taskOptions maps each option of a "task" line to a function that applies its value to the
// TaskInfo.
var taskOptions = map[string]func(tester, *v1.TaskInfo, string){
	// label=KEY=VALUE adds a label.
	"label": func(_ tester, info *v1.TaskInfo, v string) {
		key, value, _ := strings.Cut(v, "=")
		info.Labels = &v1.Labels{Labels: append(info.GetLabels().GetLabels(), &v1.Label{Key: &key, Value: &value})}
	},
	// directory makes the sandbox a copy of a bundle.
	"directory": func(_ tester, info *v1.TaskInfo, _ string) {
		info.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Volumes: []*v1.Volume{uploads.Bundle{}.Directory()}}
	},
	// internal puts the task into an internal network.
	"internal": func(t tester, info *v1.TaskInfo, _ string) {
		if err := (request.Request{Networks: []request.Network{{Name: "mezzo/back", Internal: true}}}).Apply(info); err != nil {
			t.Fatalf("internal: %v", err)
		}
	},
	// limit=cpus:2 sets a resource limit.
	"limit": func(t tester, info *v1.TaskInfo, v string) {
		name, amount, _ := strings.Cut(v, ":")
		f, err := strconv.ParseFloat(amount, 64)
		if err != nil {
			t.Fatal(err)
		}
		if info.Limits == nil {
			info.Limits = map[string]*v1.Value_Scalar{}
		}
		info.Limits[name] = &v1.Value_Scalar{Value: proto.Float64(f)}
	},
	// time=5m sets a time limit.
	"time": func(t tester, info *v1.TaskInfo, v string) {
		d, err := time.ParseDuration(v)
		if err != nil {
			t.Fatal(err)
		}
		info.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: new(d.Nanoseconds())}
	},
	// without=command removes the command.
	"without": func(_ tester, info *v1.TaskInfo, _ string) { info.Command = nil },
	// with=executor adds an executor that is invalid because it has no command.
	"with": func(_ tester, info *v1.TaskInfo, _ string) {
		info.Executor = &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: proto.String("e")}}
	},
	// executor=ID:RESOURCES replaces the command with a valid custom executor.
	"executor": func(t tester, info *v1.TaskInfo, v string) {
		id, res, _ := strings.Cut(v, ":")
		info.Command = nil
		info.Executor = &v1.ExecutorInfo{
			ExecutorId: executorID(id), Command: &v1.CommandInfo{Value: proto.String("x")}, Resources: mustResources(t, res),
		}
	},
	// job=mezzo.run sets that label, which marks a job.
	"job": func(_ tester, info *v1.TaskInfo, key string) {
		info.Labels = &v1.Labels{Labels: []*v1.Label{{Key: &key}}}
	},
	// notice=5m sets the label labels.DrainNotice.
	"notice": func(_ tester, info *v1.TaskInfo, value string) {
		info.Labels = &v1.Labels{Labels: []*v1.Label{{Key: proto.String(labels.DrainNotice), Value: &value}}}
	},
	// grace=-1 sets an invalid grace period. The value is ignored.
	"grace": func(_ tester, info *v1.TaskInfo, _ string) {
		info.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(-1)}}
	},
	// role=r marks the resources as allocated to r.
	"role": func(_ tester, info *v1.TaskInfo, v string) {
		for _, r := range info.Resources {
			r.AllocationInfo = &v1.Resource_AllocationInfo{Role: proto.String(v)}
		}
	},
	// amount=NaN overwrites the first resource's amount, bypassing the parser's validation.
	"amount": func(t tester, info *v1.TaskInfo, v string) {
		f, err := strconv.ParseFloat(v, 64)
		if err != nil {
			t.Fatal(err)
		}
		info.Resources[0].Scalar.Value = proto.Float64(f)
	},
	// cgroups sets share_cgroups to false, which is valid only in a task group.
	"cgroups": func(_ tester, info *v1.TaskInfo, _ string) {
		info.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), LinuxInfo: &v1.LinuxInfo{ShareCgroups: proto.Bool(false)}}
	},
}
