package agent

import (
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	pb "mezzo/api/checkpoint"
)

// sinceBoot returns how long the machine has run. Unlike the time of day this clock is never set,
// and the next agent process reads the same one.
func sinceBoot() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		return 0 // every kernel that can run containers has this clock
	}
	return time.Duration(t.Nano())
}

// stamp adds the time since boot to a record that has a deadline.
func stamp(record proto.Message, up time.Duration) {
	var left *pb.Left
	switch r := record.(type) {
	case *pb.Life:
		left = r.Left
	case *pb.Executor:
		left = r.Left
	}
	if left != nil {
		left.SinceBoot = int64(up)
	}
}

// deadlineNow returns a saved deadline by the present clock, which may have been set since the
// deadline was saved.
func deadlineNow(noted int64, l *pb.Left, now time.Time, up time.Duration) int64 {
	if l == nil {
		return noted
	}
	passed := max(0, up-time.Duration(l.GetSinceBoot()))
	return now.Add(time.Duration(l.GetTime()) - passed).UnixNano()
}
