package loop

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/secrets"
	"mezzo/api/wire/link"
	"mezzo/master/core"
)

// LaunchValues holds the secret values for the launches in one ACCEPT call. A key is the pointer to
// a TaskInfo or TaskGroupInfo, so the core must use the same pointer in its RunTask or RunTaskGroup.
type LaunchValues map[proto.Message]secrets.Values

// addTo returns e with the secret values attached if e launches a task or task group that needs
// them. It copies the message, so the core's original never contains values. Other effects are
// returned unchanged.
func (v LaunchValues) addTo(e core.Effect) core.Effect {
	send, ok := e.(core.SendAgent)
	if !ok || len(v) == 0 {
		return e
	}
	if run := send.Message.GetRunTask(); run != nil && len(v[run.GetTask()]) > 0 {
		send.Message = &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{
			Framework: run.GetFramework(), Task: run.GetTask(), Grant: run.GetGrant(), Proofs: run.GetProofs(), Secrets: toWire(v[run.GetTask()]),
			LeaseFromMillis: run.GetLeaseFromMillis(),
		}}}
	}
	if run := send.Message.GetRunTaskGroup(); run != nil && len(v[run.GetGroup()]) > 0 {
		send.Message = &link.FromMaster{Message: &link.FromMaster_RunTaskGroup{RunTaskGroup: &link.RunTaskGroup{
			Framework: run.GetFramework(), Executor: run.GetExecutor(), Group: run.GetGroup(), Grant: run.GetGrant(),
			Proofs: run.GetProofs(), Secrets: toWire(v[run.GetGroup()]),
		}}}
	}
	return send
}

func toWire(v secrets.Values) (list []*link.Secret) {
	for _, key := range slices.Sorted(maps.Keys(v)) {
		list = append(list, &link.Secret{Key: key, Value: v[key]})
	}
	return list
}
