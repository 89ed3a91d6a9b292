package replog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// save is a batch of records on its way to the disk. The loop does not wait for writes: it queues
// saves in loop.saves, issues them to the write-ahead log (WAL), and finishes them in order as the
// WAL reports them durable.
type save struct {
	records []wal.Record
	then    afterSave
}

// afterSave is the work that the loop does when a save and all earlier ones are durable.
type afterSave struct {
	messages      []paxos.Message // the messages to send; they rely on the saved records
	begin, chosen uint64          // the positions [begin, chosen) become readable
	endsDoubt     bool            // the save contains a state without Doubt
}

// save starts writing the state and entries of r. Even if there is nothing to write, r's messages
// and readable positions must wait for all earlier saves.
func (lp *loop) save(ctx context.Context, r *paxos.Ready) {
	then := afterSave{messages: r.SendAfter, begin: r.Begin, chosen: r.Chosen, endsDoubt: r.State != nil && !r.State.Doubt}
	switch all := records(r); {
	case len(all) > 0:
		lp.saves = append(lp.saves, save{records: all, then: then})
		lp.issue()
	case len(lp.saves) > 0: // nothing to write: attach the work to the last unfinished save
		last := &lp.saves[len(lp.saves)-1].then
		last.messages = append(last.messages, then.messages...)
		last.begin = then.begin
		last.chosen = then.chosen
	default:
		lp.finish(ctx, then)
	}
}

// issue passes all saves that are not issued yet to the WAL, unless writing is stalled.
func (lp *loop) issue() {
	for !lp.stalled && lp.issued < len(lp.saves) {
		err := lp.log.wal.AppendTo(lp.chain, lp.saves[lp.issued].records, true /* sync */, lp.onSaved)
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
// the WAL fails all later saves of the same chain too, so that none overtakes it. Writing is then
// stalled until retry issues them again in order.
func (lp *loop) handleSaved() {
	lp.mu.Lock()
	results := lp.results
	lp.results = nil
	lp.mu.Unlock()
	for _, err := range results {
		lp.issued--
		switch {
		case lp.stalled: // this save failed because an earlier one did
		case err == nil:
			then := lp.saves[0].then
			lp.saves = lp.saves[1:]
			lp.finish(context.Background(), then)
		default:
			lp.stalled, lp.retryAt = true, time.Now().Add(time.Second)
			if text := fmt.Sprintf("can't write: %s", errs.Text(err)); text != lp.problem {
				lp.refused, lp.problem = "", text
				lp.log.deps.Log.Error("can't write to the log's disk; retrying", "err", err)
			}
			// Only a full disk is worth retrying soon. After any other error the WAL has stopped, and
			// has called Deps.Fatal if the disk failed.
			if !errors.Is(err, errs.Exhausted) {
				lp.retryAt = time.Now().Add(time.Hour)
			}
		}
	}
}

// retry reissues the unfinished saves after a stall, once all issued saves have failed and the
// backoff has expired. It starts a new chain, because the WAL rejects writes to a failed one.
func (lp *loop) retry() {
	if lp.stalled && lp.issued == 0 && time.Now().After(lp.retryAt) {
		lp.stalled, lp.problem, lp.chain = false, "", &wal.Chain{}
		lp.issue()
	}
}

// finish does the work that was waiting for a save: it sends the messages, truncates the WAL, and
// makes the chosen entries readable.
func (lp *loop) finish(ctx context.Context, t afterSave) {
	lp.post(ctx, t.messages)
	if t.endsDoubt {
		lp.log.wal.endDoubt(lp.log.deps.Log)
	}
	if t.begin > lp.log.Begin() {
		_ = lp.log.wal.Truncate(t.begin, func(error) {}) // the WAL reports a failure by Deps.Fatal
	}
	lp.log.publish(t.begin, t.chosen)
}
