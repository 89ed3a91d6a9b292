package main

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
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
