package replog

import (
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// Recovered is the result of Recover.
type Recovered struct {
	Before, After paxos.Membership // the voters before and after
	Ensemble      paxos.ID         // the ID of the new ensemble
	End           uint64           // position after the last entry
}

// Recover makes one replica the only voter of the log. It is for a log that has lost the majority
// of its voters for good. The log keeps every entry that this replica has. The other replicas can't
// take part any more; each needs an empty directory to join as a new one. No other process may use dir
// while Recover runs.
//
// This replica may lack acknowledged entries, for example if the other voters could form a quorum
// without it. Whenever that is possible, Recover requires acceptLoss.
//
// Errors: errs.Conflict if a process uses the directory, or if entries may be missing and
// acceptLoss is not set; errs.NotFound if there is no log.
func Recover(dir string, acceptLoss bool) (r Recovered, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("recover log %q: %w", dir, err)
		}
	}()
	errc := make(chan error, 2) // a disk failure is sent twice: by Fatal and by Append's callback
	w, report, err := wal.Open(wal.Config{Dir: dir, Ensemble: walOwner, MustExist: true}, wal.Deps{Fatal: func(err error) { errc <- err }})
	if err != nil {
		return Recovered{}, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	if _, err := readFeatures(dir, report); err != nil {
		return Recovered{}, err
	}
	state, entries, err := readAccepted(w, report)
	if err != nil {
		return Recovered{}, err
	}
	var randomID paxos.ID
	_, _ = rand.Read(randomID[:]) // never fails
	recovery, err := paxos.Recover(paxos.ID(report.Member), randomID, state, entries)
	switch {
	case errors.Is(err, paxos.ErrUnknown):
		return Recovered{}, fmt.Errorf("it belongs to no ensemble yet: %w", errs.NotFound)
	case err != nil:
		return Recovered{}, err
	case state.Doubt && !acceptLoss:
		return Recovered{}, fmt.Errorf("its end is damaged and may have lost acknowledged entries: start all masters if you can; "+
			"to go on without these entries, use --accept-loss: %w", errs.Conflict)
	case !recovery.Complete && !acceptLoss:
		return Recovered{}, fmt.Errorf("the other members may have acknowledged entries that are not here "+
			"(%d members, quorum %d): start one of them if you can; "+
			"to go on without these entries, use --accept-loss: %w",
			len(state.Members.Members), state.Members.Quorum(), errs.Conflict)
	}
	time.Sleep(leaseOf(lastTick(report))) // an old leader may still rely on a lease that this replica granted before it was stopped
	batch := records(&paxos.Ready{State: &recovery.State, Entries: recovery.Entries, NewLineage: true})
	if err := w.Append(batch, true /* sync */, func(err error) { errc <- err }); err != nil {
		return Recovered{}, err
	}
	if err := <-errc; err != nil {
		return Recovered{}, err
	}
	if err := w.ClearLost(); err != nil { // Close waits for it
		return Recovered{}, err
	}
	after := recovery.State
	return Recovered{Before: recovery.Before, After: after.Members, Ensemble: after.Ensemble, End: after.Chosen}, nil
}

// readAccepted returns a replica's state, and its entries from position state.Chosen on. The replica
// has accepted these, but does not know whether they were chosen.
func readAccepted(w *wal.WAL, report *wal.Report) (state paxos.State, entries []paxos.Entry, err error) {
	if state, err = StateOf(report); err != nil || report.Last < state.Chosen {
		return state, nil, err
	}
	for r, err := range w.Records(max(state.Chosen, report.First), report.Last) {
		if err != nil {
			return state, nil, err
		}
		entries = append(entries, entryOf(r))
	}
	return state, entries, nil
}
