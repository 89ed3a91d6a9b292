package main

import (
	"context"
	"testing"

	"mezzo/test/harness/native"
)

// These tests count what the master of a small closed cluster allocates. Each limit is about a fifth above the count on a busy machine,
// where more beats fall into the same work. If one fails, `make bench BENCH=scale CLOSED=1 PROFILES=DIR`, or BENCH=services, saves
// profiles that show the cause.
const (
	launchAllocations    = 770
	placementAllocations = 1000
	planAllocations      = 12_500
)

// startMaster returns the leader of a closed cluster, and a context that ends before the master does.
func startMaster(t *testing.T) (context.Context, *master) {
	all, err := newMasters(options{bin: native.Binary(t), closed: true}, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(all.stop)
	lead, err := all.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return t.Context(), lead
}

func checkAllocations(t *testing.T, m *master, what string, limit int64, work operation) {
	t.Helper()
	got, err := m.allocationsOf(work)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s takes %d allocations", what, got)
	if got > limit {
		t.Errorf("that is more than the limit of %d", limit)
	}
}

// TestCostOfLaunch counts a task of a framework from its offer to the acknowledgement of its end.
func TestCostOfLaunch(t *testing.T) {
	ctx, lead := startMaster(t)
	work, err := launches(ctx, options{agents: 100, frameworks: 20}, lead, 2000)
	if err != nil {
		t.Fatal(err)
	}
	checkAllocations(t, lead, "a launch", launchAllocations, work)
}

// TestCostOfServices counts the placement of 1,000 replicas, and a plan that changes one of their 50 services.
// TestCostOfMisfits in orchestrator/core checks how a plan's cost grows.
func TestCostOfServices(t *testing.T) {
	ctx, lead := startMaster(t)
	b, err := startServices(ctx, options{agents: 100}, lead, 0 /* perNetwork */)
	if err != nil {
		t.Fatal(err)
	}
	checkAllocations(t, lead, "a placement", placementAllocations, b.placements(ctx))
	checkAllocations(t, lead, "a plan", planAllocations, b.plans(ctx, 50))
}
