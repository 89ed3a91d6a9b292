package agent

// These tests check that a task or executor can't break the agent's stream to the master with too
// much data, even if an earlier release accepted that data and saved it in the checkpoint.
//
// newStoppedAgent (recover_test.go) leaves behind a work_dir and the containers of three tasks:
// "running", "killing", which is in its grace period, and "unacked", whose TASK_RUNNING is not
// acknowledged. Its restart method starts a new agent on that state.

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/api/bounds"
	pb "mezzo/api/checkpoint"
	"mezzo/api/labels"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// rewriteTasks applies change to every task in the stopped agent's checkpoint. A task is stored as
// two records: its description (Task), and its changing state, including its statuses (Life).
func (prev *stoppedAgent) rewriteTasks(change func(*pb.Task, *pb.Life)) {
	prev.t.Helper()
	prev.rewrite(func(records map[string][]byte) (changes []checkpoint.Change) {
		for key, value := range records {
			id, ok := strings.CutPrefix(key, "task/")
			if !ok {
				continue
			}
			task, life := &pb.Task{}, &pb.Life{}
			if proto.Unmarshal(value, task) != nil || proto.Unmarshal(records["life/"+id], life) != nil {
				prev.t.Fatalf("record %s can't be read", key)
			}
			change(task, life)
			for key, m := range map[string]proto.Message{key: task, "life/" + id: life} {
				value, err := proto.Marshal(m)
				if err != nil {
					prev.t.Fatal(err)
				}
				changes = append(changes, checkpoint.Change{Key: key, Value: value})
			}
		}
		return changes
	})
}

// TestLargeRecords checks that an agent whose checkpoint has oversized labels and statuses can still
// reregister, by shortening them. The fake master accepts messages of at most 4 MB, gRPC's default.
func TestLargeRecords(t *testing.T) {
	testenv.NotShort(t, "copies hundreds of MiB")
	prev := newStoppedAgent(t)
	// Each of these fields alone is too large for a message.
	long := strings.Repeat("x", 9<<20)
	prev.rewriteTasks(func(task *pb.Task, life *pb.Life) {
		task.Info.Labels = &v1.Labels{Labels: []*v1.Label{{Key: proto.String("k"), Value: &long}}}
		for _, s := range append(life.Statuses, life.Unacknowledged...) {
			s.Data, s.Message = make([]byte, 17<<20), &long
		}
	})

	// The agent reregisters with all tasks, and resends the pending update, labeled as shortened.
	_, s, states := prev.restart()
	if len(states) != 3 || states["running"] != v1.TaskState_TASK_RUNNING {
		t.Errorf("tasks after the restart: got %v, want all three", states)
	}
	u := s.nextUpdate()
	if string(u.GetStatus().GetUuid()) != string(prev.unackedUUID) || u.GetStatus().GetLabels().GetLabels()[0].GetKey() != labels.Shortened {
		t.Errorf("got %.1000v, want the shortened update that was not acknowledged", u)
	}
	s.ack(u)

	// The stream still works.
	s.kill("running", 0)
	s.expect(v1.TaskState_TASK_KILLED)
}

// TestOutbox checks that a flood of executor messages neither closes the stream nor displaces status
// updates.
func TestOutbox(t *testing.T) {
	// The outbox calls fail to close the stream when it overflows. Nothing drains it in this test.
	ctx, fail := context.WithCancelCause(t.Context())
	o := newOutbox(fail)
	message := &link.FromAgent{Message: &link.FromAgent_ExecutorMessage{
		ExecutorMessage: &link.ExecutorMessage{Data: make([]byte, bounds.Message.Bytes)},
	}}
	for range 2 * maxQueued { // twice the outbox's capacity
		o.send(message)
	}
	const updates = 10_000 // as if that many tasks had an unacknowledged update
	for range updates {
		o.send(&link.FromAgent{Message: &link.FromAgent_StatusUpdate{}})
	}
	if ctx.Err() != nil {
		t.Fatal("the outbox overflowed and closed the stream")
	}
	// The outbox keeps at most maxExecutorBytes of executor messages, and drops the rest.
	if n := len(o.take()); n < updates || n > updates+maxExecutorBytes/bounds.Message.Bytes {
		t.Errorf("%d messages are queued, want all updates and a bounded number of executor messages", n)
	}
}
