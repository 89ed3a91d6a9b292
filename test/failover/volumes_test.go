package failover

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
)

// reserved returns a scalar resource that principal "p" has dynamically reserved for role "r".
func reserved(name string, v float64) *v1.Resource {
	res := scalar(name, v)
	res.Reservations = []*v1.Resource_ReservationInfo{{
		Type: v1.Resource_ReservationInfo_DYNAMIC.Enum(), Role: proto.String("r"), Principal: proto.String("p"),
	}}
	return res
}

// volume returns a persistent volume on reserved disk, mounted at "data" in the sandbox.
func volume(id string, mebibytes float64) *v1.Resource {
	res := reserved("disk", mebibytes)
	res.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: &id, Principal: proto.String("p")},
		Volume:      &v1.Volume{ContainerPath: proto.String("data"), Mode: v1.Volume_RW.Enum()},
	}
	return res
}

// awaitOperation waits until the latest status of an operation has the given state.
func (s *testCluster) awaitOperation(id string, state v1.OperationState) {
	s.t.Helper()
	testenv.Until(s.t, fmt.Sprintf("operation %s is %s", id, state), func() bool {
		ev := s.client.Last(func(ev *wire.Event) bool {
			return ev.GetUpdateOperationStatus().GetStatus().GetOperationId().GetValue() == id
		})
		return ev != nil && ev.GetUpdateOperationStatus().GetStatus().GetState() == state
	})
}

// acceptOperations waits for an offer, and accepts all outstanding offers with ops followed by a
// LAUNCH of tasks. It fills in the tasks' agent ID.
func (s *testCluster) acceptOperations(tasks []*v1.TaskInfo, ops ...*v1.Offer_Operation) {
	s.t.Helper()
	offers := s.client.AwaitOffers(s.t, func(all []*v1.Offer) bool { return len(all) > 0 })
	if len(tasks) > 0 {
		for _, t := range tasks {
			t.AgentId = offers[0].GetAgentId()
		}
		ops = append(ops, schedulertest.Launch(tasks...))
	}
	s.client.Perform(s.t, offers, ops...)
}

// taskWithVolume returns a task that runs command as the user nobody, with the volume "store".
func (s *testCluster) taskWithVolume(id, command string) *v1.TaskInfo {
	return &v1.TaskInfo{
		Name: &id, TaskId: &v1.TaskID{Value: &id}, Command: &v1.CommandInfo{Value: &command, User: proto.String("nobody")},
		Resources: []*v1.Resource{reserved("cpus", 0.1), scalar("mem", 32), volume("store", 64)},
	}
}

// TestVolumes checks that reservations and the data in a persistent volume outlive tasks and an
// agent restart, and that destroying the volume deletes the data. A framework creates the
// reservations and the volume, and an operator removes them.
func TestVolumes(t *testing.T) {
	testenv.Story(t)
	t.Parallel()
	// newTestCluster starts a master, an agent and a framework that records its events.
	s := newTestCluster(t, func(f *v1.FrameworkInfo) {
		f.Roles, f.Principal = []string{"r"}, proto.String("p")
		for _, c := range []v1.FrameworkInfo_Capability_Type{
			v1.FrameworkInfo_Capability_MULTI_ROLE, v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT,
		} {
			f.Capabilities = append(f.Capabilities, &v1.FrameworkInfo_Capability{Type: c.Enum()})
		}
	})

	// One ACCEPT reserves resources, creates the volume and launches a task that writes to it. The
	// UNRESERVE in the same call must fail because no memory is reserved. The other operations still apply.
	id := func(v string) *v1.OperationID { return &v1.OperationID{Value: &v} }
	s.acceptOperations([]*v1.TaskInfo{s.taskWithVolume("writer", "echo kept > data/file")},
		&v1.Offer_Operation{Type: v1.Offer_Operation_RESERVE.Enum(), Id: id("reserve"), Reserve: &v1.Offer_Operation_Reserve{
			Resources: []*v1.Resource{reserved("cpus", 1), reserved("disk", 100)},
		}},
		&v1.Offer_Operation{Type: v1.Offer_Operation_CREATE.Enum(), Id: id("create"),
			Create: &v1.Offer_Operation_Create{Volumes: []*v1.Resource{volume("store", 64)}}},
		&v1.Offer_Operation{Type: v1.Offer_Operation_UNRESERVE.Enum(), Id: id("invalid"),
			Unreserve: &v1.Offer_Operation_Unreserve{Resources: []*v1.Resource{reserved("mem", 1)}}},
	)
	s.awaitTask("writer", v1.TaskState_TASK_FINISHED)
	s.awaitOperation("reserve", v1.OperationState_OPERATION_FINISHED)
	s.awaitOperation("create", v1.OperationState_OPERATION_FINISHED)
	s.awaitOperation("invalid", v1.OperationState_OPERATION_ERROR)
	dir := filepath.Join(s.work, "volumes", "roles", "r", "store")
	if b, err := os.ReadFile(filepath.Join(dir, "file")); err != nil || string(b) != "kept\n" {
		t.Errorf("the volume has %q, %v", b, err)
	}

	// After an agent restart, the volume is offered again and a new task can read the data. Offers
	// from before the restart are stale.
	s.agent.Kill()
	s.client.TakeOffers()
	s.agent.Start()
	testenv.Until(t, "the agent is offered again, with its volume", func() bool {
		for _, o := range s.client.Offers() {
			for _, r := range o.GetResources() {
				if r.GetDisk().GetPersistence().GetId() == "store" && r.GetScalar().GetValue() == 64 {
					return true
				}
			}
		}
		return false
	})
	s.acceptOperations([]*v1.TaskInfo{s.taskWithVolume("reader", "grep -q kept data/file && exec sleep 1000")})
	st := s.awaitTask("reader", v1.TaskState_TASK_RUNNING)

	// operator sends this call to the master's operator API and returns the HTTP status:
	// {"type": callType, payloadKey: {"agent_id": …, resourcesKey: resources}}
	operator := func(callType, payloadKey, resourcesKey string, resources ...*v1.Resource) int {
		t.Helper()
		return masterCall(t, s.master, callType, payloadKey,
			object{"agent_id": object{"value": st.GetAgentId().GetValue()}, resourcesKey: resources})
	}
	// An operator cannot destroy the volume while a task uses it.
	if code := operator("DESTROY_VOLUMES", "destroy_volumes", "volumes", volume("store", 64)); code < 400 {
		t.Errorf("destroying a volume that is in use: status %d, want an error", code)
	}

	// Once the task is killed, the operator can destroy the volume and unreserve the resources.
	if err := s.client.Kill(t.Context(), st.GetTaskId(), st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("reader", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the volume can be destroyed", func() bool {
		return operator("DESTROY_VOLUMES", "destroy_volumes", "volumes", volume("store", 64)) == http.StatusAccepted
	})
	testenv.Until(t, "the volume's data is deleted", func() bool {
		entries, err := os.ReadDir(filepath.Dir(dir))
		return err == nil && len(entries) == 0
	})
	testenv.Until(t, "the resources can be unreserved", func() bool {
		return operator("UNRESERVE_RESOURCES", "unreserve_resources", "resources",
			reserved("cpus", 1), reserved("disk", 100)) == http.StatusAccepted
	})
	if code := operator("UNRESERVE_RESOURCES", "unreserve_resources", "resources", reserved("cpus", 1)); code != http.StatusConflict {
		t.Errorf("unreserving the resources a second time: status %d, want 409", code)
	}
}
