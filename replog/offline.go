package replog

// This file contains offline operations on the directory of a stopped replica, for `mezzo admin replog`.

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// Verify checks the directory of a stopped replica, and changes nothing.
//
// Errors: errs.Corrupt names file and offset; errs.NotFound if there is no log.
func Verify(dir string) (*wal.Report, error) {
	r, err := wal.Verify(wal.OS(dir))
	if err != nil {
		return nil, fmt.Errorf("verify log %q: %w", dir, err)
	}
	return r, nil
}

// ReadDir returns the state and the entries of a stopped replica. The entries are ordered by
// position. Those from State.Chosen on are accepted, and not known to be chosen.
func ReadDir(dir string) (paxos.State, []paxos.Entry, error) {
	newest := map[uint64]paxos.Entry{} // by position; a later record overwrites an earlier one
	r, err := wal.Dump(wal.OS(dir), func(i wal.Item) {
		// Keep only entries. The WAL's internal records have a Name, and state records have higher kinds.
		if i.Name == "" && i.Kind < wal.FirstState {
			e := entryOf(i.Record)
			e.Data = slices.Clone(e.Data)
			newest[e.Position] = e
		}
	})
	if err != nil {
		return paxos.State{}, nil, fmt.Errorf("read log %q: %w", dir, err)
	}
	state, err := StateOf(r)
	if err != nil {
		return paxos.State{}, nil, fmt.Errorf("read log %q: %w", dir, err)
	}
	var all []paxos.Entry
	for _, e := range newest {
		if e.Position >= state.Begin {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b paxos.Entry) int { return cmp.Compare(a.Position, b.Position) })
	return state, all, nil
}

// Dump describes each record of a stopped replica in one line, in the order on the disk.
func Dump(dir string, visit func(line string)) error {
	_, err := wal.Dump(wal.OS(dir), func(i wal.Item) {
		description := i.Name
		switch s, err := parseState(i.Payload); {
		case description != "": // an internal record of the WAL
		case i.Kind == kindState && err != nil:
			description = err.Error()
		case i.Kind == kindState:
			description = fmt.Sprintf("state: promised %d, begin %d, chosen %d, %d members since %d",
				s.Promised, s.Begin, s.Chosen, len(s.Members.Members), s.Members.Since)
		default:
			description = fmt.Sprintf("position %d, ballot %d, kind %d, %d bytes", i.Position, i.Ballot, i.Kind, len(i.Payload))
		}
		visit(fmt.Sprintf("%s %8d  %s", i.File, i.Offset, description))
	})
	if err != nil {
		return fmt.Errorf("dump log %q: %w", dir, err)
	}
	return nil
}

// kindInitialized is the kind of the record by which Initialize marks a directory.
const kindInitialized = kindState + 1

// Initialize prepares a directory so that its replica may create a new log together with the others,
// even if Config.Bootstrap is not set.
//
// Errors: errs.Exists if the directory has a log already.
func Initialize(dir string) error {
	if r, err := wal.Verify(wal.OS(dir)); err == nil {
		if _, exists := r.State[kindState]; exists {
			return fmt.Errorf("initialize log %q: the directory already contains a log: %w", dir, errs.Exists)
		}
	}
	errc := make(chan error, 2) // a disk failure is sent twice: by Fatal and by Append's callback
	w, _, err := wal.Open(wal.Config{Dir: dir, Ensemble: walOwner}, wal.Deps{Fatal: func(err error) { errc <- err }})
	if err != nil {
		return fmt.Errorf("initialize log: %w", err)
	}
	if err := w.Append([]wal.Record{{Kind: kindInitialized}}, true /* sync */, func(err error) { errc <- err }); err != nil {
		errc <- err
	}
	if err := <-errc; err != nil {
		return fmt.Errorf("initialize log %q: %w", dir, err)
	}
	return w.Close()
}
