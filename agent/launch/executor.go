package launch

import (
	"slices"
	"strings"
	"time"

	"mezzo/internal/flags"
)

// executorEnvironment adds the variables that describe an executor and its agent to those of a task.
//
// Source: mesos slave/slave.cpp, executorEnvironment.
func executorEnvironment(env []string, x Executor) []string {
	scheduler := make(map[string]bool) // variables that the scheduler set, which stay
	for _, v := range x.Info.GetCommand().GetEnvironment().GetVariables() {
		scheduler[v.GetName()] = true
	}
	set := func(name, value string) {
		if scheduler[name] {
			return
		}
		env = slices.DeleteFunc(env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") })
		env = append(env, name+"="+value)
	}
	grace := x.Times.ShutdownGrace
	if g := x.Info.GetShutdownGracePeriod(); g != nil {
		grace = time.Duration(g.GetNanoseconds())
	}
	env = slices.DeleteFunc(env, func(kv string) bool {
		return strings.HasPrefix(kv, "MESOS_TASK_ID=") && !scheduler["MESOS_TASK_ID"]
	})
	set("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", flags.FormatDuration(grace))
	set("MESOS_CHECKPOINT", "1") // this agent always checkpoints
	set("MESOS_RECOVERY_TIMEOUT", flags.FormatDuration(x.Times.Recovery))
	set("MESOS_SUBSCRIPTION_BACKOFF_MAX", flags.FormatDuration(x.Times.SubscriptionBackoffMax))
	set("MESOS_HTTP_COMMAND_EXECUTOR", "0")
	if i := strings.LastIndexByte(x.Endpoint, ':'); i > 0 {
		if _, named := x.Environment["LIBPROCESS_IP"]; !named {
			set("LIBPROCESS_IP", strings.Trim(x.Endpoint[:i], "[]"))
		}
		set("LIBPROCESS_PORT", "0")
	}
	return env
}
