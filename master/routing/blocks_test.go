package routing_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"mezzo/api/wire/routes"
	"mezzo/master/roster"
	"mezzo/network/view"
)

// crowd launches tasks of ann that have no address yet, until a has this many of them.
func (w *world) crowd(a *agent, tasks int) {
	w.t.Helper()
	for i := range tasks {
		if id := fmt.Sprint(a.id, "-", i); w.tasks[id] == nil {
			_, err := w.launch(a, "ann", id, "")
			w.must(err)
		}
	}
	w.settle()
}

// runAt runs a backend of ann's service web at an address, and returns how many addresses the master has refused.
func (w *world) runAt(a *agent, id string, address netip.Addr) (k *task, refused int) {
	w.t.Helper()
	k, err := w.launch(a, "ann", id, "service=web")
	w.must(err)
	k.Local = view.Local{Address: address, Ready: true}
	a.view.SetLocal(k.owner(), k.Local)
	a.number++
	refused = w.send(a, &routes.Report{Number: a.number, Locals: []*routes.Local{k.local()}})
	w.settle()
	return k, refused
}

func (w *world) subnetsOf(a *agent) (all routes.Blocks) {
	for _, s := range w.list().Subnets {
		if s.AgentID == string(a.id) {
			all = append(all, s.Subnet)
		}
	}
	return all
}

// TestBlocksFollowTheTasks follows the further blocks of an agent from its 175th task, through a failover, to its removal.
func TestBlocksFollowTheTasks(t *testing.T) {
	w := newWorld(t, 2, "10.64.0.0/16")
	wide, other := w.agents[0], w.agents[1]
	old := w.run(wide, "ann", "old", "service=web")
	w.run(other, "ann", "client", "")
	w.crowd(wide, 173)
	if got := wide.view.Blocks(); len(got) != 0 {
		t.Fatalf("174 tasks have the blocks %v", got)
	}
	w.crowd(wide, 1023)
	blocks := wide.view.Blocks()
	if addresses := 254 * (1 + len(blocks)); addresses*3/4 < 1024 || len(blocks) != 5 || len(w.subnetsOf(wide)) != 6 {
		t.Fatalf("1,024 tasks have the blocks %v, and the listing has %v", blocks, w.subnetsOf(wide))
	}

	last := blocks[4].Addr()
	for i, address := range []netip.Addr{last, routes.Addr(routes.Number(last) + 255), routes.Addr(routes.Number(last) + 257)} {
		if _, refused := w.runAt(wide, fmt.Sprint("bad", i), address); refused != 1 {
			t.Errorf("a task got %v", address)
		}
	}
	if _, refused := w.runAt(other, "thief", last.Next()); refused != 1 {
		t.Error("an agent got an address in the block of another")
	}
	young, _ := w.runAt(wide, "young", last.Next())
	expectRoutes := func() {
		t.Helper()
		w.expectBackends(other, "web", old, young)
		w.expectBackends(wide, "web", old, young)
		if got := other.kernel[fmt.Sprint("blocks ", wide.view.Config().Subnet)]; got != fmt.Sprint(blocks) || !slices.Equal(wide.view.Blocks(), blocks) {
			t.Fatalf("the agent has %v, and its peer routes %s; want %v", wide.view.Blocks(), got, blocks)
		}
	}
	expectRoutes()

	w.failOver()
	next := w.addAgent()
	w.run(next, "ann", "next", "")
	w.connect(wide)
	w.connect(other)
	w.settle()
	expectRoutes()

	w.remove(wide, roster.Gone)
	w.pass(3, 24*time.Hour)
	if got := w.subnetsOf(wide); len(got) != 0 {
		t.Fatalf("a removed agent keeps %v", got)
	}
	w.crowd(next, 400)
	if got := next.view.Blocks(); !slices.Contains(got, blocks[0]) {
		t.Errorf("the next agent got %v, and not the free %v", got, blocks[0])
	}
}

func TestBlocksWaitForTheUpgrade(t *testing.T) {
	w := newWorld(t, 1, "10.64.0.0/16")
	w.upgrading = true
	w.crowd(w.agents[0], 200)
	if got := w.agents[0].view.Blocks(); len(got) != 0 {
		t.Fatalf("got %v, which an agent of the previous release would not route", got)
	}
	w.upgrading = false
	w.crowd(w.agents[0], 201)
	if got := w.agents[0].view.Blocks(); len(got) != 1 {
		t.Errorf("got %v after the upgrade, want one block", got)
	}
}

// TestBlocksLeaveRoomForAgents has a range of seven subnets, of which two may be further blocks.
func TestBlocksLeaveRoomForAgents(t *testing.T) {
	w := newWorld(t, 5, "10.64.0.0/21")
	w.crowd(w.agents[0], 600)
	if got := w.agents[0].view.Blocks(); len(got) != 2 {
		t.Errorf("got %v, want two blocks", got)
	}
	for _, a := range w.agents[1:] {
		w.run(a, "ann", string(a.id), "")
	}
}

// TestBlocksOutliveTheRegistry checks that running tasks keep their addresses if the masters lose their records, or restore a backup
// in which the block is the subnet of an agent that has been removed since.
func TestBlocksOutliveTheRegistry(t *testing.T) {
	for _, restored := range []bool{false, true} {
		w := newWorld(t, 3, "10.64.0.0/16")
		wide, gone, other := w.agents[0], w.agents[1], w.agents[2]
		w.run(wide, "ann", "first", "")
		old := w.run(gone, "ann", "old", "")
		w.run(other, "ann", "client", "")
		backup := maps.Clone(w.stored)
		w.destroy(old)
		w.remove(gone, roster.Gone)
		w.pass(3, 24*time.Hour)
		w.crowd(wide, 200)
		blocks := routes.Blocks{gone.view.Config().Subnet}
		if !slices.Equal(wide.view.Blocks(), blocks) {
			t.Fatal("the scenario needs a block that was another agent's subnet")
		}
		backend, _ := w.runAt(wide, "backend", blocks[0].Addr().Next())

		w.stored, w.trust, w.cfg.Restored = map[string][]byte{}, true, restored
		if restored {
			w.stored, gone.state = backup, roster.Registered
		}
		w.failOver()
		w.connect(wide)
		w.connect(other)
		w.pass(10, time.Second)
		w.expectBackends(other, "web", backend)
		if !slices.Equal(wide.view.Blocks(), blocks) {
			t.Errorf("restored: %t: the agent has %v, want %v", restored, wide.view.Blocks(), blocks)
		}
	}
}
