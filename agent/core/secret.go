package core

import (
	"google.golang.org/protobuf/proto"

	"mezzo/agent/launch"
	"mezzo/agent/task"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/secrets"
)

// The values of secrets are in memory only, from the arrival of a task until its container runs, or until
// its executor has it. They are in no record, message to a master or log. If the agent restarts in between,
// they are gone: the task ends without having run, and its framework launches it again.

// forgotten is the status message of a task whose secrets were lost in a restart.
const forgotten = "The agent restarted before the task started, and it saves no secrets. Launch the task again"

// valuesOf returns the secrets that came with a task. It is never nil.
func valuesOf(list []*link.Secret) secrets.Values {
	values := make(secrets.Values, len(list))
	for _, s := range list {
		values[s.GetKey()] = s.GetValue()
	}
	return values
}

// loseForgotten ends a task whose secrets are gone.
func (c *Core) loseForgotten(e *entry) {
	c.step(e, task.Lost{End: task.End{
		State: c.dropped(e.framework), Reason: v1.TaskStatus_REASON_AGENT_RESTARTED.Enum(), Message: forgotten,
	}})
}

// forExecutor returns a task as its executor gets it, with the values of its secrets. It returns nil if they
// are gone.
func (e *entry) forExecutor(x *v1.ExecutorInfo) *v1.TaskInfo {
	info := proto.CloneOf(e.info)
	info.Executor = nil
	if e.secrets == nil && len(secrets.All(info)) > 0 {
		return nil
	}
	e.secrets.Restore(info)
	info.Executor = x
	return info
}

// secretsIn returns the values in the description of a container that a caller launches.
func secretsIn(l *launch.Nested) secrets.Values {
	values := secrets.Values{}
	values.Withhold(l.Command, "the command")
	values.Withhold(l.Container, "the container")
	return values
}
