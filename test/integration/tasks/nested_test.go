package tasks

import (
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestNested checks that nested and standalone containers, launched through the agent's operator
// API, run with their own images, survive a SIGKILL of the agent and report their exit status.
func TestNested(t *testing.T) {
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	// Launch a task whose container is the parent of the nested containers.
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{{
			Name: proto.String("parent"), TaskId: &v1.TaskID{Value: proto.String("parent")}, AgentId: o.GetAgentId(),
			Command: &v1.CommandInfo{Value: proto.String("sleep 1000")}, Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		}}}}
	})
	st := s.AwaitTask("parent", v1.TaskState_TASK_RUNNING)
	parentID := daemons.Object{"value": st.GetContainerStatus().GetContainerId().GetValue()}
	nestedID := func(name string) daemons.Object { return daemons.Object{"value": name, "parent": parentID} }
	standaloneID := daemons.Object{"value": "standalone"}
	image := daemons.Object{"type": "MESOS", "mesos": daemons.Object{"image": daemons.Object{"type": "DOCKER", "docker": daemons.Object{"name": s.Image}}}}
	launch := func(id daemons.Object, command string) {
		t.Helper()
		if code, _ := s.AgentCall(daemons.Object{"type": "LAUNCH_CONTAINER", "launch_container": daemons.Object{
			"container_id": id, "command": daemons.Object{"value": command, "shell": true}, "container": image,
		}}); code != 200 {
			t.Fatalf("launch %v: %d", id, code)
		}
	}
	wait := func(id daemons.Object) daemons.Object {
		t.Helper()
		code, answer := s.AgentCall(daemons.Object{"type": "WAIT_CONTAINER", "wait_container": daemons.Object{"container_id": id}})
		if code != 200 {
			t.Fatalf("wait for %v: %d", id, code)
		}
		result, _ := answer["wait_container"].(daemons.Object)
		return result
	}

	// Launch three nested containers and a standalone one.
	launch(nestedID("traps-term"), "echo beside; trap 'exit 7' TERM; while :; do sleep 0.1; done")
	launch(nestedID("sleeper"), "sleep 1000")
	launch(nestedID("quick"), "exit 2")
	launch(standaloneID, "sleep 1000")
	// exit_status is a wait(2) status: the exit code times 256, or the number of the fatal signal.
	// JSON numbers are decoded as float64.
	if result := wait(nestedID("quick")); result["exit_status"] != 2*256.0 {
		t.Errorf("container quick: %v, want exit status 512", result)
	}
	// The parent and three others are still running.
	if n := daemons.Containers(s.Work); n < 4 {
		t.Errorf("%d containers, want at least 4", n)
	}

	// The restarted agent must still know the running containers and the exit status of "quick".
	// LAUNCH_CONTAINER answers 202 instead of 200 if the container is already running.
	s.Agent.Kill()
	s.Agent.Start()
	testenv.Until(t, "the agent is back", func() bool {
		code, _ := s.AgentCall(daemons.Object{"type": "GET_HEALTH"})
		return code == 200
	})
	if code, _ := s.AgentCall(daemons.Object{"type": "LAUNCH_CONTAINER", "launch_container": daemons.Object{
		"container_id": standaloneID, "command": daemons.Object{"value": "sleep 1000"},
	}}); code != 202 {
		t.Errorf("launching a container that is already running: %d, want 202", code)
	}
	if result := wait(nestedID("quick")); result["exit_status"] != 2*256.0 {
		t.Errorf("container quick after the restart: %v, want exit status 512", result)
	}

	// On SIGTERM (15), "traps-term" exits with code 7. "standalone" dies of SIGKILL (9).
	for id, signal := range map[string]int{"traps-term": 15, "standalone": 9} {
		containerID, want := nestedID(id), 7*256.0
		if id == "standalone" {
			containerID, want = standaloneID, 9.0
		}
		if code, _ := s.AgentCall(daemons.Object{"type": "KILL_CONTAINER",
			"kill_container": daemons.Object{"container_id": containerID, "signal": signal}}); code != 200 {
			t.Errorf("kill %s: %d", id, code)
		}
		if result := wait(containerID); result["exit_status"] != want {
			t.Errorf("%s ended with %v, want status %v", id, result, want)
		}
		if code, _ := s.AgentCall(daemons.Object{"type": "REMOVE_CONTAINER", "remove_container": daemons.Object{"container_id": containerID}}); code != 200 {
			t.Errorf("remove %s: %d", id, code)
		}
	}

	// Killing the parent task also removes "sleeper", which is still running inside it.
	if err := s.Client.Kill(t.Context(), st.GetTaskId(), st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("parent", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 })
}
