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

// stampUptime stores the uptime in the checkpoint record of a task (Life) or an executor, if the
// record has a deadline. restoreDeadline needs it after a restart.
func stampUptime(record proto.Message, uptime time.Duration) {
	var remaining *pb.Remaining
	switch r := record.(type) {
	case *pb.Life:
		remaining = r.Remaining
	case *pb.Executor:
		remaining = r.Remaining
	}
	if remaining != nil {
		remaining.SinceBoot = int64(uptime)
	}
}

// restoreDeadline corrects a saved deadline, in Unix nanoseconds, in case the wall clock was changed
// since it was saved. remaining holds the time that was left and the uptime at the moment of saving.
// For example, if 60s were left at an uptime of 100s, and the uptime is now 110s, the result is
// now+50s. If remaining is nil, the deadline is returned unchanged.
func restoreDeadline(deadline int64, remaining *pb.Remaining, now time.Time, uptime time.Duration) int64 {
	if remaining == nil {
		return deadline
	}
	elapsed := max(0, uptime-time.Duration(remaining.GetSinceBoot()))
	return now.Add(time.Duration(remaining.GetNanos()) - elapsed).UnixNano()
}
