package leader

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/client/mesoshttp"
)

// NotFoundError describes a search that has not found the leader so far. It wraps
// mesoshttp.ErrDisconnected.
type NotFoundError struct {
	Asked   []string      // the Detector's masters; empty if it knows no leader
	Up      int           // how many of them answered
	Cause   error         // why one of the others, or the Detector, did not; nil if all answered
	Named   error         // why the leader that a follower names did not answer; nil if none is named
	Silent  bool          // an answer is outstanding, so the leader may be merely slow
	Rounds  int           // rounds so far
	Elapsed time.Duration // since the search began
}

func (e *NotFoundError) Error() string {
	switch {
	case len(e.Asked) == 0:
		return errs.Text(e.Cause)
	case e.Up == 0:
		cause := e.Cause
		if network := (*net.OpError)(nil); errors.As(cause, &network) {
			cause = network.Err // without the address
		}
		return fmt.Sprintf("no master answers at %s (%v)", strings.Join(e.Asked, ", "), cause)
	case e.Named != nil:
		return fmt.Sprintf("%s; %v", e.MastersUp(), e.Named)
	}
	return e.MastersUp() + ", electing a leader"
}

func (e *NotFoundError) Unwrap() error { return mesoshttp.ErrDisconnected }

// FailureReason tells masters that are all out of reach from masters without a leader.
func (e *NotFoundError) FailureReason() failure.Reason {
	if e.Up == 0 && len(e.Asked) > 0 {
		return failure.NoMaster
	}
	return failure.NoLeader
}

// MastersUp returns, for example, "2 of 3 masters up". Up must not be 0.
func (e *NotFoundError) MastersUp() string {
	if len(e.Asked) == 1 {
		return "master " + e.Asked[0] + " up"
	}
	return fmt.Sprintf("%d of %d masters up", e.Up, len(e.Asked))
}
