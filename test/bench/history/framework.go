package history

import (
	"context"
	"errors"
	"fmt"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/client/election"
	"mezzo/client/scheduler"
)

// frameworks runs frameworks that each launch their tasks, and are torn down at once. The master remembers the tasks as killed.
func (f *filler) frameworks(ctx context.Context) error {
	return parallel(1, f.Frameworks, func(n int) error { return f.framework(ctx, f.id("framework", n)) })
}

func (f *filler) framework(ctx context.Context, name string) error {
	detector, err := election.Parse(f.Leader)
	if err != nil {
		return err
	}
	info := &v1.FrameworkInfo{Name: &name, User: new("nobody")}
	if f.Credential != nil {
		info.Principal = f.Credential.Principal
	}
	c, err := scheduler.New(scheduler.Config{Master: detector, Framework: info, TLS: f.TLS, Credential: f.Credential})
	if err != nil {
		return err
	}
	errLaunched := errors.New("the last task runs")
	launched, last := false, fmt.Sprint("task-", f.Tasks-1)
	err = c.Run(ctx, scheduler.Handler{
		Offers: func(ctx context.Context, offers []*v1.Offer) (err error) {
			for _, o := range offers {
				if launched || o.GetHostname() != f.prefix {
					err = errors.Join(err, c.Decline(ctx, nil, o))
					continue
				}
				launched = true
				err = errors.Join(err, c.Launch(ctx, o, tasksOn(o, f.Tasks)...))
			}
			return err
		},
		Update: func(ctx context.Context, s *v1.TaskStatus) error {
			if s.GetState() != v1.TaskState_TASK_RUNNING {
				return fmt.Errorf("a task is in the state %s: %s", s.GetState(), s.GetMessage())
			}
			if s.GetTaskId().GetValue() != last {
				return nil
			}
			if err := c.Teardown(ctx); err != nil {
				return err
			}
			return errLaunched
		},
	})
	if errors.Is(err, errLaunched) {
		return nil
	}
	return err
}

// tasksOn returns n tasks for an offer. Only the last one has the name reportingTask.
func tasksOn(o *v1.Offer, n int) (all []*v1.TaskInfo) {
	for i := range n {
		all = append(all, &v1.TaskInfo{
			Name: new("silent"), TaskId: &v1.TaskID{Value: new(fmt.Sprint("task-", i))}, AgentId: o.AgentId,
			Resources: resources.MustParse("cpus:0.1;mem:32").Proto(), Command: &v1.CommandInfo{Value: new("true")},
		})
	}
	all[n-1].Name = new(reportingTask)
	return all
}

// reportingTask is the name of the only task of such a framework for which the agent sends an update, which saves time.
const reportingTask = "reporting"
