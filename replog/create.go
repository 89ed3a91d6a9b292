package replog

import (
	"crypto/rand"
	"errors"
	"fmt"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// Create writes a new log into an empty directory. Its only voter is the replica that opens dir, at any address. It has
// the given entries, from position begin on, and a new ensemble ID, so no replica of another log can take part in it.
// After an error or a crash, remove dir.
//
// Errors: errs.Exists if dir has a log.
func Create(dir string, begin uint64, data [][]byte) (err error) {
	errc := make(chan error, 2) // a disk failure is sent twice: by Fatal and by Append's callback
	w, report, err := wal.Open(wal.Config{Dir: dir, Ensemble: walOwner}, wal.Deps{Fatal: func(err error) { errc <- err }})
	if err != nil {
		return fmt.Errorf("create log: %w", err)
	}
	defer func() {
		if err = errors.Join(err, w.Close()); err != nil {
			err = fmt.Errorf("create log %q: %w", dir, err)
		}
	}()
	if _, exists := report.State[kindState]; exists {
		return errs.Exists
	}
	save := func(r *paxos.Ready) error {
		if err := w.Append(records(r), true /* sync */, func(err error) { errc <- err }); err != nil {
			return err
		}
		return <-errc
	}
	// The result equals that of Recover on a replica that has accepted the entries and is no voter.
	var first, second paxos.ID
	_, _ = rand.Read(first[:]) // never fails
	_, _ = rand.Read(second[:])
	entries := make([]paxos.Entry, len(data))
	for i, d := range data {
		entries[i] = paxos.Entry{Position: begin + uint64(i), Kind: paxos.Data, Data: d}
	}
	created, err := paxos.Recover(paxos.ID(report.Member), second, paxos.State{Ensemble: first, Begin: begin, Chosen: begin}, entries)
	if err != nil {
		return err
	}
	for i := range created.Entries { // one batch could be too large
		if err := save(&paxos.Ready{Entries: created.Entries[i : i+1]}); err != nil {
			return err
		}
	}
	return save(&paxos.Ready{State: &created.State})
}
