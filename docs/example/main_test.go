package main

import (
	"context"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/mesoshttp/clienttest"
)

// TestEnds checks that the framework ends, and counts its failures, however its tasks end.
func TestEnds(t *testing.T) {
	for _, state := range clienttest.EndStates {
		master := clienttest.EndingMaster(t, state)
		var b *batch
		err := clienttest.Start(t, func(ctx context.Context) (err error) {
			b, err = run(ctx, master, "cpus:1", 2, "true")
			return err
		})()
		want := 2
		if state == v1.TaskState_TASK_FINISHED {
			want = 0
		}
		if err != nil || b.failed != want {
			t.Errorf("%v: got %+v, %v; want %d failed tasks", state, b, err, want)
		}
	}
}
