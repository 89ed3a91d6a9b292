package executor

import (
	"context"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
)

// Handler has the functions that Run calls for the agent's events. A function may be
// nil: then its events are ignored, except that without Launch or LaunchGroup such tasks
// end with TASK_ERROR.
//
// The functions must return soon, because the next event is handled only then. Wait for tasks
// in separate goroutines. The context that the functions receive ends with Run.
//
// If a function fails, Run returns its error. There is one exception: an error of class
// ErrDisconnected is only logged, because Run subscribes again anyway.
type Handler struct {
	// Subscribed is called at the start of every subscription.
	Subscribed func(context.Context, *wire.Event_Subscribed) error
	// Disconnected receives the reason why a subscription ended. Then Run subscribes
	// again, or Shutdown follows.
	Disconnected func(context.Context, error) error
	// Launch starts a task. Report its states with Client.Update.
	Launch func(context.Context, *v1.TaskInfo) error
	// LaunchGroup starts tasks that all end when one fails.
	LaunchGroup func(context.Context, *v1.TaskGroupInfo) error
	// Kill ends a task. The task may have ended already, or may never have been launched.
	Kill func(context.Context, *wire.Event_Kill) error
	// Acknowledged receives each status update that the agent has saved.
	Acknowledged func(context.Context, *v1.TaskStatus) error
	// Message receives data from the scheduler.
	Message func(context.Context, []byte) error
	// Error receives the agent's reason for ending the stream.
	Error func(context.Context, string) error
	// Shutdown ends all tasks, reports their ends with Client.Update, and then returns. It
	// is the last function that Run calls: when the agent asks for it, refuses the
	// executor, or is lost. The context ends shortly before the grace period does; then
	// Run returns even if Shutdown has not.
	Shutdown func(context.Context) error
}

// invocation is a call of a Handler's function that is due.
type invocation struct {
	f      func(context.Context) error // nil if the Handler has no such function
	launch bool                        // it launches tasks
}

// bind returns the invocation f(arg).
func bind[T any](f func(context.Context, T) error, arg T) invocation {
	if f == nil {
		return invocation{}
	}
	return invocation{f: func(ctx context.Context) error { return f(ctx, arg) }}
}
