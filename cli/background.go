package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/pause"
)

// `mezzo run --detach` returns even if no agent has enough free resources. Some process has
// to accept a later offer, so the same program continues in the background as the same
// framework. If that process ends early, for example because the machine restarts, the
// master removes the framework and the task is no longer listed as waiting. So a listed
// task always has a process that will launch it.

// defaultWait is how long a detached run waits for an offer before it continues in the
// background.
const defaultWait = 3 * time.Second

var errHandedOver = errors.New("continues in the background")

// handover is the input of the background process: JSON on its stdin, because every user of
// the machine can read a process's arguments.
type handover struct {
	Framework string
	Name      string
	Role      string
	Revocable bool
	Group     bool
	Tasks     []handedTask
}

type handedTask struct {
	Info []byte // a mesos.v1.TaskInfo
	Want map[string]float64
}

// maxHandoverBytes bounds the input. The largest part is the file of a task group.
const maxHandoverBytes = 4 * maxGroupBytes

// StartedLine is what the background process prints once it has subscribed.
const StartedLine = "started"

// waitInBackground ends run with errHandedOver if the tasks were not launched in time.
func (f *runFramework) waitInBackground(ctx context.Context) {
	if !f.detach || f.continued || f.d.Background == nil || pause.For(ctx, f.wait) != nil {
		return
	}
	for ctx.Err() == nil {
		f.mu.Lock()
		f.handed = f.client.FrameworkID() != nil && len(f.members) == 0 && f.interrupted == 0
		handed := f.handed
		f.mu.Unlock()
		if handed {
			f.leave(errHandedOver)
			return
		}
		_ = pause.For(ctx, followInterval) // the master may still rescind the offer that was accepted
	}
}

// text returns the stdin of the background process.
func (f *runFramework) text() ([]byte, error) {
	h := handover{
		Framework: f.client.FrameworkID().GetValue(), Name: f.req.name, Role: f.role, Revocable: f.req.revocable, Group: f.req.group(),
	}
	for _, p := range f.req.parts {
		info, err := proto.MarshalOptions{AllowPartial: true}.Marshal(p.task) // the agent and its resources come with the offer
		if err != nil {
			return nil, err
		}
		h.Tasks = append(h.Tasks, handedTask{info, p.want})
	}
	return json.Marshal(h)
}

// handOver starts the background process and prints the tasks' IDs.
func (f *runFramework) handOver() error {
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	why := f.whyWaiting(ctx)
	text, err := f.text()
	if err == nil {
		err = f.d.Background([]string{"run", "--continue", "--master=" + f.masters}, text)
	}
	if err != nil {
		// If this fails, the master removes the framework later.
		teardown := &master.Call_Teardown{FrameworkId: f.client.FrameworkID()}
		_, _ = f.op.call(ctx, &master.Call{Type: master.Call_TEARDOWN.Enum(), Teardown: teardown})
		return fmt.Errorf("start a background process that waits for resources: %w", err)
	}
	f.warn("waiting in the background: %s", cmp.Or(why, "no offer has come yet"))
	for _, p := range f.req.parts {
		id := p.task.GetTaskId()
		if f.json {
			err = f.op.print(&v1.TaskStatus{TaskId: id, State: v1.TaskState_TASK_STAGING.Enum()})
		} else {
			_, err = fmt.Fprintln(f.d.Stdout, id.GetValue())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// continueRun is the main function of the background process.
func continueRun(ctx context.Context, d Deps, o *options) error {
	text, err := io.ReadAll(io.LimitReader(d.Stdin, maxHandoverBytes))
	if err != nil {
		return err
	}
	var h handover
	if err := json.Unmarshal(text, &h); err != nil || h.Framework == "" {
		return fmt.Errorf("--continue is only for the background process of `mezzo run --detach`: %w",
			errors.Join(err, errors.New("no framework on stdin")))
	}
	req := &request{framework: &v1.FrameworkID{Value: &h.Framework}, name: h.Name, revocable: h.Revocable}
	if h.Group {
		req.executor = groupExecutor()
	}
	for _, t := range h.Tasks {
		p := part{task: &v1.TaskInfo{}, want: t.Want}
		if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(t.Info, p.task); err != nil {
			return err
		}
		req.parts = append(req.parts, p)
	}
	f, err := newRunFramework(d, o, &runSpec{role: h.Role, revocable: h.Revocable, quiet: true, detach: true}, req)
	if err != nil {
		return err
	}
	f.continued = true
	_, err = f.run(ctx)
	return err
}
