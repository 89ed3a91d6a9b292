package history

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/api/errs"
	pb "mezzo/api/wire/history"
)

// This file stores the agent's records of ended tasks in a file. A record describes how the
// task ended and what it used, and contains the tail of its output. An Index
// decides which records are dropped to stay within the size and age limits.

// Archive is an open file of records. It keeps an index in memory and reads the records themselves
// from the file on demand. It is safe for concurrent use.
type Archive struct {
	log   *slog.Logger
	store *checkpoint.Store // the file: a key-value store of encoded records

	writeMu sync.Mutex   // serializes writes to store; must be locked before mu
	mu      sync.Mutex   // guards the fields below
	index   *Index       // its Add returns the container IDs of the records that no longer fit
	pending []*pb.Record // records for the next commit; trimmed to maxPending when a commit fails
}

// maxPending is the maximum number of records that are kept for a retry while writes to the disk
// fail. The oldest are discarded first.
const maxPending = 1024

// keyPrefix is prepended to a container ID to form the key of its record in the store.
const keyPrefix = "ended/"

// OpenArchive opens the archive at path, creating it if necessary. If the file is corrupt, OpenArchive renames it
// and starts an empty one, because losing the history must not prevent the agent from starting.
//
// Errors: errs.Conflict if another process is using the file.
func OpenArchive(path string, limits Limits, log *slog.Logger) (*Archive, error) {
	a := &Archive{log: log, index: New(limits)}
	err := a.load(path)
	if errors.Is(err, errs.Corrupt) {
		corruptPath := fmt.Sprintf("%s.corrupt-%d", path, time.Now().Unix())
		log.Error("the history of ended tasks is damaged; starting a new one", "err", err, "quarantined", corruptPath)
		if err = os.Rename(path, corruptPath); err == nil {
			a.index = New(limits)
			err = a.load(path)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the history of ended tasks: %w", err)
	}
	return a, nil
}

// load opens the file at path and rebuilds the index from its records. If load fails, the file is
// closed.
func (a *Archive) load(path string) error {
	store, err := checkpoint.Open(path)
	if err != nil {
		return err
	}
	records, problems, err := store.Load()
	if err != nil {
		return errors.Join(err, store.Close())
	}
	if len(problems) > 0 { // some records are damaged
		return errors.Join(append(problems, store.Close())...)
	}
	var evicted []string
	for key, value := range records {
		r := &pb.Record{}
		if err := proto.Unmarshal(value, r); err != nil || keyPrefix+r.GetContainerId() != key {
			return errors.Join(fmt.Errorf("record %q: %w", key, errs.Corrupt), err, store.Close())
		}
		evicted = append(evicted, a.index.Add(EntryOf(r, len(key)+len(value)))...)
	}
	a.store = store
	if err := a.drop(evicted); err != nil { // the limits may have been lowered since the last run
		return errors.Join(err, store.Close())
	}
	return nil
}

// drop removes records from the file.
func (a *Archive) drop(containers []string) error {
	if len(containers) == 0 {
		return nil
	}
	changes := make([]checkpoint.Change, 0, len(containers))
	for _, container := range containers {
		changes = append(changes, checkpoint.Change{Key: keyPrefix + container}) // a nil Value deletes the key
	}
	return a.store.Commit(changes)
}

// Close closes the file. No other call may be under way.
func (a *Archive) Close() error { return a.store.Close() }

// Add saves a record. Concurrent calls are batched into one commit. If the commit fails, the next
// Add or Flush retries the record.
func (a *Archive) Add(r *pb.Record) error {
	a.mu.Lock()
	a.pending = append(a.pending, r)
	a.mu.Unlock()
	return a.Flush()
}

// Flush saves all pending records.
func (a *Archive) Flush() error {
	a.writeMu.Lock()
	defer a.writeMu.Unlock()
	a.mu.Lock()
	batch := a.pending
	a.pending = nil
	a.mu.Unlock()
	err := a.commit(batch)
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pending = append(batch, a.pending...)
		a.pending = a.pending[max(0, len(a.pending)-maxPending):]
	}
	return err
}

// Expire drops records that are too old.
func (a *Archive) Expire(now time.Time) error {
	a.writeMu.Lock()
	defer a.writeMu.Unlock()
	a.mu.Lock()
	expired := a.index.Expire(now)
	a.mu.Unlock()
	return a.drop(expired)
}

// commit adds a batch of records to the index and writes them to the file. The same transaction
// deletes the records that the index evicts to make room. The caller must hold writeMu.
func (a *Archive) commit(batch []*pb.Record) error {
	if len(batch) == 0 {
		return nil
	}
	changes := make(map[string][]byte, len(batch))
	a.mu.Lock()
	for _, r := range batch {
		value, err := proto.Marshal(r)
		if err != nil { // one invalid record must not keep the others from being written
			a.log.Error("can't save the record of an ended task", "container_id", r.GetContainerId(), "err", err)
			continue
		}
		key := keyPrefix + r.GetContainerId()
		changes[key] = value
		for _, container := range a.index.Add(EntryOf(r, len(key)+len(value))) {
			changes[keyPrefix+container] = nil // a nil value deletes the key
		}
	}
	a.mu.Unlock()
	var list []checkpoint.Change
	for key, value := range changes {
		list = append(list, checkpoint.Change{Key: key, Value: value})
	}
	if err := a.store.Commit(list); err != nil {
		// The batch is not in the file, so take it out of the index. Flush queues it for a retry.
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, r := range batch {
			a.index.Remove(r.GetContainerId())
		}
		return err
	}
	return nil
}

// Missed reports whether the record of a task that ended at the given time should exist but does
// not, as happens if the agent dies before writing it. If the task ended more than a minute before
// the newest recorded task, Missed assumes that its record was written and later dropped, and
// returns false.
func (a *Archive) Missed(container string, ended time.Time) bool {
	const maxSkew = time.Minute // how far out of order records may be written
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.index.Has(container) && ended.After(a.index.Newest().Add(-maxSkew))
}

// Each calls visit with every record, in no particular order.
func (a *Archive) Each(visit func(*pb.Record)) error {
	values, _, err := a.store.Load() // OpenArchive has dealt with damaged records
	for _, value := range values {
		if r := (&pb.Record{}); proto.Unmarshal(value, r) == nil {
			visit(r)
		}
	}
	return err
}

// maxAnswerBytes limits the total size of the records that one query returns.
const maxAnswerBytes = 1 << 20

// Find returns the records that match q, in the order of Index.Select, and reports whether there are more, which q's
// limit or maxAnswerBytes cut off. The records include the tasks' output only if q asks for it.
func (a *Archive) Find(q *pb.Query) (records []*pb.Record, more bool, err error) {
	a.mu.Lock()
	containers, more := a.index.Select(q)
	a.mu.Unlock()
	size := 0
	for _, container := range containers {
		value, err := a.store.Get(keyPrefix + container)
		if err != nil {
			return nil, false, err
		}
		if value == nil {
			continue // dropped since Select, or not committed yet
		}
		r := &pb.Record{}
		if err := proto.Unmarshal(value, r); err != nil {
			return nil, false, fmt.Errorf("record of container %s: %w: %w", container, err, errs.Corrupt)
		}
		if !q.GetOutput() {
			r.Stdout, r.Stderr = nil, nil
		}
		// The first record is returned whatever its size.
		size += proto.Size(r)
		if size > maxAnswerBytes && len(records) > 0 {
			return records, true, nil
		}
		records = append(records, r)
	}
	return records, more, nil
}
