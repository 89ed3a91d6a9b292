package replog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mezzo/internal/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// save is a batch of records on its way to the disk. The loop does not wait for writes: it queues
// saves in loop.saves, issues them to the write-ahead log (WAL), and finishes them in order as the
// WAL reports them durable.
type save struct {
	records  []wal.Record
	hasState bool // one of the records is the replica's state
	then     afterSave
}

// afterSave is the work that the loop does when a save and all earlier ones are durable.
type afterSave struct {
	messages      []paxos.Message // the messages to send; they rely on the saved records
	begin, chosen uint64          // the positions [begin, chosen) become readable
}

// save starts writing the state and entries of r. Even if there is nothing to write, r's messages
// and readable positions must wait for all earlier saves.
func (lp *loop) save(ctx context.Context, r *paxos.Ready) {
	then := afterSave{messages: r.SendAfter, begin: r.Begin, chosen: r.Chosen}
	switch all := records(r, lp.log.wal.version); {
	case len(all) > 0:
		lp.saves = append(lp.saves, save{records: all, hasState: r.State != nil, then: then})
		lp.issue()
	case len(lp.saves) > 0: // nothing to write: attach the work to the last unfinished save
		last := &lp.saves[len(lp.saves)-1].then
		last.messages, last.begin, last.chosen = append(last.messages, then.messages...), then.begin, then.chosen
	default:
		lp.finish(ctx, then)
	}
}

// issue passes all saves that are not issued yet to the WAL, unless writing is stalled.
//
// A save that contains the state waits until all earlier saves are durable. On a full disk they could
// fail while the small state still fits, and the state would declare missing entries chosen.
func (lp *loop) issue() {
	for !lp.stalled && lp.issued < len(lp.saves) {
		// Finished saves leave lp.saves, so issued > 0 means that earlier saves are in flight.
		// handleSaved calls issue again when they finish.
		if lp.issued > 0 && lp.saves[lp.issued].hasState {
			return
		}
		err := lp.log.wal.Append(lp.saves[lp.issued].records, true, lp.onSaved)
		lp.issued++
		if err != nil {
			lp.onSaved(err)
		}
	}
}

// onSaved queues the result of the oldest issued save. The WAL calls it in its own goroutine.
func (lp *loop) onSaved(err error) {
	lp.mu.Lock()
	lp.results = append(lp.results, err)
	lp.mu.Unlock()
	select {
	case lp.hasResults <- struct{}{}:
	default:
	}
}

// handleSaved finishes the saves that have become durable. If a save fails because the disk is full,
// the results of later saves are ignored even if they succeeded, and retry rewrites them all in
// order. This ensures that the newest record for a position is also the last one on disk.
func (lp *loop) handleSaved() {
	lp.mu.Lock()
	results := lp.results
	lp.results = nil
	lp.mu.Unlock()
	for _, err := range results {
		lp.issued--
		switch {
		case lp.stalled: // an earlier save failed, so this one will be rewritten
		case err == nil:
			then := lp.saves[0].then
			lp.saves = lp.saves[1:]
			lp.finish(context.Background(), then)
		default:
			lp.stalled, lp.retryAt = true, time.Now().Add(time.Second)
			if text := fmt.Sprintf("can't write: %s", errs.Text(err)); text != lp.problem {
				lp.problem = text
				lp.log.deps.Log.Error("can't write to the log's disk; retrying", "err", err)
			}
			if !errors.Is(err, errs.Exhausted) { // the WAL has stopped, and has called Deps.Fatal if the disk failed
				lp.retryAt = time.Now().Add(time.Hour)
			}
		}
	}
	lp.issue()
}

// retry reissues the unfinished saves after a stall, once the backoff has expired.
func (lp *loop) retry() {
	if lp.stalled && lp.issued == 0 && time.Now().After(lp.retryAt) {
		lp.stalled, lp.problem = false, ""
		lp.issue()
	}
}

// finish does the work that was waiting for a save: it sends the messages, truncates the WAL, and
// makes the chosen entries readable.
func (lp *loop) finish(ctx context.Context, t afterSave) {
	lp.post(ctx, t.messages)
	if t.begin > lp.log.Begin() {
		_ = lp.log.wal.Truncate(t.begin, func(error) {}) // the WAL reports a failure by Deps.Fatal
	}
	lp.log.publish(t.begin, t.chosen)
}
