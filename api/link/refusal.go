package link

import (
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"
)

// Keys of the trailers that a master sends when it refuses an Attach.
const (
	// LeaderTrailer names the master that leads, "host:port", if another one does.
	LeaderTrailer = "mezzo-leader"
	// comeBackTrailer is the time after which the agent is to come back, in milliseconds. Each
	// agent gets a different time, so that they don't all return at once.
	comeBackTrailer = "mezzo-come-back-ms"
)

// ComeBack returns the trailer that asks an agent to come back after a time.
func ComeBack(after time.Duration) metadata.MD {
	return metadata.Pairs(comeBackTrailer, strconv.FormatInt(after.Milliseconds(), 10))
}

// Refusal parses the trailer of a refused Attach. It returns the leader's address and how long
// the agent should wait before it tries again. Each is zero if the master did not send it.
func Refusal(trailer metadata.MD) (leader string, comeBack time.Duration) {
	if v := trailer.Get(LeaderTrailer); len(v) > 0 {
		leader = v[0]
	}
	if v := trailer.Get(comeBackTrailer); len(v) > 0 {
		if ms, err := strconv.ParseUint(v[0], 10, 32); err == nil {
			comeBack = time.Duration(ms) * time.Millisecond
		}
	}
	return leader, comeBack
}
