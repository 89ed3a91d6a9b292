package failover

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestExecutorDeaths kills executors, their agent, their shims and containerd at random moments. It
// checks that every task reaches exactly one terminal state and that no container is left behind.
// Four executors share the agent, and run tasks that succeed, fail or keep running.
func TestExecutorDeaths(t *testing.T) {
	t.Parallel()
	// The flags -deaths (the number of rounds) and -deaths-seed are defined in agents_test.go.
	seed := *deathsSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-deaths-seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	// The executor runs each task's data as a shell command.
	executorPath := daemons.BuildExecutor(t)
	executors := make([]*v1.ExecutorInfo, 4)
	for i := range executors {
		executors[i] = &v1.ExecutorInfo{
			ExecutorId: &v1.ExecutorID{Value: proto.String(fmt.Sprint("x", i))}, Type: v1.ExecutorInfo_CUSTOM.Enum(),
			Command:   &v1.CommandInfo{Value: proto.String("exec " + executorPath)},
			Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		}
	}
	var agentID *v1.AgentID
	taskCount := 0 // number launched so far; their IDs are t0, t1, …
	// launchSome launches three tasks on a random executor.
	launchSome := func() {
		x := executors[rng.IntN(len(executors))]
		s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
			agentID = o.GetAgentId()
			op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
			for _, data := range []string{"exit 0", "sleep 0.2; exit 3", "sleep 1000"} {
				id := fmt.Sprint("t", taskCount)
				taskCount++
				op.Launch.TaskInfos = append(op.Launch.TaskInfos, &v1.TaskInfo{
					Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Executor: x, Data: []byte(data),
					Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.01), schedulertest.Scalar("mem", 8)},
				})
			}
			return op
		})
	}

	// terminalStates returns the state of each terminated task, and fails the test if a task has two.
	terminalStates := func() map[string]v1.TaskState {
		all := map[string]v1.TaskState{}
		for _, id := range s.Client.Tasks() {
			for _, st := range s.Client.Statuses(id) {
				was, ended := all[id]
				// As in Mesos, a KILL that arrives after the task's end was acknowledged gets the answer that the task is gone.
				isLateAnswer := ended && st.GetState() == v1.TaskState_TASK_GONE && st.GetReason() == v1.TaskStatus_REASON_RECONCILIATION
				if !scheduler.Ended(st.GetState()) || isLateAnswer {
					continue
				}
				if ended && was != st.GetState() {
					t.Errorf("task %s has two terminal states: %v and %v", id, was, st.GetState())
				}
				all[id] = st.GetState()
			}
		}
		return all
	}
	// covered reports whether the run has had both successful and failed tasks.
	covered := func() bool {
		states := slices.Collect(maps.Values(terminalStates()))
		return slices.Contains(states, v1.TaskState_TASK_FINISHED) && slices.Contains(states, v1.TaskState_TASK_FAILED)
	}

	// Each round launches tasks, waits for a random time and injects a random fault. Further rounds follow until the run is covered.
	rounds := *deaths
	for round := 0; round < rounds || !covered() && round < 2*rounds; round++ {
		quick := fmt.Sprint("t", taskCount) // the next task, which exits at once
		launchSome()
		// On a busy machine, each fault would come before the executor has started. So some rounds wait for a result.
		if round%4 == 3 {
			testenv.Until(t, quick+" is terminal", func() bool { return scheduler.Ended(terminalStates()[quick]) })
		}
		<-time.After(time.Duration(rng.Int64N(int64(600 * time.Millisecond))))
		executorProcesses := testenv.Handles(executorPath)
		switch rng.IntN(6) {
		case 0: // executors die while the agent is down
			s.Agent.Kill()
			daemons.KillSome(rng, executorProcesses)
			s.Agent.Start()
		case 1:
			daemons.KillSome(rng, daemons.Shims(s.Work))
		case 2:
			daemons.KillSome(rng, executorProcesses)
			daemons.KillContainerd(t, s.Work)
		case 3:
			s.Agent.Kill()
			s.Agent.Start()
		default:
			daemons.KillSome(rng, executorProcesses)
		}
	}
	// Kill the remaining tasks. KILL is retried because it can be lost if the executor dies just
	// before receiving it.
	nextKill := time.Now()
	testenv.Until(t, "all tasks are terminal", func() bool {
		all := terminalStates()
		if len(all) == taskCount {
			return true
		}
		if time.Now().After(nextKill) {
			nextKill = time.Now().Add(2 * time.Second)
			for i := range taskCount {
				id := fmt.Sprint("t", i)
				if _, ok := all[id]; !ok {
					if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: &id}, agentID, nil); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		return false
	})

	count := map[v1.TaskState]int{}
	for _, state := range terminalStates() {
		count[state]++
	}
	t.Logf("%d tasks: %v", taskCount, count)
	if !covered() {
		t.Error("want at least one finished and one failed task")
	}

	// Executors outlive their tasks, so shut them down before looking for leftovers.
	for _, x := range executors {
		if err := s.Client.Shutdown(t.Context(), x.ExecutorId, agentID); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 && len(testenv.Processes(executorPath)) == 0 })
}
