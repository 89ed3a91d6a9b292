package iocap

import (
	"cmp"
	"math"
	"testing"
	"time"
)

const mib = 1 << 20

// load is a simulated task. It submits requests of 256 KiB if it wants at least 1 MiB/s, and of 4 KiB otherwise.
type load struct {
	Task
	wants    float64 // bytes per second
	size     float64 // of its requests, if it is set
	pretends bool    // it waits all the time, whatever the disk does
	got      float64 // bytes per second, in the last round
}

// world simulates a disk that first serves the small loads, and divides the rest evenly. If the loads want more than its
// speed, requests are slow and every load waits.
type world struct {
	policy Policy
	sample Sample
	speed  float64
	jammed bool // the disk is congested, whatever the loads do
	loads  map[string]*load
	master *load
	caps   map[string]Cap
}

func newWorld(loads map[string]*load) *world {
	return &world{sample: Sample{At: time.Unix(1, 0)}, speed: 8 * mib, loads: loads}
}

func db(weight float64) *load  { return &load{Task: Task{Weight: weight}, wants: 80 << 10} }
func hog(weight float64) *load { return &load{Task: Task{Weight: weight}, wants: 1000 * mib} }

// run simulates some seconds, and returns in how many the disk was congested, and the part of its speed that was used.
func (w *world) run(seconds int) (congested int, used float64) {
	for range seconds {
		var small, large float64
		for id, l := range w.loads {
			l.got = l.wants
			if c, ok := w.caps[id]; ok {
				l.got = min(l.got, float64(c.Bytes))
			}
			if l.wants < mib {
				small += l.got
			} else {
				large += l.got
			}
		}
		full := small+large > w.speed || w.jammed
		serve := func(l *load) {
			size, latency := 4096.0, time.Millisecond
			if l.wants >= mib {
				size = cmp.Or(l.size, 256<<10)
				l.got *= min(1, (w.speed-small)/large)
			}
			if full {
				latency = 100 * time.Millisecond
			}
			if full && l.wants > 0 || l.pretends {
				l.Waited += time.Second
			}
			l.Bytes += uint64(l.got)
			l.Calls += uint64(l.got / size)
			w.sample.Disk.Bytes += uint64(l.got)
			w.sample.Disk.Calls += uint64(l.got / size)
			w.sample.Disk.Waited += time.Duration(l.got/size) * latency
			used += l.got / w.speed / float64(seconds)
		}
		w.sample.Tasks = map[string]Task{}
		for id, l := range w.loads {
			serve(l)
			w.sample.Tasks[id] = l.Task
		}
		if w.master != nil {
			w.master.got = w.master.wants
			serve(w.master)
			w.sample.Master = new(w.master.Counters)
		}
		if full {
			congested++
		}
		w.sample.At = w.sample.At.Add(time.Second)
		w.sample.Busy += time.Second // as on an SSD, which counts as busy with a single request
		w.caps = w.policy.Add(w.sample)
	}
	return congested, used
}

// TestProtects checks that the congestion ends within seconds and rarely returns, and that the disk stays well used.
func TestProtects(t *testing.T) {
	many := map[string]*load{"db": db(1000)}
	for _, id := range []string{"hog", "b", "c", "d", "e"} {
		many[id] = hog(100)
	}
	beside := newWorld(map[string]*load{"hog": hog(100)})
	beside.master = db(0)
	for name, w := range map[string]*world{
		"a database":      newWorld(map[string]*load{"db": db(1000), "hog": hog(100)}),
		"an equal weight": newWorld(map[string]*load{"db": db(100), "hog": hog(100)}),
		"five hogs":       newWorld(many),
		"the master":      beside,
	} {
		w.run(6)
		if _, capped := w.caps["db"]; capped || !w.caps["hog"].Binds {
			t.Errorf("%s: the caps are %v, want one for the hog", name, w.caps)
		}
		if congested, used := w.run(600); congested > 90 || used < 0.7 {
			t.Errorf("%s: the disk was congested for %d of 600 s, and %.2f of it was used", name, congested, used)
		}
	}
}

// TestLifts checks that the hog gets the whole disk back when the database is idle, and that an idle hog loses its cap.
func TestLifts(t *testing.T) {
	for _, idle := range []string{"db", "hog"} {
		w := newWorld(map[string]*load{"db": db(1000), "hog": hog(100)})
		w.run(6)
		w.loads[idle].wants = 0
		w.run(45)
		if c, kept := w.caps["hog"]; idle == "hog" && (!kept || c.Binds) {
			t.Errorf("the caps are %v, want one that is kept for the next burst, and does not bind", w.caps)
		}
		if _, used := w.run(75); len(w.caps) > 0 || idle == "db" && used < 0.99 {
			t.Errorf("with an idle %s, the caps are %v, and %.2f of the disk was used", idle, w.caps, used)
		}
	}
}

// TestLargeRequests checks that a cap does not rise for ever if its task always waits for large requests.
func TestLargeRequests(t *testing.T) {
	w := newWorld(map[string]*load{"db": db(1000), "hog": hog(100)})
	w.loads["hog"].size, w.loads["hog"].pretends = mib, true
	if w.run(6); w.caps["hog"].WriteCalls(mib) == 0 {
		t.Errorf("the caps are %v, want one that limits requests", w.caps)
	}
	w.loads["db"].wants = 0
	if w.run(50); len(w.caps) > 0 {
		t.Errorf("beside an idle database, the caps are %v", w.caps)
	}
}

// TestFormerBorrower checks that a task is protected again soon after its own burst, although it still has a cap.
func TestFormerBorrower(t *testing.T) {
	w := newWorld(map[string]*load{"a": db(100), "b": hog(100)})
	w.run(6)
	w.loads["a"].wants, w.loads["b"].wants = w.loads["b"].wants, w.loads["a"].wants
	if w.run(8); len(w.caps) != 2 {
		t.Errorf("the caps are %v, want two", w.caps)
	}
}

// TestNoCap checks the cases in which a waiting task must not slow its neighbour.
func TestNoCap(t *testing.T) {
	liar, revocable, modest := db(4000), db(1000), hog(100)
	liar.pretends, revocable.Unprotected, modest.wants = true, true, 6*mib
	for name, loads := range map[string]map[string]*load{
		"the disk is not congested":         {"db": liar, "hog": modest},
		"the waiting task is not protected": {"db": revocable, "hog": hog(100)},
		"the neighbour is within its share": {"db": db(100), "hog": hog(1000)},
		"both have their share":             {"db": hog(100), "hog": hog(100)},
		"the hog is alone":                  {"hog": hog(100)},
	} {
		w := newWorld(loads)
		for range 60 {
			if w.run(1); len(w.caps) > 0 {
				t.Fatalf("%s, but the caps are %v", name, w.caps)
			}
		}
	}
}

// TestFloor lets a hostile task keep the disk congested. The neighbour must keep its share, or a quarter of the disk if that
// is more, and must get rid of a cap that does not help.
func TestFloor(t *testing.T) {
	for weight, floor := range map[float64]float64{100: 0.5, 4000: 0.25} {
		w := newWorld(map[string]*load{"db": db(weight), "hog": hog(100)})
		w.jammed = true
		capped := 0
		for range 300 {
			w.run(1)
			if c, ok := w.caps["hog"]; ok {
				capped++
				if float64(c.Bytes) < 0.95*floor*w.speed {
					t.Fatalf("beside the weight %v, the cap is %d, want at least %v of the disk", weight, c.Bytes, floor)
				}
			}
		}
		if capped == 0 || capped > 100 {
			t.Errorf("beside the weight %v, the neighbour had a cap for %d of 300 s", weight, capped)
		}
	}
}

// TestWriteCalls checks that only a task with large requests gets a limit of requests, and that this limit leaves it its bytes.
func TestWriteCalls(t *testing.T) {
	for _, tc := range []struct {
		request     float64
		split, want int64
	}{{256 << 10, mib, 0}, {4 * mib, mib, 1 + 4}, {4 * mib, 64 << 10, 1 + 64}, {4 * mib, 0, 0}} {
		var m member
		m.add(Counters{Bytes: 8 * mib, Calls: uint64(8 * mib / tc.request)}, window)
		if got := (Cap{Bytes: 4 * mib, requestBytes: math.Round(m.requestBytes)}).WriteCalls(tc.split); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
		if m.add(Counters{Bytes: 4096, Calls: 1}, time.Second); m.requestBytes != 4096 {
			t.Errorf("%+v: after a round with a small request, the size is %v", tc, m.requestBytes)
		}
	}
}
