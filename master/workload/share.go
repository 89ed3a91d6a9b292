package workload

import (
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

const (
	// maxShared limits the messages that a sharer remembers, and maxSharedBytes the encoded size of each.
	maxShared      = 1 << 15
	maxSharedBytes = 512
)

// sharer lets the tasks that agents report share the equal parts of their descriptions. A decoded message takes about
// ten times its encoded size, and the replicas of a service differ in little but their IDs. The zero value is ready to use.
type sharer struct {
	messages map[string]proto.Message // by the name of their type, followed by their encoding
	key      []byte                   // reused for each lookup
}

// shareParts replaces parts of a reported task with equal ones that other tasks have. Its IDs must be set.
func (s *sharer) shareParts(t *v1.Task) {
	t.FrameworkId = share(s, t.FrameworkId)
	t.Labels = share(s, t.Labels)
	t.Container = share(s, t.Container)
	t.HealthCheck = share(s, t.HealthCheck)
	for i, r := range t.Resources {
		t.Resources[i] = share(s, r)
	}
	for _, status := range t.Statuses {
		if status.GetAgentId().GetValue() == t.AgentId.GetValue() {
			status.AgentId = t.AgentId
		}
		if status.GetTaskId().GetValue() == t.TaskId.GetValue() {
			status.TaskId = t.TaskId
		}
	}
}

// share returns an earlier message that is equal to m, or else m, which may be nil.
func share[M proto.Message](s *sharer, m M) M {
	reflected := m.ProtoReflect()
	if !reflected.IsValid() {
		return m
	}
	key := append(append(s.key[:0], reflected.Descriptor().FullName()...), 0)
	key, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.MarshalAppend(key, m)
	if err != nil || len(key) > maxSharedBytes {
		return m
	}
	s.key = key
	if earlier, ok := s.messages[string(key)].(M); ok {
		return earlier
	}
	if s.messages == nil || len(s.messages) == maxShared {
		s.messages = map[string]proto.Message{}
	}
	s.messages[string(key)] = m
	return m
}
