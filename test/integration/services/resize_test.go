package services

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/client"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/test/harness/netns"
)

// resizeFile takes the image, and a number of MiB that is both the reservation and the limit.
const resizeFile = `
name: shop
services:
  db:
    image: %s
    command: [sleep, "100001"]
    network_mode: none
    cpus: 1
    mem_limit: %[2]dm
    mem_reservation: %[2]dm
    deploy: {update_config: {monitor: 200ms}, rollback_config: {monitor: 200ms}}
`

// resizing is the state of TestResize. Each task has one process, which sleeps for a number of seconds of its own.
type resizing struct {
	*netns.Cluster
	t             *testing.T
	master, agent *netns.Host
	agentAPI      *client.Agent
}

// TestResize resizes a service with `mezzo up`, and a task of a framework, while the master and the agent are killed.
// Their processes must keep running, and both daemons must end up with the same sizes. test/e2e checks the cgroups.
func TestResize(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		r := &resizing{Cluster: c, t: t, master: c.Masters[0], agent: c.Agents[0]}
		r.agentAPI = &client.Agent{Daemon: client.Daemon{Addr: r.agent.IP + ":5051", HTTP: logIn(t, c, netns.Principal, c.Secret).HTTP}}
		r.resizeService()
		r.resizeTask()
	})
}

// memoryOf returns the MiB that the task with a name has reserved, or 0 unless they equal its limit.
func memoryOf(tasks []*v1.Task, name string) float64 {
	i := slices.IndexFunc(tasks, func(t *v1.Task) bool { return strings.Contains(t.GetName(), name) })
	if i < 0 {
		return 0
	}
	res, err := resources.FromProto(tasks[i].GetResources())
	if limit := tasks[i].GetLimits()["mem"].GetValue(); err == nil && res.Total("mem").Float() == limit {
		return limit
	}
	return 0
}

func (r *resizing) awaitMaster(name string, memMB float64) {
	r.t.Helper()
	r.Until(fmt.Sprintf("the master has %s with %v MiB", name, memMB), func() bool {
		return memoryOf(r.Get(master.Call_GET_TASKS).GetGetTasks().GetTasks(), name) == memMB
	})
}

// awaitBoth waits until the agent and the master have a task with a size, and checks that the task has kept its process.
func (r *resizing) awaitBoth(name string, memMB float64, process string) {
	r.t.Helper()
	r.Until(fmt.Sprintf("the agent has %s with %v MiB", name, memMB), func() bool {
		resp, err := r.agentAPI.Call(r.t.Context(), &agent.Call{Type: agent.Call_GET_TASKS.Enum()})
		return err == nil && memoryOf(resp.GetGetTasks().GetLaunchedTasks(), name) == memMB
	})
	r.awaitMaster(name, memMB)
	if all := r.agent.Processes("^sleep 10000"); !slices.Contains(strings.Split(all, "\n"), process) {
		r.t.Fatalf("%s has lost its process %q; the agent has:\n%s", name, process, all)
	}
}

// process waits for the process with a command line, and returns its ID and that line.
func (r *resizing) process(command string) (process string) {
	r.Until(command+" runs", func() bool {
		process = strings.TrimSpace(r.agent.Processes("^" + command))
		return process != ""
	})
	return process
}

func (r *resizing) resizeService() {
	up := func(memMB int, flags ...string) string {
		return r.Mezzo(append([]string{"up", "-f", r.Write("compose.yaml", fmt.Sprintf(resizeFile, r.Busybox(), memMB))}, flags...)...)
	}
	up(128)
	process := r.process("sleep 100001")
	r.Expect("the plan", up(256), `~ db +resize to release 2`, `shop/db +healthy +1/1 +2 `)
	r.awaitBoth("db", 256, process)
	r.Expect("the task's view", r.Mezzo("ps", "-o", "json"), fmt.Sprintf(`"mem_bytes": ?%d\b`, 256<<20))

	// The master dies before it has the agent's answer.
	r.agent.Freeze()
	up(192, "-d")
	r.awaitMaster("db", 192)
	r.master.Kill()
	r.agent.Thaw()
	r.master.Start(r.MasterArgs...)
	r.awaitBoth("db", 192, process)
	r.Expect("the services", up(192), `shop/db +healthy +1/1 +3 `)

	r.Mezzo("rollback", "shop/db")
	r.awaitBoth("db", 256, process)
	r.Expect("the events", r.Mezzo("services", "events", "shop"), `is resized to 0.1 CPUs and 256MiB`)
}

func (r *resizing) resizeTask() {
	t, id := r.t, &v1.TaskID{Value: new("own")}
	info := schedulertest.Info("resizer")
	info.Checkpoint, info.FailoverTimeout = new(true), new(3600.0)
	f := schedulertest.Record(t, r.Scheduler(scheduler.Config{Framework: info}))
	awaitFree := func(memMB float64) []*v1.Offer {
		return f.AwaitOffers(t, func(all []*v1.Offer) bool { return schedulertest.Sum(all, "mem") == memMB })
	}
	resize := func(offers []*v1.Offer, memMB float64) {
		size := map[string]float64{"mem": memMB}
		f.Perform(t, offers, scheduler.Resize(id, size, size))
	}
	awaitStatus := func(memMB float64, message string) {
		t.Helper()
		r.Until(fmt.Sprintf("a status has %v MiB and says %q", memMB, message), func() bool {
			return slices.ContainsFunc(f.Statuses("own"), func(s *v1.TaskStatus) bool {
				size, _ := labels.SizeOf(s.GetLabels())
				return size.Mem == memMB && size.MemLimit == memMB && strings.Contains(s.GetMessage(), message)
			})
		})
	}
	const free = 8192 - 256 // beside db
	offers := awaitFree(free)
	f.Perform(t, offers, schedulertest.Launch(&v1.TaskInfo{
		Name: id.Value, TaskId: id, AgentId: offers[0].GetAgentId(), Command: &v1.CommandInfo{Value: new("exec sleep 100002")},
		Resources: []*v1.Resource{schedulertest.Scalar("cpus", 1), schedulertest.Scalar("mem", 64)},
	}))
	f.AwaitLatest(t, "own", v1.TaskState_TASK_RUNNING)
	process := r.process("sleep 100002")

	resize(awaitFree(free-64), 128)
	awaitStatus(128, "Resized")
	resize(nil, 1024)
	awaitStatus(128, "resize refused: the task needs 896 more mem")
	r.awaitBoth("own", 128, process)

	// The agent dies before it has read the request, so the master must return to the old size.
	r.agent.Freeze()
	resize(nil, 32)
	r.awaitMaster("own", 32)
	r.agent.Kill()
	r.agent.Start()
	r.awaitBoth("own", 128, process)

	// Both die after the answer.
	resize(nil, 96)
	awaitStatus(96, "Resized")
	r.master.Kill()
	r.agent.Kill()
	f.TakeOffers()
	r.master.Start()
	r.agent.Start()
	r.awaitBoth("own", 96, process)
	awaitFree(free - 96)
}
