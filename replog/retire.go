package replog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/internal/errs"
	"mezzo/replog/paxos"
)

// Retire takes the vote away from the replica at an address, even if it runs and is one of the
// leader's peers, and waits until that is chosen. This leader does not give a replica at that address
// a vote before readmit is called, which the caller must do once it has disconnected the replica.
//
// Errors: errs.Unavailable if this replica does not lead, or if too few voters agree until ctx ends.
func (l *Log) Retire(ctx context.Context, addr string) (readmit func(), err error) {
	var peers []string
	err = l.do(ctx, func(lp *loop) {
		peers = lp.core.Peers()
		lp.core.SetPeers(slices.DeleteFunc(slices.Clone(peers), func(p string) bool { return p == addr }))
	})
	if err != nil {
		return nil, err
	}
	readmit = func() {
		_ = l.do(context.WithoutCancel(ctx), func(lp *loop) { lp.core.SetPeers(peers) }) // fails only after Close
	}
	poll := time.NewTicker(l.cfg.Tick)
	defer poll.Stop()
	for {
		votes := false
		failed := l.do(ctx, func(lp *loop) {
			if _, votes = lp.core.State().Members.At(addr); votes {
				err = lp.core.Remove(addr)
			}
		})
		switch {
		case failed != nil:
			err = failed
		case !votes:
			return readmit, nil
		case errors.Is(err, paxos.ErrNotLeading):
			err = fmt.Errorf("this master stopped leading: %w", errs.Unavailable)
		case err == nil || errors.Is(err, paxos.ErrChanging):
			select {
			case <-poll.C:
				continue
			case <-ctx.Done():
				err = fmt.Errorf("too few of the other replicas answer: %w: %w", context.Cause(ctx), errs.Unavailable)
			}
		}
		readmit()
		return nil, fmt.Errorf("take the vote of %s: %w", addr, err)
	}
}
