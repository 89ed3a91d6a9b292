package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/cli/login"
	"mezzo/internal/pause"
)

// This file finds the leading master. A follower redirects requests to the leader, or responds with
// 503 while there is no leader, which lasts about half a second after a leader dies. Commands retry
// until the next leader is elected. They fail immediately if no master is up, unless they use
// ZooKeeper, which may yet announce another master.

const (
	// electionPause is the time between two rounds of asking all masters.
	electionPause = 200 * time.Millisecond
	// quietRounds is how many rounds pass before a command prints what it waits for.
	quietRounds = 5
	// DefaultLeaderTimeout is how long a command waits for a leader.
	DefaultLeaderTimeout = 10 * time.Second
)

// round records one unsuccessful pass over all masters in search of the leader.
type round struct {
	readOnly  bool     // the request changes nothing, so it is safe to send twice
	asked     []string // addresses of the masters tried so far
	mastersUp int      // how many of them answered
	dialErr   error    // error of the last one that did not answer
}

// record notes the error from the master at addr and reports whether to try another master:
//
//   - After a 503 with Retry-After, which means that there is no leader: yes.
//   - After a network error, before or after a redirect: only if the request was never sent or is
//     read-only. Otherwise the leader may have made the change already.
//   - After any other error: no.
func (r *round) record(addr string, err error) bool {
	var status *statusError
	var redirect *redirectError
	var network *net.OpError
	unsent := errors.As(err, &network) && network.Op == "dial" // no connection, so the leader never saw the request
	switch {
	case errors.As(err, &status) && status.status == http.StatusServiceUnavailable && status.retry:
		r.mastersUp++
	case !unsent && !r.readOnly:
		return false
	case errors.As(err, &redirect): // addr is up, but the leader that it named is not
		r.mastersUp++
	case network != nil:
		r.dialErr = network.Err
	default:
		return false
	}
	r.asked = append(r.asked, addr)
	return true
}

// String returns, for example, "2 of 3 masters up".
func (r *round) String() string {
	if len(r.asked) == 1 {
		return "master " + r.asked[0] + " up"
	}
	return fmt.Sprintf("%d of %d masters up", r.mastersUp, len(r.asked))
}

// withLeader calls send with the address of one master after another until the leader responds, and
// returns the result of that call. While there is no leader, it retries for about o.leaderTimeout.
// readOnly means that send changes nothing on the master.
func (o *operator) withLeader(ctx context.Context, readOnly bool, send func(ctx context.Context, addr string) error) error {
	ctx, cancel := context.WithTimeoutCause(login.ToMaster(ctx), answerTimeout, fmt.Errorf("no answer within %v", answerTimeout))
	defer cancel()
	for i := 0; ; i++ {
		r := &round{readOnly: readOnly}
		if err := o.tryEachMaster(ctx, r, send); !errors.Is(err, errNoLeader) {
			return err
		}
		timedOut := i >= int(o.leaderTimeout/electionPause)
		switch {
		case r.mastersUp == 0 && (timedOut || !o.zooKeeper):
			return fmt.Errorf("no master answers at %s (%w): start one with `mezzo local` or pass --master", strings.Join(r.asked, ", "), r.dialErr)
		case timedOut:
			return fmt.Errorf("%v, but no leader: a majority of the masters must be running; `mezzo log status` shows their states", r)
		case i == quietRounds && r.mastersUp > 0:
			o.progress("%v, electing a leader; retrying", r)
		case i == quietRounds: // no master is up, so only a command that uses ZooKeeper gets here
			o.progress("ZooKeeper names %s as the leader, but it does not answer; retrying", r.asked[0])
		}
		if err := pause.For(ctx, electionPause); err != nil {
			return err
		}
	}
}

var errNoLeader = errors.New("no master leads")

// tryEachMaster calls send for each master until it succeeds or returns a final error. It returns
// errNoLeader once the detector comes back to a master that was already tried.
func (o *operator) tryEachMaster(ctx context.Context, r *round, send func(ctx context.Context, addr string) error) error {
	for addr := ""; ; {
		// Detect takes the address that just failed, "" at first, and returns the next one to try.
		next, err := o.masters.Detect(ctx, addr)
		if err != nil {
			return err
		}
		addr = next
		if slices.Contains(r.asked, addr) {
			return errNoLeader
		}
		if err := send(ctx, addr); err == nil || !r.record(addr, err) {
			return err
		}
	}
}

// redirectError means that a request was redirected to a master that could not be reached, typically
// a leader that has just died.
type redirectError struct {
	to  string
	err error
}

func (e *redirectError) Error() string { return fmt.Sprintf("redirected to %s: %v", e.to, e.err) }

func (e *redirectError) Unwrap() error { return e.err }

// outage tracks a period in which `mezzo run` or `mezzo mpirun` is disconnected from the leader. The
// user is notified only if it lasts longer than a normal election. It is not safe for concurrent
// use.
type outage struct{ timer *time.Timer } // timer is nil while there is no outage

// electionTime is how long an outage may last before the user is notified.
const electionTime = 3 * time.Second

// begin starts an outage, unless one is in progress. If the outage lasts for electionTime, report is
// called on another goroutine.
func (o *outage) begin(report func()) {
	if o.timer == nil {
		o.timer = time.AfterFunc(electionTime, report)
	}
}

// end ends the outage. It calls report only if the start of the outage was reported.
func (o *outage) end(report func()) {
	// Stop returns false if the timer has already fired.
	if o.timer != nil && !o.timer.Stop() {
		report()
	}
	o.timer = nil
}
