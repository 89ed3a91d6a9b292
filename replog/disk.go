package replog

// This file converts between the Paxos core's state and entries and the records of the write-ahead
// log (WAL), and restores a core from disk.

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// kindState is the kind of the record that holds paxos.State. Entries use their paxos.Kind.
const kindState = wal.FirstState

// kindLineage is the kind of the record that holds State.Lineage. A log without one has the empty lineage.
const kindLineage = kindState + 4

// stateVersion is the first byte of the state record.
const stateVersion = 1

// walOwner is a fixed placeholder for the ensemble ID that a WAL needs at creation. A replica
// creates its WAL before it joins an ensemble, so the real ID is in the state record instead.
var walOwner = wal.ID([]byte("mezzo replog 1.."))

// encodeState returns the payload of a state record, with numbers in big-endian order. The fields
// and their sizes in bytes are:
//
//	version 1 | ensemble 16 | promised 8 | begin 8 | chosen 8 | members
func encodeState(s paxos.State) []byte {
	b := append([]byte{stateVersion}, s.Ensemble[:]...)
	for _, v := range []uint64{uint64(s.Promised), s.Begin, s.Chosen} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return append(b, s.Members.Encode()...)
}

// parseState decodes the result of encodeState.
func parseState(b []byte) (paxos.State, error) {
	const size = 1 + 16 + 3*8 // everything before the members
	if len(b) < size || b[0] != stateVersion {
		return paxos.State{}, fmt.Errorf("state of %d bytes does not have version %d: %w", len(b), stateVersion, errs.Corrupt)
	}
	members, err := paxos.ParseMembership(b[size:])
	if err != nil {
		return paxos.State{}, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	number := func(i int) uint64 { return binary.BigEndian.Uint64(b[17+8*i:]) } // 17 skips the version and the ensemble
	return paxos.State{
		Ensemble: paxos.ID(b[1:17]), Promised: paxos.Ballot(number(0)), Begin: number(1), Chosen: number(2), Members: members,
	}, nil
}

// StateOf returns the replica's state from the result of scanning its WAL, or the zero State if
// none was saved yet. Doubt is not part of the state record: the WAL's durable mark keeps it, along with a
// second copy of the promise.
func StateOf(r *wal.Report) (paxos.State, error) {
	record, ok := r.State[kindState]
	if !ok && r.Lost && r.Ballot > 0 {
		return paxos.State{}, fmt.Errorf("all records of the log are lost: %w", errs.Corrupt)
	}
	if !ok {
		return paxos.State{}, nil
	}
	s, err := parseState(record.Payload)
	if err != nil {
		return s, err
	}
	s.Doubt = r.Lost
	s.Promised = max(s.Promised, paxos.Ballot(r.Ballot))
	if s.Lineage, err = paxos.ParseLineage(r.State[kindLineage].Payload); err != nil {
		return s, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	return s, nil
}

func entryOf(r wal.Record) paxos.Entry {
	return paxos.Entry{Position: r.Position, Ballot: paxos.Ballot(r.Ballot), Kind: paxos.Kind(r.Kind), Data: r.Payload}
}

// records converts the state and entries that the core wants saved to WAL records. They must be
// appended as one batch, which the WAL saves atomically: the state may declare these entries chosen.
func records(r *paxos.Ready) []wal.Record {
	all := make([]wal.Record, 0, len(r.Entries)+1)
	if r.State != nil {
		all = append(all, wal.Record{Kind: kindState, Ballot: uint64(r.State.Promised), Payload: encodeState(*r.State)})
	}
	if r.NewLineage {
		all = append(all, wal.Record{Kind: kindLineage, Payload: []byte(r.State.Lineage)})
	}
	for _, e := range r.Entries {
		all = append(all, wal.Record{Kind: uint8(e.Kind), Position: e.Position, Ballot: uint64(e.Ballot), Payload: e.Data})
	}
	return all
}

// disk is the open directory of a replica.
type disk struct {
	*wal.WAL
	member wal.ID // the replica's ID
	damage damage
}

// restore opens the disk and returns it with a core restored from its contents.
func restore(cfg Config, d Deps) (_ *disk, _ *paxos.Core, err error) {
	c := wal.Config{Dir: cfg.Dir, Ensemble: walOwner, MustExist: cfg.MustExist, SegmentBytes: cfg.SegmentBytes}
	w, report, err := wal.Open(c, wal.Deps{FS: d.FS, Fatal: d.Fatal})
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			_ = w.Close()
		}
	}()
	if err := declareFeatures(cfg.Dir, d, w, report); err != nil {
		return nil, nil, err
	}
	if err := adoptTick(cfg.Tick, w, report); err != nil {
		return nil, nil, err
	}
	core, err := coreOf(cfg, d, w, report)
	if err != nil {
		return nil, nil, err
	}
	return &disk{w, report.Member, reportDamage(d.Log, report)}, core, nil
}

// coreOf returns the core for the state and the entries on the disk.
func coreOf(cfg Config, d Deps, w *wal.WAL, report *wal.Report) (*paxos.Core, error) {
	state, entries, err := readAccepted(w, report)
	if err != nil {
		return nil, err
	}
	if m := state.Members; len(m.Members) > cfg.Voters && !cfg.Grow {
		return nil, fmt.Errorf("this master was started for %d masters (quorum %d), "+
			"but its log has %d members (quorum %d); name all of them, or remove some with `mezzo admin replog rm`, "+
			"or, if they are permanently lost, use `mezzo admin replog recover`: %w",
			cfg.Voters, cfg.Voters/2+1, len(m.Members), m.Quorum(), errs.Conflict)
	}
	var random [24]byte                             // 16 bytes for the ID of a new ensemble, 8 for the seed
	_, _ = rand.Read(random[:])                     // never fails
	_, initialized := report.State[kindInitialized] // written by `mezzo admin replog initialize`
	if state.Ensemble == (paxos.ID{}) && !cfg.Bootstrap && !initialized {
		d.Log.Warn("the log is empty, and this master may not create one: "+
			"it waits for a master that has the log, or for `mezzo admin replog initialize` on all masters",
			"dir", cfg.Dir)
	}
	peers := newCandidates(cfg).peers(cfg.Addr)
	return paxos.New(paxos.Config{
		ID: paxos.ID(report.Member), Addr: cfg.Addr, Peers: peers, Voters: cfg.targetVoters(peers, state.Members),
		Bootstrap: cfg.Bootstrap || initialized,
		Ensemble:  paxos.ID(random[:16]), Seed: binary.BigEndian.Uint64(random[16:]),
	}, state, entries)
}
