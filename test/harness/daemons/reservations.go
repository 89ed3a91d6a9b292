package daemons

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
)

// Reserved returns a scalar resource that principal "p" has dynamically reserved for role "r".
func Reserved(name string, v float64) *v1.Resource {
	res := schedulertest.Scalar(name, v)
	res.Reservations = []*v1.Resource_ReservationInfo{{
		Type: v1.Resource_ReservationInfo_DYNAMIC.Enum(), Role: proto.String("r"), Principal: proto.String("p"),
	}}
	return res
}

// Volume returns a persistent volume on reserved disk, mounted at "data" in the sandbox.
func Volume(id string, mebibytes float64) *v1.Resource {
	res := Reserved("disk", mebibytes)
	res.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: &id, Principal: proto.String("p")},
		Volume:      &v1.Volume{ContainerPath: proto.String("data"), Mode: v1.Volume_RW.Enum()},
	}
	return res
}

// AwaitOperation waits until the latest status of an operation has the given state.
func (s *Cluster) AwaitOperation(id string, state v1.OperationState) {
	s.T.Helper()
	testenv.Until(s.T, fmt.Sprintf("operation %s is %s", id, state), func() bool {
		ev := s.Client.Last(func(ev *wire.Event) bool {
			return ev.GetUpdateOperationStatus().GetStatus().GetOperationId().GetValue() == id
		})
		return ev != nil && ev.GetUpdateOperationStatus().GetStatus().GetState() == state
	})
}

// AcceptOperations waits for an offer, and accepts all outstanding offers with ops followed by a
// LAUNCH of tasks. It fills in the tasks' agent ID.
func (s *Cluster) AcceptOperations(tasks []*v1.TaskInfo, ops ...*v1.Offer_Operation) {
	s.T.Helper()
	offers := s.Client.AwaitOffers(s.T, func(all []*v1.Offer) bool { return len(all) > 0 })
	if len(tasks) > 0 {
		for _, t := range tasks {
			t.AgentId = offers[0].GetAgentId()
		}
		ops = append(ops, schedulertest.Launch(tasks...))
	}
	s.Client.Perform(s.T, offers, ops...)
}

// TaskWithVolume returns a task that runs command as the user nobody, with the volume "store".
func (s *Cluster) TaskWithVolume(id, command string) *v1.TaskInfo {
	return &v1.TaskInfo{
		Name: &id, TaskId: &v1.TaskID{Value: &id}, Command: &v1.CommandInfo{Value: &command, User: proto.String("nobody")},
		Resources: []*v1.Resource{Reserved("cpus", 0.1), schedulertest.Scalar("mem", 32), Volume("store", 64)},
	}
}
