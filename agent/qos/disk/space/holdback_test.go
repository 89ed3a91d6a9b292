package space

import (
	"fmt"
	"testing"

	"mezzo/api/ids"
)

func newWorldWithHoldback(free int64) *world {
	w := newWorld(free)
	w.MaxHoldback = 4 * gib
	w.settle()
	return w
}

func (w *world) addFor(tenant string, reserved int64) *container {
	c := w.add(ids.ContainerID(fmt.Sprint(tenant, len(w.containers))), reserved)
	c.Tenant = tenant
	return c
}

// expectRoom checks that a new tenant could create a volume and write to it.
func (w *world) expectRoom(t *testing.T) {
	t.Helper()
	if w.Short || w.free <= gib {
		t.Fatalf("only %d MiB are free: %+v", w.free/mib, w.Decision)
	}
}

// TestOneCallLeavesRoom lets containers of one tenant take all free space whenever they run.
func TestOneCallLeavesRoom(t *testing.T) {
	for _, free := range []int64{6 * gib, 20 * gib, 90 * gib} {
		for _, count := range []int{1, 2, 50} {
			w := newWorldWithHoldback(free + gib)
			db, other := w.addFor("greedy", gib), w.addFor("modest", 0)
			var hogs []*container
			for range count {
				hogs = append(hogs, w.addFor("greedy", 0))
			}
			for range 100 {
				for _, hog := range hogs {
					w.write(hog, 100*gib)
				}
				w.settle()
			}
			w.expectRoom(t)
			w.expect(t, db, Running)
			w.expect(t, other, Running)

			w.free += 10 * gib
			w.settle()
			w.expect(t, hogs[0], Running)
			if w.Holdback != 4*gib || len(w.Barred) > 0 {
				t.Errorf("with more room: %+v", w.Decision)
			}
		}
	}
}

// TestRestartsAreBarred has a service with a small size, which fills its volume at each start and is then killed.
func TestRestartsAreBarred(t *testing.T) {
	w := newWorldWithHoldback(50 * gib)
	w.idle = make(map[string]Use)
	for starts := 0; !w.Barred["greedy"]; starts++ {
		if starts == 10 {
			t.Fatalf("the tenant is not barred: %+v", w.Decision)
		}
		w.idle["greedy"], w.free = Use{Bytes: w.idle["greedy"].Bytes + w.free}, 0
		w.settle()
		w.settle()
	}
	w.expectRoom(t)

	volume := w.idle["greedy"]
	delete(w.idle, "greedy") // the agent measures the volume again
	if w.settle(); !w.Barred["greedy"] {
		t.Error("the tenant may launch again, although its volume is as large as before")
	}
	w.free += volume.Bytes
	if w.settle(); w.Barred["greedy"] {
		t.Error("the tenant is barred, although it has removed its volume")
	}
}

// TestSteadyWriterGetsTheHoldback checks that the holdback costs no tenant any space, and makes no write fail.
func TestSteadyWriterGetsTheHoldback(t *testing.T) {
	w := newWorldWithHoldback(20 * gib)
	for i := range 4 {
		writer := w.addFor(fmt.Sprint("tenant", i), 0)
		for w.States[writer.ID] != Frozen {
			if got := w.write(writer, 64*mib); got < 64*mib && w.States[writer.ID] == Running {
				t.Fatalf("a write has failed: %+v", w.Decision)
			}
			w.settle()
		}
	}
	if w.Holdback != 0 || len(w.Barred) > 0 {
		t.Errorf("at the end: %+v", w.Decision)
	}
}

// TestOtherProgramDrainsDisk checks that no tenant is barred for what a program of the host has taken.
func TestOtherProgramDrainsDisk(t *testing.T) {
	w := newWorldWithHoldback(50 * gib)
	large := w.addFor("large", 0)
	w.write(large, 30*gib)
	large.MeasuredAt, large.Used = w.now, large.real
	for range 20 {
		w.free = 0
		w.settle()
		w.settle()
		w.expect(t, large, Running)
	}
	if !w.Short || len(w.Barred) > 0 {
		t.Errorf("at the end: %+v", w.Decision)
	}
}

// TestFilesDuringMeasurement has a container that creates files faster than the agent can count them.
func TestFilesDuringMeasurement(t *testing.T) {
	w := newWorld(50 * gib)
	hog := w.addFor("greedy", 0)
	hog.real.Files, w.freeInodes = 800_000, 200_000
	hog.MeasuredAt, hog.Used, hog.slow = w.now, hog.real, true
	for range 1000 {
		if w.States[hog.ID] == Running && w.freeInodes > 0 {
			hog.real.Files, w.freeInodes = hog.real.Files+5000, w.freeInodes-5000
		}
		w.settle()
	}
	hog.slow = false
	w.settle()
	w.expect(t, hog, Frozen)
	if w.Short {
		t.Errorf("only %d inodes are free", w.freeInodes)
	}
}

// TestSteadyNeighbourIsNotBarred has a large tenant that grows slowly between the drains of another.
func TestSteadyNeighbourIsNotBarred(t *testing.T) {
	for _, size := range []int64{6 * gib, 7 * gib, 8 * gib} {
		w := newWorldWithHoldback(50 * gib)
		w.idle = make(map[string]Use)
		steady, quiet := w.addFor("large", 0), w.addFor("large", 0)
		w.write(steady, size)
		steady.MeasuredAt, steady.Used = w.now, steady.real
		for !w.Barred["greedy"] && !w.Short {
			w.idle["greedy"], w.free = Use{Bytes: w.idle["greedy"].Bytes + w.free}, 0
			w.settle()
			w.settle()
			for range 10 {
				w.write(steady, 64*mib)
				w.settle()
			}
		}
		if w.Barred["large"] || !w.Barred["greedy"] || w.States[quiet.ID] != Running {
			t.Errorf("with a neighbour of %d GiB, %v are barred, and the states are %v", size/gib, w.Barred, w.States)
		}
	}
}

// TestBarEndsBesideWaitingReservation checks that a tenant may launch again after it has removed its volume, even if another
// tenant's reservation gets all that space.
func TestBarEndsBesideWaitingReservation(t *testing.T) {
	for _, piece := range []int64{100 * gib, 64 * mib} {
		w := newWorldWithHoldback(50 * gib)
		db := w.addFor("other", 30*gib)
		w.idle = make(map[string]Use)
		for !w.Barred["careless"] && !w.Short {
			w.idle["careless"], w.free = Use{Bytes: w.idle["careless"].Bytes + w.free}, 0
			w.settle()
			w.settle()
		}
		w.addFor("other", 40*gib)
		for db.real.Bytes < 25*gib && w.write(db, 64*mib) > 0 {
			db.MeasuredAt, db.Used = w.now, db.real
			w.settle()
		}
		if !w.Barred["careless"] {
			t.Fatalf("the tenant may launch, although it still has its volume: %+v", w.Decision)
		}
		for left := w.idle["careless"].Bytes; left > 0; left -= piece {
			w.idle["careless"], w.free = Use{Bytes: max(0, left-piece)}, w.free+min(left, piece)
			w.settle()
		}
		if w.Barred["careless"] {
			t.Errorf("the tenant is barred, although it has removed its volume: %+v", w.Decision)
		}
	}
}
