package executor_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/client/executor"
)

// This example is a complete executor that runs each task's command in a shell.
func Example() {
	cfg, err := executor.FromEnv()
	if err != nil {
		fmt.Fprintln(os.Stderr, err) // not started by an agent
		return
	}
	c, err := executor.New(cfg)
	if err != nil {
		panic(err)
	}
	var running sync.Map // task id → function that kills it
	var tasks sync.WaitGroup
	err = c.Run(context.Background(), executor.Handler{
		Launch: func(ctx context.Context, t *v1.TaskInfo) error {
			taskCtx, kill := context.WithCancel(ctx)
			running.Store(t.GetTaskId().GetValue(), kill)
			tasks.Go(func() {
				report := func(s v1.TaskState) { _ = c.Update(ctx, &v1.TaskStatus{TaskId: t.GetTaskId(), State: &s}) }
				report(v1.TaskState_TASK_RUNNING)
				err := exec.CommandContext(taskCtx, "sh", "-c", t.GetCommand().GetValue()).Run()
				switch {
				case taskCtx.Err() != nil:
					report(v1.TaskState_TASK_KILLED)
				case err != nil:
					report(v1.TaskState_TASK_FAILED)
				default:
					report(v1.TaskState_TASK_FINISHED)
				}
			})
			return nil
		},
		Kill: func(_ context.Context, k *wire.Event_Kill) error {
			if kill, ok := running.Load(k.GetTaskId().GetValue()); ok {
				kill.(context.CancelFunc)()
			}
			return nil
		},
		Shutdown: func(context.Context) error {
			running.Range(func(_, kill any) bool { kill.(context.CancelFunc)(); return true })
			tasks.Wait()
			return nil
		},
	})
	if err != nil {
		panic(err)
	}
}
