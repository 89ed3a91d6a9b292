package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	serviceclient "mezzo/client"
	"mezzo/client/leader"
	"mezzo/client/login"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// This file sends calls to the leading master, which package leader finds. Commands wait for an
// election, which lasts about a second. They fail immediately if all masters refuse connections, unless
// they use ZooKeeper, which may yet announce another master.

const (
	// quietRounds is how many rounds of asking all masters pass before a command prints what it waits for.
	quietRounds = 5
	// DefaultLeaderTimeout is how long a command waits for a leader.
	DefaultLeaderTimeout = 10 * time.Second
	// slowFactor stretches that time if a master has not answered at all, because it may be a busy leader.
	slowFactor = 3
)

// electionBackoff spaces the rounds. It stays short, because a person waits and the command soon gives up.
var electionBackoff = backoff.Policy{Min: backoff.Cluster.Min, Max: 500 * time.Millisecond}

// noLeaderError means that no leader answered a call in time. A later attempt may succeed.
type noLeaderError struct{ error }

func (e noLeaderError) Unwrap() error { return e.error }

// withLeader calls send with the address of the leader, and returns its result. If the leader fails, it
// tries the next one, but only if that is safe: repeatable means that the call may be performed twice.
func (o *operator) withLeader(ctx context.Context, repeatable bool, send func(ctx context.Context, addr string) error) error {
	ctx = login.ToMaster(ctx)
	start := time.Now()
	retry := liveness.NewRetry(electionBackoff)
	notice := reminder{print: o.progress}
	for {
		addr, err := o.leader.Find(ctx, func(e *leader.NotFoundError) error {
			err := o.giveUp(e)
			if err == nil && e.Rounds > quietRounds && (!e.Silent || e.Elapsed > electionTime) {
				notice.remind("%v; retrying", e)
			}
			return err
		})
		if err != nil {
			return err
		}
		err = o.whileLeading(ctx, addr, send)
		switch {
		case err == nil || ctx.Err() != nil || !isTransient(err):
			return o.adviseLogin(err)
		case !repeatable && !isUnperformed(err):
			return fmt.Errorf("%w; the change may or may not have been made: check before you try again", err)
		case time.Since(start) > slowFactor*o.leaderTimeout:
			return noLeaderError{err}
		case time.Since(start) > electionTime:
			notice.remind("%v; retrying", err)
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// giveUp returns the error with which a command ends its search for the leader, or nil if it should go on.
func (o *operator) giveUp(e *leader.NotFoundError) error {
	limit := o.leaderTimeout
	var required *login.RequiredError
	switch {
	case e.Up == 0 && errors.As(e.Cause, &required) && (!e.Silent || e.Elapsed > electionTime):
		return required
	case e.Silent:
		limit *= slowFactor
	case e.Up == 0 && !isTransient(e.Cause): // such as a wrong certificate
		return fmt.Errorf("connect to %s: %w", strings.Join(e.Asked, ", "), e.Cause)
	case e.Up == 0 && !o.zooKeeper:
		limit = 0
	}
	const advice = "a majority of the masters must be running; `mezzo replog status` shows their states"
	switch {
	case e.Elapsed < limit:
		return nil
	case e.Up > 0 && e.Named != nil:
		return noLeaderError{fmt.Errorf("%s, but no leader answers (%w): %s", e.MastersUp(), e.Named, advice)}
	case e.Up > 0:
		return noLeaderError{fmt.Errorf("%s, but no leader: %s", e.MastersUp(), advice)}
	case e.Silent:
		return noLeaderError{fmt.Errorf("%w: check --master, the network, and the masters' machines", e)}
	}
	return noLeaderError{fmt.Errorf("%w: %s", e, o.noMasterAdvice(e.Asked))}
}

// whileLeading calls send for the master at addr. It cancels the call after liveness.CallTimeout, or as
// soon as another master leads.
func (o *operator) whileLeading(ctx context.Context, addr string, send func(ctx context.Context, addr string) error) error {
	ctx, stop := withCallTimeout(ctx)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for pause.For(ctx, liveness.Suspect) == nil {
			current, err := o.leader.Find(ctx, func(*leader.NotFoundError) error { return nil })
			// The new address may be another name of a slow leader, which then answers under both.
			if err == nil && current != addr && o.leader.Leads(ctx, current) && !o.leader.Leads(ctx, addr) {
				cancel(fmt.Errorf("%w, and %s leads now", liveness.ErrSilent, current))
			}
		}
	}()
	return send(ctx, addr)
}

// withCallTimeout returns the context for one request to a master or an agent.
func withCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, liveness.CallTimeout, fmt.Errorf("%w within %v", liveness.ErrSilent, liveness.CallTimeout))
}

// isTransient reports whether a request failed because its server or the network was not available.
func isTransient(err error) bool {
	if status := (*statusError)(nil); errors.As(err, &status) {
		return status.status == http.StatusServiceUnavailable
	}
	if refusal := (*serviceclient.Error)(nil); errors.As(err, &refusal) {
		return refusal.Status == http.StatusServiceUnavailable
	}
	return errors.As(err, new(*net.OpError)) || errors.As(err, &noLeaderError{}) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, liveness.ErrSilent)
}

// isUnperformed reports whether err proves that no leader has performed the call: there was no
// connection, or a follower refused it with Retry-After. A leader that responds with "master is
// stopping" may have saved the change already.
func isUnperformed(err error) bool {
	var status *statusError
	var network *net.OpError
	var refusal *serviceclient.Error
	return errors.As(err, &status) && status.retry || errors.As(err, &refusal) && refusal.Unperformed ||
		errors.As(err, &network) && network.Op == "dial"
}
