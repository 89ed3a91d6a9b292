package main

import (
	"context"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/mesoshttp/clienttest"
)

// TestInterrupted checks that Ctrl-C, which cancels the context, results in exit code 130 (128 +
// SIGINT) rather than success. It needs no master.
func TestInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if code, err := run(ctx, "127.0.0.1:1", 1, []string{"true"}); code != 130 || err != nil {
		t.Errorf("exit code %d, %v; want 130", code, err)
	}
}

// TestRescind checks that, of the offers collected so far for the MPI ranks, only the rescinded one
// is dropped.
func TestRescind(t *testing.T) {
	id := func(s string) *v1.OfferID { return &v1.OfferID{Value: proto.String(s)} }
	p := &program{collected: []*v1.Offer{{Id: id("a")}, {Id: id("b")}}}
	if err := p.rescind(t.Context(), id("a")); err != nil || len(p.collected) != 1 || p.collected[0].GetId().GetValue() != "b" {
		t.Errorf("offers %v, %v; want only b", p.collected, err)
	}
}

// TestTaskFails checks that the framework ends if its task fails while mpiexec waits for the ranks.
func TestTaskFails(t *testing.T) {
	// This mpiexec prints the command of one host, as MPICH's does, and never exits.
	dir := t.TempDir()
	script := "#!/bin/sh\necho 'HYDRA_LAUNCH: proxy --proxy-id 0'\necho HYDRA_LAUNCH_END\nexec sleep 600\n"
	if err := os.WriteFile(dir+"/mpiexec.hydra", []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	master := clienttest.EndingMaster(t, v1.TaskState_TASK_FAILED)
	err := clienttest.Start(t, func(ctx context.Context) error {
		_, err := run(ctx, master, 1, []string{"true"})
		return err
	})()
	if err == nil || !strings.Contains(err.Error(), "host-0 is TASK_FAILED") {
		t.Errorf("got %v, want an error that names the failed task", err)
	}
}
