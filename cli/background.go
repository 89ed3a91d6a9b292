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
	"mezzo/cli/volume"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// `mezzo run --detach` returns even if no agent has enough free resources yet. The master has no
// task queue, so some process must stay subscribed to accept a later offer. The command therefore
// hands over to a background copy of itself (`mezzo run --continue`), which resubscribes with the
// same framework ID. If that process dies, for example because the machine reboots, the master
// removes the framework and the task is no longer listed as waiting. A task that is listed as
// waiting thus always has a process that will launch it.

// defaultWait is how long a detached run waits for an offer before it continues in the
// background.
const defaultWait = 3 * time.Second

// errHandedOver is the cancellation cause that tells runFramework.run to start the background
// process.
var errHandedOver = errors.New("continues in the background")

// handover describes the run that the background process takes over. It is passed as JSON on stdin,
// because command-line arguments are visible to every user of the machine.
type handover struct {
	Framework string // framework ID
	Name      string
	Role      string
	Revocable bool
	GPUs      string `json:",omitempty"` // the value of --gpus
	Group     bool   // the tasks form a task group
	Network   []byte `json:",omitempty"` // a mesos.v1.ContainerInfo with the networks of a group
	Tasks     []handoverTask
}

// handoverTask is the serialized form of a taskRequest.
type handoverTask struct {
	Info  []byte             // a mesos.v1.TaskInfo
	Want  map[string]float64 // amounts by resource name
	Claim *volume.Claim
}

// maxHandoverBytes limits the size of an encoded handover. The largest part is the file of a task group.
const maxHandoverBytes = 4 * maxGroupBytes

// StartedLine is what the background process prints once it has subscribed.
const StartedLine = "started"

// handOverAfterWait stops a detached run with errHandedOver if its tasks have not been launched
// after --wait, unless the user has interrupted it. Once f.handedOver is set, this process launches
// nothing. Both decisions are made under f.mu, so the two processes never both launch the tasks.
func (f *runFramework) handOverAfterWait(ctx context.Context) {
	if !f.detach || f.inBackground || f.d.Background == nil {
		return
	}
	if pause.For(ctx, f.wait) != nil {
		return // the run ended first
	}
	for ctx.Err() == nil {
		f.mu.Lock()
		subscribed, launched := f.client.FrameworkID() != nil, len(f.members) > 0
		f.handedOver = subscribed && !launched && f.interruptCount == 0
		handed := f.handedOver
		f.mu.Unlock()
		if handed {
			f.stop(errHandedOver)
			return
		}
		_ = pause.For(ctx, followInterval) // keep polling, because an accepted offer may turn out to be rescinded
	}
}

// encodeHandover encodes the handover for the background process.
func (f *runFramework) encodeHandover() ([]byte, error) {
	h := handover{
		Framework: f.client.FrameworkID().GetValue(), Name: f.req.name, Role: f.role, Revocable: f.req.revocable, Group: f.req.group(),
		GPUs: f.gpus,
	}
	if c := f.req.executor.GetContainer(); c != nil {
		var err error
		if h.Network, err = proto.Marshal(c); err != nil {
			return nil, err
		}
	}
	for _, p := range f.req.parts {
		info, err := proto.MarshalOptions{AllowPartial: true}.Marshal(p.task) // the required agent_id is not known yet
		if err != nil {
			return nil, err
		}
		h.Tasks = append(h.Tasks, handoverTask{Info: info, Want: p.want, Claim: p.claim})
	}
	return json.Marshal(h)
}

// handOver starts the background process and prints the tasks' IDs.
func (f *runFramework) handOver() error {
	ctx, cancel := context.WithTimeout(context.Background(), liveness.CallTimeout)
	defer cancel()
	why := f.whyWaiting(ctx)
	if f.ioErr != nil { // whyWaiting has found that the volumes need the user's decision
		return f.ioErr
	}
	text, err := f.encodeHandover()
	if err == nil {
		err = f.d.Background(append([]string{"run", "--continue"}, f.op.pinnedFlags()...), text)
	}
	if err != nil {
		// No process will launch the tasks, so tear the framework down. If that fails too, the
		// master removes it later.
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
	if h.Group && len(h.Network) > 0 {
		req.executor.Container = &v1.ContainerInfo{}
		if err := proto.Unmarshal(h.Network, req.executor.Container); err != nil {
			return err
		}
	}
	for _, t := range h.Tasks {
		p := taskRequest{task: &v1.TaskInfo{}, want: t.Want, claim: t.Claim}
		if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(t.Info, p.task); err != nil {
			return err
		}
		req.parts = append(req.parts, p)
	}
	s := &runSpec{role: h.Role, revocable: h.Revocable, quiet: true, detach: true}
	s.devices.gpus = h.GPUs
	f, err := newRunFramework(ctx, d, o, s, req)
	if err != nil {
		return err
	}
	f.inBackground = true
	_, err = f.run(ctx)
	return err
}
