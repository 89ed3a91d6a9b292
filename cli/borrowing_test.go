package cli_test

import (
	"strings"
	"testing"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// borrowingCluster has an agent with a borrower and idle capacity, one with nothing idle, and one that does not lend.
func borrowingCluster(t *testing.T) *cluster {
	agent := func(id ids.AgentID, lends bool, idle, used string) core.Agent {
		return core.Agent{
			ID: id, Info: &v1.AgentInfo{Id: id.Proto(), Hostname: new("h" + string(id))}, Connected: true, Lends: lends,
			Total: resources.MustParse("cpus:4;mem:4096;" + idle), Used: resources.MustParse(used),
			Usage: &usage.NodeUsage{Cpu: &usage.CPU{RateCpus: new(1.5)}, Memory: &usage.Memory{WorkingSetBytes: new(uint64(1 << 30))}},
		}
	}
	task := func(id ids.TaskID, size string, state v1.TaskState, reason v1.TaskStatus_Reason) *workload.Task {
		return &workload.Task{
			ID: id, Framework: "f", Agent: "1", Info: &v1.Task{}, Resources: resources.MustParse(size).Allocated("*"), State: state,
			Statuses: []*v1.TaskStatus{{State: &state, Reason: &reason}},
			Usage:    &usage.ContainerUsage{Cpu: &usage.CPU{UsageMicros: new(uint64(90e6))}},
		}
	}
	const owner, borrower, running = "cpus:3;mem:3072", "cpus{REV}:2;mem{REV}:512", v1.TaskState_TASK_RUNNING
	c := newCluster(t)
	s := &core.Snapshot{
		Agents: []core.Agent{
			agent("1", true, "cpus{REV}:3;mem{REV}:2560", owner+";"+borrower), agent("2", true, "", ""), agent("3", false, "", ""),
		},
		Frameworks: []core.FrameworkView{{
			Framework: core.Framework{ID: "f", Connected: true, Info: &v1.FrameworkInfo{}},
			Tasks:     []*workload.Task{task("db", owner, running, 0), task("job", borrower, running, 0)},
			Completed: []*workload.Task{task("lost", borrower, v1.TaskState_TASK_GONE, v1.TaskStatus_REASON_CONTAINER_PREEMPTED)},
		}},
	}
	s.Agents[0].Offered = resources.MustParse("cpus{REV}:1")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.snapshot = s
	return c
}

// TestBorrowing checks that the commands show reserved, used, borrowed and idle capacity, and the cost of preemptions.
func TestBorrowing(t *testing.T) {
	c := borrowingCluster(t)
	const cost = "1 preemption in the last hour cost 1m30s of CPU time"
	for command, lines := range map[string][]string{
		"agents": {
			"DISK USED BORROWED IDLE AGE AGENT h1 - ACTIVE 3/4 3GiB/4GiB 0B/0B 1.5,1GiB 2,512MiB 1,2GiB - 1",
			"h2 - ACTIVE 0/4 0B/4GiB 0B/0B 1.5,1GiB 0 0 - 2", "h3 - ACTIVE 0/4 0B/4GiB 0B/0B 1.5,1GiB 0 off - 3", cost,
		},
		"agents -o json": {`"idle": { "cpus": 1, "mem_bytes": 2147483648`, `"preempted": { "tasks": 1, "cpu_seconds": 90 }`},
		"top": {
			"(total) 12 3 4.5 2 1 12GiB 3GiB 3GiB 512MiB 2GiB - -", "h2 4 0 1.5 0 0 4GiB 0B 1GiB 0B 0B", "h3 4 0 1.5 0 off 4GiB 0B 1GiB 0B off",
			cost, "AGENT CAPACITY", "h1 reserved job RUNNING", "h1 borrowed",
		},
		"ps":           {"3 3GiB h1 reserved", "2 512MiB h1 borrowed"},
		"frameworks":   {"3 3GiB 2,512MiB"},
		"describe job": {"cpus:2 mem:512MiB (borrowed)"},
		"describe h1":  {"Reserved: cpus:3 mem:3GiB Used: cpus:1.5 mem:1GiB Borrowed: cpus:2 mem:512MiB Idle: cpus:1 mem:2GiB", cost},
		"describe h2":  {"Idle: nothing"},
		"describe h3":  {"Idle: the agent lends no idle capacity"},
	} {
		r := c.run(strings.Fields(command)...)
		for _, line := range lines {
			if !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), " "), line) {
				t.Errorf("mezzo %s lacks %q: %v\n%s%s", command, line, r.err, r.stdout, r.stderr)
			}
		}
	}
}
