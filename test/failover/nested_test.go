package failover

import (
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// TestNested checks that nested and standalone containers, launched through the agent's operator
// API, run with their own images, survive a SIGKILL of the agent and report their exit status.
func TestNested(t *testing.T) {
	t.Parallel()
	// newTestCluster starts a master, an agent and a framework that records its events.
	s := newTestCluster(t)
	// Launch a task whose container is the parent of the nested containers.
	s.accept(func(o *v1.Offer) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{{
			Name: proto.String("parent"), TaskId: &v1.TaskID{Value: proto.String("parent")}, AgentId: o.GetAgentId(),
			Command: &v1.CommandInfo{Value: proto.String("sleep 1000")}, Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
		}}}}
	})
	st := s.awaitTask("parent", v1.TaskState_TASK_RUNNING)
	parentID := object{"value": st.GetContainerStatus().GetContainerId().GetValue()}
	nestedID := func(name string) object { return object{"value": name, "parent": parentID} }
	standaloneID := object{"value": "standalone"}
	image := object{"type": "MESOS", "mesos": object{"image": object{"type": "DOCKER", "docker": object{"name": s.image}}}}
	launch := func(id object, command string) {
		t.Helper()
		if code, _ := s.agentCall(object{"type": "LAUNCH_CONTAINER", "launch_container": object{
			"container_id": id, "command": object{"value": command, "shell": true}, "container": image,
		}}); code != 200 {
			t.Fatalf("launch %v: %d", id, code)
		}
	}
	wait := func(id object) object {
		t.Helper()
		code, answer := s.agentCall(object{"type": "WAIT_CONTAINER", "wait_container": object{"container_id": id}})
		if code != 200 {
			t.Fatalf("wait for %v: %d", id, code)
		}
		result, _ := answer["wait_container"].(object)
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
	// Each container has one containerd shim. The parent and three others are still running.
	if n := len(shimPIDs(s.work)); n < 4 {
		t.Errorf("%d containers, want at least 4", n)
	}

	// The restarted agent must still know the running containers and the exit status of "quick".
	// LAUNCH_CONTAINER answers 202 instead of 200 if the container is already running.
	s.agent.Kill()
	s.agent.Start()
	testenv.Until(t, "the agent is back", func() bool {
		code, _ := s.agentCall(object{"type": "GET_HEALTH"})
		return code == 200
	})
	if code, _ := s.agentCall(object{"type": "LAUNCH_CONTAINER", "launch_container": object{
		"container_id": standaloneID, "command": object{"value": "sleep 1000"},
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
		if code, _ := s.agentCall(object{"type": "KILL_CONTAINER",
			"kill_container": object{"container_id": containerID, "signal": signal}}); code != 200 {
			t.Errorf("kill %s: %d", id, code)
		}
		if result := wait(containerID); result["exit_status"] != want {
			t.Errorf("%s ended with %v, want status %v", id, result, want)
		}
		if code, _ := s.agentCall(object{"type": "REMOVE_CONTAINER", "remove_container": object{"container_id": containerID}}); code != 200 {
			t.Errorf("remove %s: %d", id, code)
		}
	}

	// Killing the parent task also removes "sleeper", which is still running inside it.
	if err := s.client.Kill(t.Context(), st.GetTaskId(), st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("parent", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "no container is left", func() bool { return len(shimPIDs(s.work)) == 0 })
}
