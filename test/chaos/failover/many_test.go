package failover

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestManyTasks checks that an agent can handle 200 tasks that are launched in one ACCEPT call. The
// agent is killed and restarted three times: while the tasks start, while they run and while they
// are being killed.
func TestManyTasks(t *testing.T) {
	testenv.Long(t)
	const n = 200
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	id := func(i int) string { return fmt.Sprint("many-", i) }
	var agentID *v1.AgentID
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
		agentID = o.GetAgentId()
		for i := range n {
			op.Launch.TaskInfos = append(op.Launch.TaskInfos, &v1.TaskInfo{
				Name: proto.String(id(i)), TaskId: &v1.TaskID{Value: proto.String(id(i))}, AgentId: o.GetAgentId(),
				Command: &v1.CommandInfo{Value: proto.String("sleep 1000")},
				Container: &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Mesos: &v1.ContainerInfo_MesosInfo{
					Image: &v1.Image{Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &s.Image}},
				}},
				Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.01), schedulertest.Scalar("mem", 8)},
			})
		}
		return op
	})
	// countReached returns the number of tasks that have ever reported the given state.
	countReached := func(state v1.TaskState) (count int) {
		for i := range n {
			for _, st := range s.Client.Statuses(id(i)) {
				if st.GetState() == state {
					count++
					break
				}
			}
		}
		return count
	}
	t.Cleanup(func() { // on failure, log the tasks that are neither running nor killed
		if !t.Failed() {
			return
		}
		for i := range n {
			all := s.Client.Statuses(id(i))
			if k := len(all); k == 0 || all[k-1].GetState() != v1.TaskState_TASK_RUNNING && all[k-1].GetState() != v1.TaskState_TASK_KILLED {
				t.Logf("%s: %v", id(i), all)
			}
		}
	})
	restartAgent := func() {
		s.Agent.Kill()
		s.Agent.Start()
	}

	// First restart: while the tasks start. Each wait has its own timeout, so the extra wait for
	// half of the tasks gives a slow machine more time.
	testenv.Until(t, "a quarter of the tasks are running", func() bool { return countReached(v1.TaskState_TASK_RUNNING) >= n/4 })
	restartAgent()
	testenv.Until(t, "half of the tasks are running", func() bool { return countReached(v1.TaskState_TASK_RUNNING) >= n/2 })
	testenv.Until(t, "all tasks are running", func() bool { return countReached(v1.TaskState_TASK_RUNNING) == n })
	if got := daemons.Containers(s.Work); got != n {
		t.Errorf("%d containers for %d tasks", got, n)
	}

	// Second restart: while all tasks run.
	restartAgent()

	// Third restart: while the tasks are being killed.
	for i := range n {
		if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: proto.String(id(i))}, agentID, nil); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Until(t, "a quarter of the tasks are killed", func() bool { return countReached(v1.TaskState_TASK_KILLED) >= n/4 })
	restartAgent()
	testenv.Until(t, "half of the tasks are killed", func() bool { return countReached(v1.TaskState_TASK_KILLED) >= n/2 })
	testenv.Until(t, "all tasks are killed", func() bool { return countReached(v1.TaskState_TASK_KILLED) == n })
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 })
}
