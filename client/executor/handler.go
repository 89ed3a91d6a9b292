package executor

import (
	"context"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
)

// Handler holds the callbacks that Run calls for the agent's events. Events with a nil callback are
// ignored, except that if Launch or LaunchGroup is nil, the tasks fail with TASK_ERROR.
//
// Callbacks run one at a time, so they must return promptly. Wait for tasks in separate goroutines.
// A callback's context is canceled when Run returns.
//
// If a callback fails, Run returns its error. The exception is an error of class ErrDisconnected,
// which is only logged because Run resubscribes anyway.
type Handler struct {
	// Subscribed is called at the start of every subscription.
	Subscribed func(context.Context, *wire.Event_Subscribed) error
	// Disconnected receives the reason why a subscription ended. Then Run subscribes
	// again, or Shutdown follows.
	Disconnected func(context.Context, error) error
	// Launch starts a task. Report its states with Client.Update.
	Launch func(context.Context, *v1.TaskInfo) error
	// LaunchGroup starts a task group. If one of its tasks fails, the others must be killed.
	LaunchGroup func(context.Context, *v1.TaskGroupInfo) error
	// Kill terminates a task. The task may have ended already, or may never have been launched.
	Kill func(context.Context, *wire.Event_Kill) error
	// Acknowledged receives each status update that the agent has saved.
	Acknowledged func(context.Context, *v1.TaskStatus) error
	// Message receives data from the scheduler.
	Message func(context.Context, []byte) error
	// Error receives the agent's reason for ending the stream.
	Error func(context.Context, string) error
	// Shutdown must kill all tasks and report their terminal states with Client.Update before it
	// returns. It is the last callback, and is called when the agent requests a shutdown, rejects
	// the executor, or is lost. Its context expires shortly before the grace period does, and Run
	// then returns even if Shutdown has not.
	Shutdown func(context.Context) error
}

// invocation is a Handler callback, bound to its argument and waiting to be called.
type invocation struct {
	f      func(context.Context) error // nil if the Handler has no such function
	launch bool                        // f is Launch or LaunchGroup, and is skipped once a shutdown has begun
}

// bind returns the invocation f(arg).
func bind[T any](f func(context.Context, T) error, arg T) invocation {
	if f == nil {
		return invocation{}
	}
	return invocation{f: func(ctx context.Context) error { return f(ctx, arg) }}
}
