package wal

// This file contains the methods that callers use on an open WAL. Writes are queued for the writer
// goroutine (see writer.go); reads run in the caller's goroutine.

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"mezzo/api/errs"
)

// batch is one call, such as Append or Truncate, on its way to the writer.
type batch struct {
	records         []record
	bytes           int64  // the space that the records take in a segment
	sync            bool   // sync the file before calling done
	truncateBelow   uint64 // the position given to Truncate; 0 for an Append
	syncDurableMark bool   // sync the durable mark too
	clearLost       bool   // set by ClearLost
	chain           *Chain // the chain of an Append; nil for other calls
	done            func(error)
	err             error // set by the writer if the batch could not be written, e.g. on a full disk
}

// Append queues records to be written together, after everything that was appended before. The
// writer calls done once they are written. With sync that means durable, and all earlier records
// are durable too. Without sync they survive a process crash, but not a power failure. An
// Append without records waits for the earlier ones.
//
// A record is either an entry, which belongs to a position, or a state record, which replaces the
// previous one of its kind. The state may describe the batch's entries, so a batch that contains a
// state record is atomic: a crash keeps all of its records or none.
//
// The writer calls done once for each Append that returned nil, in the order of the calls. done
// must neither block nor append.
//
// Ownership: payloads belong to the log until done is called.
// Concurrency: blocks only while Config.QueueBytes are queued.
// Errors: errs.Invalid if a record or the batch is over a limit; errs.Exhausted, from done, if the
// disk is full: nothing of the batch is written, but later batches may be. Any other error means
// that the log is closed or has failed.
func (w *WAL) Append(records []Record, sync bool, done func(error)) error {
	return w.AppendTo(&Chain{}, records, sync, done)
}

// Chain is a sequence of batches in which each one depends on those before it. The zero value is an
// empty chain.
type Chain struct {
	err     error // the error of the first batch that did not fit on the disk; only the writer uses it
	refused error // the first error that AppendTo returned; only AppendTo uses it
}

// AppendTo is like Append, but adds the batch to a chain. Once a batch of the chain was refused or
// did not fit on the disk, all later ones fail too. To retry, start a new chain. Calls for one chain
// must not be concurrent.
func (w *WAL) AppendTo(chain *Chain, records []Record, sync bool, done func(error)) error {
	if chain.refused == nil {
		chain.refused = w.appendBatch(chain, records, sync, done)
	}
	return chain.refused
}

// appendBatch checks the records and queues them as one batch.
func (w *WAL) appendBatch(chain *Chain, records []Record, sync bool, done func(error)) error {
	b := &batch{records: make([]record, 0, len(records)), chain: chain, sync: sync, done: done}
	// An atomic batch starts with a marker. The marker's Position is the number of records, which lets
	// Open detect an incomplete batch. A single record needs no marker, because each record is atomic.
	if len(records) > 1 && slices.ContainsFunc(records, func(r Record) bool { return isState(r.Kind) }) {
		b.records = append(b.records, record{Record: Record{Kind: kindAtomic, Position: uint64(len(records))}})
		b.bytes += recordHeaderBytes
	}
	for _, r := range records {
		limit := MaxPayload
		if isState(r.Kind) {
			limit = MaxState
		}
		if !isState(r.Kind) && !isEntry(r.Kind) || len(r.Payload) > limit {
			return fmt.Errorf("append to log: position %d has kind %#x and %d bytes; must have a kind from %#x to %#x and at most %d bytes: %w",
				r.Position, r.Kind, len(r.Payload), FirstKind, LastState, limit, errs.Invalid)
		}
		b.records = append(b.records, record{Record: r, sum: checksum(r.Payload)})
		b.bytes += slotBytes(len(r.Payload))
	}
	if b.bytes > MaxBatch {
		return fmt.Errorf("append to log: batch of %d records has %d bytes, more than %d: %w",
			len(records), b.bytes, MaxBatch, errs.Invalid)
	}
	return w.enqueue(b)
}

// Truncate discards the entries below a position, and frees the oldest segments that are not needed
// any more. The writer calls done as for Append.
func (w *WAL) Truncate(below uint64, done func(error)) error {
	return w.enqueue(&batch{truncateBelow: below, done: done})
}

// SyncDurableMark syncs the durable mark in the background, if it has changed. Call it regularly: after
// a power failure, Open is only sure to notice the loss of records that were synced before such a call.
func (w *WAL) SyncDurableMark() error {
	return w.enqueue(&batch{syncDurableMark: true, done: func(error) {}})
}

// ClearLost clears Report.Lost in the background, once all earlier appends are durable. The caller
// must have replaced the lost records, or given them up.
func (w *WAL) ClearLost() error {
	return w.enqueue(&batch{sync: true, syncDurableMark: true, clearLost: true, done: func(error) {}})
}

// enqueue hands a batch to the writer, and blocks while the queue is full. An empty queue takes a
// batch of any size.
func (w *WAL) enqueue(b *batch) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.stopped == nil && w.queuedBytes > 0 && w.queuedBytes+b.bytes > w.cfg.QueueBytes {
		w.hasRoom.Wait()
	}
	if w.stopped != nil {
		return w.stopped
	}
	w.queue = append(w.queue, b)
	w.queuedBytes += b.bytes
	w.hasWork.Signal()
	return nil
}

// nextGroup is the writer's end of the queue. It waits until batches are queued and takes all of
// them. It returns none once the log is closed or has failed, and the queue is empty.
func (w *WAL) nextGroup() []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.stopped == nil && len(w.queue) == 0 {
		w.hasWork.Wait()
	}
	group := w.queue
	w.queue, w.queuedBytes = nil, 0
	w.hasRoom.Broadcast()
	return group
}

// stop makes all further appends and reads fail with err. Only the first call counts.
func (w *WAL) stop(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = cmp.Or(w.stopped, err)
	w.hasWork.Broadcast()
	w.hasRoom.Broadcast()
}

// Stats contains counters of the log's activity since Open, and its current size.
type Stats struct {
	Records, Syncs uint64
	StoredBytes    uint64 // total size of payloads
	WrittenBytes   uint64 // written to files, including the zeros written ahead of records
	Created        uint64 // new files
	Recycled       uint64 // obsolete segments whose files were kept for reuse, as spares

	Begin               uint64 // positions below are truncated
	Positions, Segments int
	DiskBytes           int64 // size of all segments, without spares
}

// Stats returns a snapshot of the statistics.
func (w *WAL) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.stats
	s.Begin = w.begin
	s.Positions = len(w.index)
	s.Segments = len(w.segments)
	for _, seg := range w.segments {
		s.DiskBytes += seg.Bytes
	}
	return s
}

// Next returns the first entry at a position or above, or false if there is none.
func (w *WAL) Next(from uint64) (Meta, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i, _ := w.find(from); i < len(w.index) {
		return w.index[i].Meta, true
	}
	return Meta{}, false
}

// Read returns the entry at a position.
//
// Errors: errs.NotFound if there is none; errs.Corrupt names file and offset.
// Ownership: the payload belongs to the caller.
func (w *WAL) Read(position uint64) (Record, error) {
	for {
		at, s, err := w.locate(position)
		var r Record
		if err == nil {
			if r, err = s.read(at); s.retired.Load() {
				continue // the file may have been reused during the read, so look the position up again
			}
		}
		if err != nil {
			err = fmt.Errorf("read position %d of log %q: %w", position, w.cfg.Dir, err)
		}
		return r, err
	}
}

// locate returns the index slot and the segment of the entry at position.
func (w *WAL) locate(position uint64) (slot, *segment, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped != nil {
		return slot{}, nil, w.stopped
	}
	i, ok := w.find(position)
	if !ok {
		return slot{}, nil, fmt.Errorf("no such entry; the log begins at %d: %w", w.begin, errs.NotFound)
	}
	return w.index[i], w.segmentOf(w.index[i]), nil
}

// Records yields the entries from one position to another, both included, in order. It leaves out
// those that are truncated meanwhile, and stops after the first error.
func (w *WAL) Records(from, to uint64) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for m, ok := w.Next(from); ok && m.Position <= to; m, ok = w.Next(m.Position + 1) {
			r, err := w.Read(m.Position)
			truncated := errors.Is(err, errs.NotFound)
			if !truncated && (!yield(r, err) || err != nil) {
				return
			}
			if m.Position == to { // also keeps m.Position + 1 from overflowing
				return
			}
		}
	}
}
