package updates

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"pgregory.net/rapid"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// TestStreams checks the ordering, retries, deduplication and closing of a stream. It runs the
// scripts in testdata, in which each command calls one method. The argument "at" sets the clock
// first.
func TestStreams(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &Stream{}
		now := epoch
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.HasArg("at") {
				var text string
				d.ScanArgs(t, "at", &text)
				after, err := time.ParseDuration(text)
				if err != nil {
					d.Fatalf(t, "%v", err)
				}
				now = epoch.Add(after)
			}
			switch d.Cmd {
			case "new":
				s, now = &Stream{}, epoch
			case "add":
				u := Update{UUID: uuidArg(t, d), Terminal: d.HasArg("terminal"), Status: &v1.TaskStatus{State: v1.TaskState_TASK_RUNNING.Enum()}}
				if u.Terminal {
					u.Status.State = v1.TaskState_TASK_FINISHED.Enum()
				}
				fresh, err := s.Add(u)
				if err != nil {
					return err.Error() + "\n"
				}
				if !fresh {
					return "dropped\n"
				}
			case "ack":
				if err := s.Ack(uuidArg(t, d)); err != nil {
					return err.Error() + "\n"
				}
			case "rewind":
				s.Rewind()
			case "ahead":
				return fmt.Sprintln(s.Ahead())
			case "due":
				return runDue(s, now)
			default:
				d.Fatalf(t, "unknown command")
			}
			return formatStream(s)
		})
	})
}

// uuidArg returns the UUID whose first byte is the command's argument "id".
func uuidArg(t *testing.T, d *datadriven.TestData) UUID {
	t.Helper()
	var n int
	d.ScanArgs(t, "id", &n)
	return UUID{byte(n)}
}

// runDue calls Due and formats the update to send and the time of its retry.
func runDue(s *Stream, now time.Time) string {
	u, ok := s.Due(now)
	if !ok {
		return "nothing\n"
	}
	at, _ := s.NextWake()
	return fmt.Sprintf("send %d, again at %v\n", u.UUID[0], at.Sub(epoch))
}

func formatStream(s *Stream) string {
	var b strings.Builder
	fmt.Fprintf(&b, "pending %d", s.Pending())
	if u, ok := s.Latest(); ok {
		fmt.Fprintf(&b, ", latest %d", u.UUID[0])
	}
	if s.Closed() {
		b.WriteString(", closed")
	}
	return b.String() + "\n"
}

// TestRandomStream checks that updates are sent and acknowledged in order, that duplicates are
// dropped, and that no update is accepted after the terminal one. It calls the methods in random
// order, and acknowledges random UUIDs.
func TestRandomStream(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s Stream
		var added, acked []UUID
		ended := false // a terminal update was added
		now, next := epoch, byte(0)
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				next++
				u := Update{UUID: UUID{next}, Terminal: rapid.IntRange(0, 9).Draw(t, "end") == 0}
				fresh, err := s.Add(u)
				// Add must succeed up to the terminal update, and fail with errs.Conflict after it.
				wantFresh, wantConflict := !ended, ended
				if fresh != wantFresh || errors.Is(err, errs.Conflict) != wantConflict {
					t.Fatalf("stream ended: %v; Add = %v, %v", ended, fresh, err)
				}
				if fresh {
					added, ended = append(added, u.UUID), u.Terminal
				}
			},
			"add again": func(t *rapid.T) {
				if len(added) == 0 {
					t.Skip()
				}
				u := Update{UUID: rapid.SampledFrom(added).Draw(t, "again")}
				if fresh, err := s.Add(u); fresh || err != nil {
					t.Fatalf("Add of a duplicate = %v, %v; want false, nil", fresh, err)
				}
			},
			"due": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.Int64Range(0, int64(MaxRetryInterval)).Draw(t, "later")))
				u, ok := s.Due(now)
				if ok && u.UUID != added[len(acked)] { // the oldest unacknowledged update
					t.Fatalf("sent update %d, want %d", u.UUID[0], added[len(acked)][0])
				}
				retryAt, pending := s.NextWake()
				retriesInTime := pending && retryAt.After(now) && retryAt.Sub(now) <= MaxRetryInterval
				if ok && !retriesInTime {
					t.Fatalf("next retry at %v, want it within MaxRetryInterval after %v", retryAt, now)
				}
			},
			"ack": func(t *rapid.T) {
				uuid := UUID{rapid.Byte().Draw(t, "uuid")}
				if len(acked) < len(added) && rapid.Bool().Draw(t, "oldest") {
					uuid = added[len(acked)]
				}
				if err := s.Ack(uuid); err == nil {
					acked = append(acked, uuid)
				}
			},
			"rewind": func(*rapid.T) { s.Rewind() },
			"": func(t *rapid.T) { // rapid runs this after every action
				if len(acked)+s.Pending() != len(added) {
					t.Fatalf("%d added, %d acknowledged, %d pending", len(added), len(acked), s.Pending())
				}
				for i, u := range acked {
					if u != added[i] {
						t.Fatalf("acknowledged out of order: %v of %v", acked, added)
					}
				}
				if want := ended && len(acked) == len(added); s.Closed() != want {
					t.Fatalf("Closed = %v with %d of %d updates acknowledged, want %v", s.Closed(), len(acked), len(added), want)
				}
			},
		})
	})
}

// TestParseUUID checks that ParseUUID accepts exactly 16 bytes.
func TestParseUUID(t *testing.T) {
	want := UUID{1, 2, 15: 3}
	if got, err := ParseUUID(want[:]); err != nil || got != want {
		t.Errorf("got %v, %v", got, err)
	}
	for _, b := range [][]byte{nil, make([]byte, 15), make([]byte, 17)} {
		if _, err := ParseUUID(b); !errors.Is(err, errs.Invalid) {
			t.Errorf("%d bytes: %v", len(b), err)
		}
	}
}

// TestLongQueueLeavesNoRoom checks that a stream frees the memory of a long queue, although it never becomes empty.
func TestLongQueueLeavesNoRoom(t *testing.T) {
	const count = 100_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	id := func(n int) UUID { return UUID{byte(n), byte(n >> 8), byte(n >> 16)} }
	s, status, before := &Stream{}, &v1.TaskStatus{}, heap()
	for n := range count {
		if _, err := s.Add(Update{UUID: id(n), Status: status}); err != nil {
			t.Fatal(err)
		}
	}
	for n := range count - 1 {
		if err := s.Ack(id(n)); err != nil {
			t.Fatal(err)
		}
	}
	if grown := heap() - before; grown > 1<<20 || s.Pending() != 1 {
		t.Errorf("%d updates take %d KiB", s.Pending(), grown>>10)
	}
}
