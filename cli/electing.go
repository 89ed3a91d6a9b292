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

// A master that does not lead sends callers to the leader, or answers 503 while
// there is none: for half a second after a leader died. Commands wait for the next
// leader. If no master is up there is nothing to wait for.

const (
	// electionPause is the time between two rounds of asking all masters.
	electionPause = 200 * time.Millisecond
	// silentRounds is how many rounds pass before a command prints what it waits for.
	silentRounds = 5
	// DefaultPatience is how long a command waits for a leader.
	DefaultPatience = 10 * time.Second
)

// round is the result of asking each master once, none of which led.
type round struct {
	asked   []string
	up      int   // how many of them answered
	refused error // error of the last one that did not answer
}

// note takes the error of the master at addr. It returns false if another master
// would answer the same.
func (r *round) note(addr string, err error) bool {
	var status *statusError
	var toDead *redirectError
	var dial *net.OpError
	switch {
	case errors.As(err, &toDead), errors.As(err, &status) && status.status == http.StatusServiceUnavailable && status.retry:
		r.up++
	case errors.As(err, &dial):
		r.refused = dial.Err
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
	return fmt.Sprintf("%d of %d masters up", r.up, len(r.asked))
}

// ask calls at for one master after the other until the leader answers.
func (o *operator) ask(ctx context.Context, at func(ctx context.Context, addr string) error) error {
	ctx, cancel := context.WithTimeoutCause(login.ToMaster(ctx), answerTimeout, fmt.Errorf("no answer within %v", answerTimeout))
	defer cancel()
	for i := 0; ; i++ {
		r := &round{}
		if err := o.askEach(ctx, r, at); !errors.Is(err, errNoneLeads) {
			return err
		}
		lasts := i >= int(o.patience/electionPause)
		switch {
		case r.up == 0 && (lasts || !o.elected):
			return fmt.Errorf("no master answers at %s (%w): start one with `mezzo local` or pass --master", strings.Join(r.asked, ", "), r.refused)
		case lasts:
			return fmt.Errorf("%v, but none leads: more than half of the masters must run; `mezzo log status` shows their states", r)
		case i == silentRounds && r.up > 0:
			o.say("%v, electing a leader; retrying", r)
		case i == silentRounds:
			o.say("ZooKeeper names %s as the leader, but it does not answer; retrying", r.asked[0])
		}
		if err := pause.For(ctx, electionPause); err != nil {
			return err
		}
	}
}

var errNoneLeads = errors.New("no master leads")

// askEach asks each master once, until one gives a final answer.
func (o *operator) askEach(ctx context.Context, r *round, at func(ctx context.Context, addr string) error) error {
	for addr := ""; ; {
		next, err := o.masters.Detect(ctx, addr)
		if err != nil {
			return err
		}
		if addr = next; slices.Contains(r.asked, addr) {
			return errNoneLeads
		}
		if err := at(ctx, addr); err == nil || !r.note(addr, err) {
			return err
		}
	}
}

// redirectError is a redirection to a master that does not answer: the leader
// that died.
type redirectError struct {
	to  string
	err error
}

func (e *redirectError) Error() string { return fmt.Sprintf("redirected to %s: %v", e.to, e.err) }

func (e *redirectError) Unwrap() error { return e.err }

// outage is a time without a leading master. It is reported to the user only if it
// lasts longer than an election. Not safe for concurrent use.
type outage struct{ notice *time.Timer } // nil: there is a leader

const electionTime = 3 * time.Second

// begin calls report in the background unless over is called within electionTime.
func (o *outage) begin(report func()) {
	if o.notice == nil {
		o.notice = time.AfterFunc(electionTime, report)
	}
}

// over ends the outage, and calls report if begin has reported it.
func (o *outage) over(report func()) {
	if o.notice != nil && !o.notice.Stop() {
		report()
	}
	o.notice = nil
}
