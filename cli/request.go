package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/cli/volume"
	"mezzo/client/scheduler"
)

// runSpec is the command line of `mezzo run`, not parsed yet.
type runSpec struct {
	taskSpec
	network         networkSpec
	role, groupFile string
	principal       *string // that of the team; nil for a framework's login
	quiet, detach   bool
	wait            time.Duration // how long to wait for free resources, before a detached run continues in the background
	masterTimeout   time.Duration // how long the run survives without a leader; 0 means forever
	hostFiles       bool          // run on the agent's own files if there is no image
	revocable       bool          // use CPUs that the agent may take back
}

// request describes what `mezzo run` launches: a single task or a task group. It is built from a
// runSpec, and runFramework matches it against offers.
type request struct {
	framework *v1.FrameworkID // set only in the background process of a detached run, which resubscribes with this ID
	name      string
	executor  *v1.ExecutorInfo // executor of a task group; nil for a single task
	parts     []taskRequest    // one per task
	// revocable means that the agent may take the tasks' CPUs back.
	revocable bool
	// interactive means that this process's stdin goes to the task.
	interactive bool
}

// taskRequest is a task that has no agent yet, and the resources that it needs from an offer.
type taskRequest struct {
	task  *v1.TaskInfo
	want  map[string]float64 // amounts by resource name; mem and disk are in MiB
	claim *volume.Claim      // its persistent volumes; nil if it has none, and in a group
}

// request builds the request that s describes. lookup returns the value of an environment variable.
func (s *runSpec) request(lookup func(string) string) (*request, error) {
	network, networkErr := s.network.parse(s.name) // first, because parseTask makes up a missing name
	r, err := s.parseTasks(lookup)
	if err := errors.Join(err, networkErr); err != nil {
		return nil, err
	}
	return r, r.applyNetwork(network)
}

// parseTasks is request without the network.
func (s *runSpec) parseTasks(lookup func(string) string) (*request, error) {
	if s.groupFile != "" {
		r, err := readGroup(s.groupFile)
		if err != nil {
			return nil, err
		}
		if !s.hostFiles {
			if err := checkGroupImages(s.groupFile, r.parts); err != nil {
				return nil, err
			}
		}
		r.revocable = s.revocable
		r.assignTaskIDs()
		return r, nil
	}
	p, err := s.parseTask(lookup)
	if err != nil {
		return nil, err
	}
	r := &request{name: p.task.GetName(), parts: []taskRequest{p}, revocable: s.revocable, interactive: s.interactive}
	r.assignTaskIDs()
	return r, nil
}

// take selects resources from o for each task, and reports whether o is large enough for all of
// them.
func (r *request) take(o *v1.Offer) ([][]*v1.Resource, bool) {
	if r.revocable {
		return scheduler.TakeRevocable(o, r.wants()...)
	}
	return scheduler.TakeAll(o, r.wants()...)
}

// singleTaskFlags lists the flags that describe a single task and therefore conflict with --group.
var singleTaskFlags = []string{"stdin", "tty", "image", "name", "cpus", "mem", "disk", "cpu-limit", "mem-limit",
	"env", "init", "volume", "volume-size", "new-volumes", "uri", "user", "kill-grace", "timeout",
	"bundle", "secret", "pull-secret", "entrypoint", "pull", "userns", "workdir", "gpus", "device",
	"health-cmd", "health-http", "health-tcp", "health-delay", "health-interval", "health-timeout", "health-grace", "health-failures"}

// check rejects flags that contradict each other, and a command without an image.
func (s *runSpec) check(flags *pflag.FlagSet) error {
	if flags.Changed("wait") && (!s.detach || s.wait < 0) {
		return errors.New("--wait needs --detach and a non-negative duration; without --detach, mezzo run waits until you interrupt it")
	}
	if s.masterTimeout < 0 {
		return fmt.Errorf("--master-timeout %v: can't be negative", s.masterTimeout)
	}
	if s.groupFile == "" {
		return s.checkImageGiven(flags)
	}
	for _, name := range singleTaskFlags {
		if flags.Changed(name) {
			return fmt.Errorf("--%s can't be combined with --group: %s describes the tasks", name, s.groupFile)
		}
	}
	if len(s.command) > 0 {
		return fmt.Errorf("unexpected argument %q: the commands of a group are in %s", s.command[0], s.groupFile)
	}
	return nil
}

// hasTerminal reports whether the task of r has a terminal.
func (r *request) hasTerminal() bool {
	return !r.group() && r.parts[0].task.GetContainer().GetTtyInfo() != nil
}

// group reports whether r is a task group.
func (r *request) group() bool { return r.executor != nil }

// wants returns the resources that each task needs, in the order of r.parts.
func (r *request) wants() []map[string]float64 {
	all := make([]map[string]float64, len(r.parts))
	for i, p := range r.parts {
		all[i] = p.want
	}
	return all
}

// total returns the resources that all tasks need together.
func (r *request) total() map[string]float64 {
	sum := make(map[string]float64)
	for _, p := range r.parts {
		for name, v := range p.want {
			sum[name] += v
		}
	}
	return sum
}

// operation builds the LAUNCH or LAUNCH_GROUP operation for offer o, and also returns the tasks in
// it. res holds each task's resources, as returned by take.
func (r *request) operation(o *v1.Offer, res [][]*v1.Resource) (*v1.Offer_Operation, []*v1.TaskInfo) {
	tasks := make([]*v1.TaskInfo, len(r.parts))
	for i, p := range r.parts {
		t := proto.CloneOf(p.task)
		t.AgentId, t.Resources = o.GetAgentId(), res[i]
		tasks[i] = t
	}
	if !r.group() {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}, tasks
	}
	x := proto.CloneOf(r.executor)
	x.ExecutorId = &v1.ExecutorID{Value: proto.String(newTaskID(r.name))}
	return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
		Executor: x, TaskGroup: &v1.TaskGroupInfo{Tasks: tasks},
	}}, tasks
}
