package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/client/leader"
	"mezzo/client/login"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// This file sends requests to the leading master, which package leader finds. Requests wait for an
// election, which lasts about a second. They fail immediately if all masters refuse connections, unless
// ZooKeeper may yet announce another master.

const (
	// DefaultLeaderTimeout is how long a request waits for a leader.
	DefaultLeaderTimeout = 10 * time.Second
	// ElectionTime is how long an outage may last before the user is notified.
	ElectionTime = 3 * time.Second
	// RemindInterval is the time between two messages about the same wait.
	RemindInterval = 15 * time.Second

	// quietRounds is how many rounds of asking all masters pass before Config.Waiting is called.
	quietRounds = 5
	// slowFactor stretches the wait for a leader if a master has not answered at all, because it may be a busy leader.
	slowFactor = 3
	// probeLifetime is how long repeatable requests go to a leader without a new probe. That covers the reads of one command.
	probeLifetime = 100 * time.Millisecond
)

// electionBackoff spaces the rounds. It stays short, because a person waits and the request soon gives up.
var electionBackoff = backoff.Policy{Min: backoff.Cluster.Min, Max: 500 * time.Millisecond}

// WithLeader calls send with the address of the leader, and returns its result. If the leader fails, it
// tries the next one, but only if that is safe: repeatable means that the request may be performed twice.
// The context of send ends after 30 seconds, or as soon as another master leads.
func (c *Client) WithLeader(ctx context.Context, repeatable bool, send func(ctx context.Context, addr string) error) error {
	ctx = login.ToMaster(ctx)
	if c.only != "" {
		ctx, cancel := httpcall.WithTimeout(ctx)
		defer cancel()
		return send(ctx, c.only)
	}
	start := time.Now()
	retry := liveness.NewRetry(electionBackoff)
	var reminded time.Time
	remind := func(why error) {
		if c.cfg.Waiting != nil && time.Since(reminded) >= RemindInterval {
			c.cfg.Waiting(why)
			reminded = time.Now()
		}
	}
	failed := func(e *leader.NotFoundError) error {
		err := c.GiveUp(e)
		if err == nil && e.Rounds > quietRounds && (!e.Silent || e.Elapsed > ElectionTime) {
			remind(e)
		}
		return err
	}
	for addr := c.finder.Recent(probeLifetime); ; addr = "" {
		var err error
		if addr == "" || !repeatable {
			if addr, err = c.finder.Find(ctx, failed); err != nil {
				return err
			}
		}
		err = c.whileLeading(ctx, addr, send)
		switch {
		case err == nil || ctx.Err() != nil || !IsTransient(err):
			return c.advise(err)
		case !repeatable && !isUnperformed(err):
			return uncertain(err)
		case time.Since(start) > slowFactor*c.cfg.LeaderTimeout:
			return c.advise(&NoLeaderError{cause: err})
		case time.Since(start) > ElectionTime:
			remind(err)
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// uncertain returns the error for a change that has failed with the transient error err, and that a leader may have performed.
func uncertain(err error) error {
	if failure.Of(err) == failure.Exhausted { // Mesos's API refuses a call beyond a limit with 503
		return err
	}
	return failure.Uncertain.Errorf("%w; the change may or may not have been made: check before you try again", err)
}

// GiveUp returns the error with which a search for the leader ends, or nil if it should go on.
func (c *Client) GiveUp(e *leader.NotFoundError) error {
	limit := c.cfg.LeaderTimeout
	var required *login.RequiredError
	switch {
	case e.Up == 0 && errors.As(e.Cause, &required) && (!e.Silent || e.Elapsed > ElectionTime):
		return required
	case e.Silent:
		limit *= slowFactor
	case e.Up == 0 && !IsTransient(e.Cause): // such as a wrong certificate
		return failure.NoMaster.Default(fmt.Errorf("connect to %s: %w", strings.Join(e.Asked, ", "), e.Cause))
	case e.Up == 0 && !c.cfg.Announced:
		limit = 0
	}
	if e.Elapsed < limit {
		return nil
	}
	return c.advise(noLeader(e))
}

func (c *Client) advise(err error) error {
	if err == nil || c.cfg.Advise == nil {
		return err
	}
	return c.cfg.Advise(err)
}

// whileLeading calls send for the master at addr. It cancels the call after liveness.CallTimeout, or as
// soon as another master leads.
func (c *Client) whileLeading(ctx context.Context, addr string, send func(ctx context.Context, addr string) error) error {
	ctx, stop := httpcall.WithTimeout(ctx)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for pause.For(ctx, liveness.Suspect) == nil {
			current, err := c.finder.Find(ctx, keepSearching)
			// The new address may be another name of a slow leader, which then answers under both.
			if err == nil && current != addr && c.finder.Leads(ctx, current) && !c.finder.Leads(ctx, addr) {
				cancel(fmt.Errorf("%w, and %s leads now", liveness.ErrSilent, current))
			}
		}
	}()
	return send(ctx, addr)
}

func keepSearching(*leader.NotFoundError) error { return nil }

// Leader returns the address of the leader, "host:port".
func (c *Client) Leader(ctx context.Context) (string, error) {
	return c.finder.Find(login.ToMaster(ctx), c.GiveUp)
}

// NextLeader returns current if that master still leads. Otherwise it waits for a leader until ctx ends.
func (c *Client) NextLeader(ctx context.Context, current string) (string, error) {
	ctx = login.ToMaster(ctx)
	if c.finder.Leads(ctx, current) {
		return current, nil
	}
	return c.finder.Find(ctx, keepSearching)
}
