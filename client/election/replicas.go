package election

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/internal/pause"
)

// replicasPath is the parent znode of the log's replicas, relative to the election's path.
const replicasPath = "/log_replicas"

// Join registers addr, "host:port", as a replica of the log until ctx ends. The callback receives
// the sorted addresses of all registered replicas, first after the registration and then after each
// change. When the session is lost, Join registers again; in the meantime there are no callbacks,
// and the last list may be stale.
//
// Errors: ctx's cause; errs.Invalid if ZooKeeper denies access.
func (z *ZooKeeper) Join(ctx context.Context, addr string, changed func(members []string)) error {
	var last []string
	var lastErr lastError
	reportIfChanged := func(members []string) {
		slices.Sort(members)
		if !slices.Equal(members, last) {
			last = members
			changed(slices.Clone(members))
		}
	}
	for {
		err := z.registerAndWatch(ctx, addr, reportIfChanged)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errs.Invalid):
			return fmt.Errorf("join the replicas at %v: %w", z.ensemble, err)
		}
		if lastErr.differs(err) { // log a repeated error only once
			z.cfg.Log.Warn("could not register the log's replica in ZooKeeper, trying again", "ensemble",
				z.ensemble.String(), "err", err)
		}
		_ = pause.For(ctx, retryAfter) // if ctx ends, the next attempt returns its cause
	}
}

// registerAndWatch registers the replica in a new session and calls report with each member list. It returns when
// a request fails, the session expires or ctx is done.
func (z *ZooKeeper) registerAndWatch(ctx context.Context, addr string, report func([]string)) error {
	s := z.connect(z.ensemble, z.cfg)
	defer s.close()
	unregisterClose := context.AfterFunc(ctx, s.close) // closing the session interrupts a blocked request
	defer unregisterClose()
	path := z.ensemble.path + replicasPath
	// The registration is an ephemeral znode below path, which disappears with the session.
	if _, err := register(s, path+"/", []byte(addr)); err != nil {
		return err
	}
	for {
		names, watchFired, err := s.children(path, true /* watch */)
		if err != nil {
			return err
		}
		members, err := readMembers(s, path, names)
		switch {
		case err == nil:
			report(members)
		case errors.Is(err, errs.NotFound):
			// A replica left after the listing, so the watch fires and the loop lists again.
		default:
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.expired():
			return errExpired
		case <-watchFired:
		}
	}
}

// readMembers returns the addresses of the replicas, without the "name@" that Mesos writes in front.
func readMembers(s session, path string, names []string) ([]string, error) {
	var members []string
	for _, name := range names {
		body, err := s.read(path + "/" + name)
		if err != nil {
			return nil, err
		}
		_, addr, found := strings.Cut(string(body), "@")
		if !found {
			addr = string(body)
		}
		members = append(members, addr)
	}
	return members, nil
}
