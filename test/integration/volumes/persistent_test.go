package volumes

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestVolumes checks that reservations and the data in a persistent volume outlive tasks and an
// agent restart, and that destroying the volume deletes the data. A framework creates the
// reservations and the volume, and an operator removes them.
func TestVolumes(t *testing.T) {
	testenv.Story(t)
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t, func(f *v1.FrameworkInfo) {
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
	s.AcceptOperations([]*v1.TaskInfo{s.TaskWithVolume("writer", "echo kept > data/file")},
		&v1.Offer_Operation{Type: v1.Offer_Operation_RESERVE.Enum(), Id: id("reserve"), Reserve: &v1.Offer_Operation_Reserve{
			Resources: []*v1.Resource{daemons.Reserved("cpus", 1), daemons.Reserved("disk", 100)},
		}},
		&v1.Offer_Operation{Type: v1.Offer_Operation_CREATE.Enum(), Id: id("create"),
			Create: &v1.Offer_Operation_Create{Volumes: []*v1.Resource{daemons.Volume("store", 64)}}},
		&v1.Offer_Operation{Type: v1.Offer_Operation_UNRESERVE.Enum(), Id: id("invalid"),
			Unreserve: &v1.Offer_Operation_Unreserve{Resources: []*v1.Resource{daemons.Reserved("mem", 1)}}},
	)
	s.AwaitTask("writer", v1.TaskState_TASK_FINISHED)
	s.AwaitOperation("reserve", v1.OperationState_OPERATION_FINISHED)
	s.AwaitOperation("create", v1.OperationState_OPERATION_FINISHED)
	s.AwaitOperation("invalid", v1.OperationState_OPERATION_ERROR)
	dir := filepath.Join(s.Work, "volumes", "roles", "r", "store")
	if b, err := os.ReadFile(filepath.Join(dir, "file")); err != nil || string(b) != "kept\n" {
		t.Errorf("the volume has %q, %v", b, err)
	}

	// After an agent restart, the volume is offered again and a new task can read the data. Offers
	// from before the restart are stale.
	s.Agent.Kill()
	s.Client.TakeOffers()
	s.Agent.Start()
	testenv.Until(t, "the agent is offered again, with its volume", func() bool {
		for _, o := range s.Client.Offers() {
			for _, r := range o.GetResources() {
				if r.GetDisk().GetPersistence().GetId() == "store" && r.GetScalar().GetValue() == 64 {
					return true
				}
			}
		}
		return false
	})
	s.AcceptOperations([]*v1.TaskInfo{s.TaskWithVolume("reader", "grep -q kept data/file && exec sleep 1000")})
	st := s.AwaitTask("reader", v1.TaskState_TASK_RUNNING)

	// operator sends this call to the master's operator API and returns the HTTP status:
	// {"type": callType, payloadKey: {"agent_id": …, resourcesKey: resources}}
	operator := func(callType, payloadKey, resourcesKey string, resources ...*v1.Resource) int {
		t.Helper()
		return daemons.MasterCall(t, s.Master, callType, payloadKey,
			daemons.Object{"agent_id": daemons.Object{"value": st.GetAgentId().GetValue()}, resourcesKey: resources})
	}
	// An operator cannot destroy the volume while a task uses it.
	if code := operator("DESTROY_VOLUMES", "destroy_volumes", "volumes", daemons.Volume("store", 64)); code < 400 {
		t.Errorf("destroying a volume that is in use: status %d, want an error", code)
	}

	// Once the task is killed, the operator can destroy the volume and unreserve the resources.
	if err := s.Client.Kill(t.Context(), st.GetTaskId(), st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("reader", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the volume can be destroyed", func() bool {
		return operator("DESTROY_VOLUMES", "destroy_volumes", "volumes", daemons.Volume("store", 64)) == http.StatusAccepted
	})
	testenv.Until(t, "the volume's data is deleted", func() bool {
		entries, err := os.ReadDir(filepath.Dir(dir))
		return err == nil && len(entries) == 0
	})
	testenv.Until(t, "the resources can be unreserved", func() bool {
		return operator("UNRESERVE_RESOURCES", "unreserve_resources", "resources",
			daemons.Reserved("cpus", 1), daemons.Reserved("disk", 100)) == http.StatusAccepted
	})
	if code := operator("UNRESERVE_RESOURCES", "unreserve_resources", "resources", daemons.Reserved("cpus", 1)); code != http.StatusConflict {
		t.Errorf("unreserving the resources a second time: status %d, want 409", code)
	}
}
