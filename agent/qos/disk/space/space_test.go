package space

import (
	"testing"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
)

const (
	mib  = 1 << 20
	gib  = 1 << 30
	unit = 128 * mib // of a disk of 100 GiB
)

// world is a disk of 100 GiB with an agent that carries out each decision at once.
type world struct {
	Policy
	Decision
	now        time.Time
	free       int64 // in bytes
	freeInodes int64
	containers []*container
	idle       map[string]Use
	quotas     *Quotas
	killed     []ids.ContainerID
}

// container is a Container with its real use.
type container struct {
	Container
	real     Use
	slow     bool // its measurements never end
	inVolume bool // its files outlive it
}

func newWorld(free int64) *world {
	return &world{now: time.Unix(1000, 0), free: free, freeInodes: 1e6}
}

func (w *world) add(id ids.ContainerID, reserved int64) *container {
	c := &container{Container: Container{ID: id, Reserved: reserved}}
	w.containers = append(w.containers, c)
	w.settle()
	return c
}

// write lets a container write up to n bytes, unless it is stopped. It returns how many it got.
func (w *world) write(c *container, n int64) int64 {
	if w.States[c.ID] != Running {
		return 0
	}
	n = min(n, max(0, w.free))
	w.free -= n
	c.real.Bytes += n
	return n
}

func (w *world) step() {
	w.now = w.now.Add(50 * time.Millisecond)
	var all []Container
	for _, c := range w.containers {
		all = append(all, c.Container)
	}
	space := diskspace.Space{Bytes: 100 * gib, FreeBytes: uint64(max(0, w.free)), Inodes: 6e6, FreeInodes: uint64(w.freeInodes)}
	held := w.ReserveFile
	w.Decision = w.Step(w.now, Disk{space, held, w.idle, w.quotas}, all)
	w.free += held - w.ReserveFile
	if w.Evict != "" {
		w.killed = append(w.killed, w.Evict)
	}
}

// settle takes a step, measures the containers as far as the policy asks for it, and takes another.
func (w *world) settle() {
	w.step()
	for _, c := range w.containers {
		if c.MeasuredAt.IsZero() || !c.slow && c.MeasuredAt.Before(w.MeasureAfter) {
			c.MeasuredAt, c.Used, c.Disposable = w.now, c.real, c.real.Bytes
			if c.inVolume {
				c.Disposable = 0
			}
		}
	}
	w.step()
}

func (w *world) expect(t *testing.T, c *container, want State) {
	t.Helper()
	if got := w.States[c.ID]; got != want {
		t.Fatalf("%s has the state %d, want %d: %+v", c.ID, got, want, w.Decision)
	}
}

// TestSizeNeverHarms lets a lone container allocate all that is pledged in one call, beside a borrower that has grown a little. Until
// it is measured, that looks like a disk which is short.
func TestSizeNeverHarms(t *testing.T) {
	for _, size := range []int64{gib, 30 * gib, 36 * gib, 100 * gib} {
		w := newWorld(38 * gib)
		bystander, db := w.add("bystander", 0), w.add("db", size)
		if w.free < 37*gib {
			t.Errorf("with a size of %d GiB, df shows only %d MiB", size/gib, w.free/mib)
		}
		w.write(bystander, 2*unit)
		db.slow = true
		if want := min(size, 36*gib); w.write(db, want) != want {
			t.Errorf("of %d GiB, the container can allocate %d MiB", size/gib, db.real.Bytes/mib)
		}
		for range 10 {
			if w.settle(); w.Short && !w.Unconfirmed || w.States[bystander.ID] == Frozen || len(w.killed) > 0 {
				t.Fatalf("the use of a reservation counts as a shortage: %+v", w.Decision)
			}
		}
		db.slow = false
		if w.settle(); w.Short || len(w.States) > 0 {
			t.Errorf("after the measurement: %+v", w.Decision)
		}
	}
}

// TestOwnWritesAreNoLoss checks that a frozen container is not killed when a neighbour uses most of its reservation at once.
func TestOwnWritesAreNoLoss(t *testing.T) {
	w := newWorld(50 * gib)
	db, hog := w.add("db", 10*gib), w.add("hog", 0)
	for w.write(hog, 64*mib) > 0 {
		w.settle()
	}
	w.write(db, 8*gib)
	for i := range 10 {
		db.slow = i < 5
		if w.settle(); len(w.killed) > 0 {
			t.Fatalf("%q is killed", w.killed)
		}
	}
}

// TestOneCall lets a borrower take the whole disk at once. If its files go with it, it is killed. If they are in a volume, the
// database gets the reserve file.
func TestOneCall(t *testing.T) {
	for _, inVolume := range []bool{false, true} {
		w := newWorld(50 * gib)
		db, idle, hog := w.add("db", 4*gib), w.add("idle", 0), w.add("hog", 0)
		hog.inVolume = inVolume
		w.write(hog, 100*gib)
		w.step()
		w.expect(t, hog, Paused)
		w.expect(t, idle, Paused)
		w.expect(t, db, Running)
		w.settle()
		w.expect(t, hog, Frozen)
		w.expect(t, idle, Running)
		if (len(w.killed) == 0) != inVolume {
			t.Errorf("in a volume: %t; killed: %q", inVolume, w.killed)
		}
		for w.write(db, 32*mib) > 0 {
			w.settle()
		}
		if db.real.Bytes < maxReserve*unit {
			t.Errorf("the database got only %d MiB", db.real.Bytes/mib)
		}
	}
}

// TestUnpledgedSizeBorrows checks that a container whose size did not fit can't take an older reservation.
func TestUnpledgedSizeBorrows(t *testing.T) {
	w := newWorld(10 * gib)
	w.add("old", 6*gib)
	late := w.add("late", 8*gib)
	for late.real.Bytes < 8*gib && w.write(late, 32*mib) > 0 {
		w.settle()
	}
	if w.expect(t, late, Frozen); w.free+w.ReserveFile < 6*gib {
		t.Errorf("only %d MiB are left", (w.free+w.ReserveFile)/mib)
	}
}

// TestReservationSurvivesHog follows the example of the package comment.
func TestReservationSurvivesHog(t *testing.T) {
	w := newWorld(50 * gib)
	db, idle, hog := w.add("db", 4*gib), w.add("idle", 0), w.add("hog", 0)
	for w.write(hog, 64*mib) > 0 {
		w.settle()
	}
	w.expect(t, hog, Frozen)
	w.expect(t, idle, Running)
	for db.real.Bytes < 4*gib {
		if got := w.write(db, 32*mib); got != 32*mib {
			t.Fatalf("the database got only %d MiB", db.real.Bytes/mib)
		}
		w.write(hog, gib)
		w.settle()
		if len(w.killed) > 0 {
			t.Fatalf("%q is killed needlessly", w.killed)
		}
	}
	db.MeasuredAt, db.Used = w.now, db.real
	w.step()
	w.free += w.Needed - 1
	w.settle()
	w.expect(t, hog, Frozen)
	w.free++
	w.settle()
	w.expect(t, hog, Running)
}

// TestFastestIsFrozen checks that a steady writer is frozen before the disk is full, and a slow one is not.
func TestFastestIsFrozen(t *testing.T) {
	w := newWorld(5 * gib)
	slow, fast := w.add("slow", 0), w.add("fast", 0)
	for range 200 {
		w.write(slow, 10<<10)
		w.write(fast, 50*mib)
		w.settle()
		if w.free < unit {
			t.Fatalf("only %d MiB are free", w.free/mib)
		}
	}
	w.expect(t, fast, Frozen)
	w.expect(t, slow, Running)
}

// TestOtherProgramFillsDisk checks that no container is blamed for what none has written.
func TestOtherProgramFillsDisk(t *testing.T) {
	w := newWorld(50 * gib)
	db, large := w.add("db", gib), w.add("large", 0)
	w.write(large, 10*gib)
	large.MeasuredAt, large.Used = w.now, large.real
	for range 20 {
		w.settle()
		w.expect(t, large, Running)
		w.expect(t, db, Running)
		w.free = 0
	}
}

// TestSlowMeasurement checks that a task with a limit can't take all reservations while its measurement drags on.
func TestSlowMeasurement(t *testing.T) {
	w := newWorld(50 * gib)
	w.add("db", 4*gib)
	hog := w.add("hog", 100*mib)
	hog.slow = true
	for w.write(hog, 64*mib) > 0 {
		w.settle()
	}
	if left := w.free + w.ReserveFile; left < 4*gib-unit {
		t.Errorf("only %d MiB are left", left/mib)
	}
	w.now = w.now.Add(MaxPause)
	w.step()
	w.expect(t, hog, Running)
}

// TestInodes checks that the container that creates many files is frozen.
func TestInodes(t *testing.T) {
	w := newWorld(50 * gib)
	idle, hog := w.add("idle", 0), w.add("hog", 0)
	hog.real.Files, w.freeInodes = w.freeInodes-100, 100
	w.settle()
	w.expect(t, hog, Frozen)
	w.expect(t, idle, Running)
}

// TestNewReservationTakesNothing checks that a reservation which does not fit freezes nobody, and gets room when there is some.
func TestNewReservationTakesNothing(t *testing.T) {
	w := newWorld(6 * gib)
	w.add("old", 3*gib)
	w.add("new", 3*gib)
	if want := int64(8*unit + unit/2); w.Short || w.Missing != want {
		t.Errorf("got %+v, want %d bytes missing, and no shortage", w.Decision, want)
	}
	w.free += 2 * gib
	w.settle()
	if w.Missing != 0 || w.Owed != 6*gib {
		t.Errorf("with more room: %+v", w.Decision)
	}
}

// TestEviction checks that a frozen container is killed if the space that the agent releases does not become free.
func TestEviction(t *testing.T) {
	w := newWorld(50 * gib)
	w.add("db", gib)
	hog := w.add("hog", 0)
	w.write(hog, 100*gib)
	w.settle()
	w.free -= 5 * gib // it has taken the blocks of root too
	for range 50 {
		w.step()
	}
	if len(w.killed) != 1 || w.killed[0] != "hog" {
		t.Errorf("killed %q, want the hog once", w.killed)
	}
}

// TestRestart checks that a new policy leaves a frozen container frozen only while the disk is short.
func TestRestart(t *testing.T) {
	for free, want := range map[int64]State{5 * unit: Frozen, 7 * unit: Running} {
		w := newWorld(free)
		hog := &container{Container: Container{ID: "hog", Frozen: true, Inherited: Use{Bytes: gib}}, real: Use{Bytes: gib}}
		w.containers = append(w.containers, hog)
		w.settle()
		w.expect(t, hog, want)
	}
}

// TestStopping checks that a frozen container is thawed to handle SIGTERM, but can't use that to write on.
func TestStopping(t *testing.T) {
	w := newWorld(5 * gib)
	hog := w.add("hog", 0)
	w.write(hog, 100*gib)
	w.settle()
	hog.Stopping = true
	w.free += unit
	w.settle()
	w.expect(t, hog, Running)
	w.write(hog, unit)
	w.settle()
	w.expect(t, hog, Frozen)
}

// TestTenantLeavesRoom lets a tenant write until it is stopped, with and without old volumes. The disk must not get short.
func TestTenantLeavesRoom(t *testing.T) {
	for _, idle := range []int64{0, 45 * gib} {
		w := newWorld(50*gib - idle)
		w.idle = map[string]Use{"greedy": {Bytes: idle}}
		hog, quiet, other := w.add("hog", 0), w.add("quiet", 0), w.add("other", 0)
		hog.Tenant, quiet.Tenant, other.Tenant = "greedy", "greedy", "modest"
		for w.write(hog, 64*mib) > 0 {
			w.write(quiet, 4096)
			w.settle()
		}
		w.settle() // ends the pause of the tenant's borrowers
		w.expect(t, hog, Frozen)
		w.expect(t, quiet, Running)
		if w.Short || w.free < 3*gib || w.free > 4*gib || !w.OverShare["greedy"] {
			t.Fatalf("%d MiB are left, want almost 4 GiB: %+v", w.free/mib, w.Decision)
		}
		for range 32 {
			w.write(other, 64*mib)
			w.settle()
			w.expect(t, other, Running)
			w.expect(t, hog, Frozen)
		}
		w.free += 5 * gib
		w.settle()
		w.expect(t, hog, Running)
	}
}

// TestFloors checks how much space each kind of write must leave free, on a disk of 100 GiB with a headroom of 1 GiB.
func TestFloors(t *testing.T) {
	// The floors in MiB: without a share, for a tenant with nothing beside 6 GiB of shared space, and for one with 50 GiB.
	for purpose, want := range map[Purpose][3]int64{
		ForLaunch: {768, 1536, 4096}, ForSizedLaunch: {}, ForImage: {0, 1536, 2048}, ForBundle: {0, 1536, 2048},
		ForVolume: {768, 768, 768}, ForImport: {1024, 2048, 4224}, ForCopy: {768, 2048, 4224},
		ForSnapshot: {1024, 2048, 4224}, ForIndex: {512, 512, 512},
	} {
		for i, held := range []*Use{nil, {}, {Bytes: 50 * gib}} {
			if got := purpose.Floor(diskspace.Space{Bytes: 100 * gib}, 0.01, Use{Bytes: 6 * gib}, held); got != (Use{Bytes: want[i] * mib}) {
				t.Errorf("purpose %d, held %v: the floor is %+v, want %d MiB", purpose, held, got, want[i])
			}
		}
	}
}
