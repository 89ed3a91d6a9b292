package main

import (
	"context"
	"testing"
	"time"

	"mezzo/test/harness/native"
)

// TestAttach checks that the master accepts more simulated agents than fit into one connection.
func TestAttach(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	addr, _, stop, err := startMaster(ctx, native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	f, err := attach(ctx, addr, 3*streamsPerConn-1)
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	for i, id := range f.ids {
		if id == nil {
			t.Errorf("agent %d got no Welcome", i)
		}
	}
}
