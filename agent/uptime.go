package agent

import (
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	pb "mezzo/api/checkpoint"
)

// sinceBoot returns the machine's uptime. Saved deadlines are tied to it because, unlike the wall
// clock, it can't be set, and unlike Go's monotonic time it is comparable between processes.
func sinceBoot() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		return 0 // every kernel that can run containers has this clock
	}
	return time.Duration(t.Nano())
}

// stampUptime stores the uptime in a record that has a deadline, for use by restoreDeadline.
func stampUptime(record proto.Message, uptime time.Duration) {
	var left *pb.Remaining
	switch r := record.(type) {
	case *pb.Life:
		left = r.Remaining
	case *pb.Executor:
		left = r.Remaining
	}
	if left != nil {
		left.SinceBoot = int64(uptime)
	}
}

// restoreDeadline converts a saved deadline, in Unix nanoseconds, to the current wall clock, which
// may have been set since. l holds the remaining time and the uptime at the moment of saving. For
// example, if 60s remained at an uptime of 100s, and the uptime is now 110s, the result is now+50s.
// If l is nil, the deadline is returned unchanged.
func restoreDeadline(saved int64, l *pb.Remaining, now time.Time, uptime time.Duration) int64 {
	if l == nil {
		return saved
	}
	elapsed := max(0, uptime-time.Duration(l.GetSinceBoot()))
	return now.Add(time.Duration(l.GetNanos()) - elapsed).UnixNano()
}
