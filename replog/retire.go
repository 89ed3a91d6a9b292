package replog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
)

// Retire removes the voter at addr and waits until the change is chosen. Unlike Remove, it works
// even if that replica is running and is one of the leader's configured peers.
//
// The leader would give such a replica its vote back, so Retire also takes addr off the list of
// peers. Once the caller has cut the replica off, for example by revoking its certificate, it must
// call readmit. That restores the list, so that a replacement at the same address can become a
// voter.
//
// Errors: errs.Unavailable if this replica does not lead, or if no quorum accepts the change before
// ctx is done.
func (l *Log) Retire(ctx context.Context, addr string) (readmit func(), err error) {
	err = l.do(ctx, func(lp *loop) {
		lp.candidates.retiring = append(lp.candidates.retiring, addr)
		lp.updatePeers()
	})
	if err != nil {
		return nil, err
	}
	readmit = func() {
		_ = l.do(context.WithoutCancel(ctx), func(lp *loop) { // fails only after Close
			if i := slices.Index(lp.candidates.retiring, addr); i >= 0 {
				lp.candidates.retiring = slices.Delete(lp.candidates.retiring, i, i+1)
			}
			lp.updatePeers()
		})
	}
	// Core.Remove only proposes the change. Repeat it until the membership no longer includes addr.
	poll := time.NewTicker(l.cfg.Tick)
	defer poll.Stop()
	for {
		isVoter := false
		doErr := l.do(ctx, func(lp *loop) {
			_, isVoter = lp.core.State().Members.At(addr)
			if isVoter {
				err = lp.core.Remove(addr)
			}
		})
		switch {
		case doErr != nil:
			err = doErr
		case !isVoter:
			return readmit, nil
		case errors.Is(err, paxos.ErrNotLeading):
			err = fmt.Errorf("this master stopped leading: %w", errs.Unavailable)
		case err == nil || errors.Is(err, paxos.ErrChanging): // this change or another one is not chosen yet
			select {
			case <-poll.C:
				continue
			case <-ctx.Done():
				err = fmt.Errorf("too few of the other replicas answer: %w: %w", context.Cause(ctx), errs.Unavailable)
			}
		}
		readmit()
		return nil, fmt.Errorf("remove voter %s: %w", addr, err)
	}
}
