// Package archive stores records of ended tasks in a file: how they ended, what they used, and the end of
// their output. Package mezzo/agent/history decides which records are dropped.
package archive

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/agent/history"
	pb "mezzo/api/history"
	"mezzo/internal/errs"
)

// Archive is an open file of records. It is safe for concurrent use.
type Archive struct {
	log   *slog.Logger
	store *checkpoint.Store

	writing sync.Mutex // locked during a commit
	mu      sync.Mutex // guards what follows; writing is locked before it
	index   *history.Index
	waiting []*pb.Record // records for the next commit; at most maxWaiting after a failed one
}

// maxWaiting bounds the records that wait for a disk that can't be written.
const maxWaiting = 1024

// prefix is the beginning of a record's key. The container's ID follows it.
const prefix = "ended/"

// Open opens the archive at path, or creates it. If the file is damaged, Open renames
// it and begins an empty one: an agent must not fail for lack of its history.
//
// Errors: errs.Conflict if another process is using it.
func Open(path string, limits history.Limits, log *slog.Logger) (*Archive, error) {
	a := &Archive{log: log, index: history.New(limits)}
	err := a.load(path)
	if errors.Is(err, errs.Corrupt) {
		aside := fmt.Sprintf("%s.corrupt-%d", path, time.Now().Unix())
		log.Error("the history of ended tasks is damaged; starting a new one", "err", err, "aside", aside)
		if err = os.Rename(path, aside); err == nil {
			a.index = history.New(limits)
			err = a.load(path)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the history of ended tasks: %w", err)
	}
	return a, nil
}

func (a *Archive) load(path string) error {
	store, err := checkpoint.Open(path)
	if err != nil {
		return err
	}
	records, problems, err := store.Load()
	if err != nil {
		return errors.Join(err, store.Close())
	}
	if len(problems) > 0 {
		return errors.Join(append(problems, store.Close())...)
	}
	var drop []string
	for key, value := range records {
		r := &pb.Record{}
		if err := proto.Unmarshal(value, r); err != nil || prefix+r.GetContainerId() != key {
			return errors.Join(fmt.Errorf("record %q: %w", key, errs.Corrupt), err, store.Close())
		}
		drop = append(drop, a.index.Add(history.EntryOf(r, len(key)+len(value)))...)
	}
	a.store = store
	if err := a.drop(drop); err != nil { // the limits are lower than they were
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
		changes = append(changes, checkpoint.Change{Key: prefix + container})
	}
	return a.store.Commit(changes)
}

// Close closes the file. No other call may be under way.
func (a *Archive) Close() error { return a.store.Close() }

// Add saves a record. Records that are added at the same time are written together. After an error, the
// record waits for the next Add or Flush.
func (a *Archive) Add(r *pb.Record) error {
	a.mu.Lock()
	a.waiting = append(a.waiting, r)
	a.mu.Unlock()
	return a.Flush()
}

// Flush saves all waiting records.
func (a *Archive) Flush() error {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.mu.Lock()
	batch := a.waiting
	a.waiting = nil
	a.mu.Unlock()
	err := a.commit(batch)
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.waiting = append(batch, a.waiting...)
		a.waiting = a.waiting[max(0, len(a.waiting)-maxWaiting):]
	}
	return err
}

// Expire drops records that are too old.
func (a *Archive) Expire(now time.Time) error {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.mu.Lock()
	drop := a.index.Expire(now)
	a.mu.Unlock()
	return a.drop(drop)
}

// commit writes a batch. The caller holds writing.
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
		key := prefix + r.GetContainerId()
		changes[key] = value
		for _, container := range a.index.Add(history.EntryOf(r, len(key)+len(value))) {
			changes[prefix+container] = nil
		}
	}
	a.mu.Unlock()
	var list []checkpoint.Change
	for key, value := range changes {
		list = append(list, checkpoint.Change{Key: key, Value: value})
	}
	if err := a.store.Commit(list); err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, r := range batch {
			a.index.Remove(r.GetContainerId())
		}
		return err
	}
	return nil
}

// Missed reports whether a task that ended at this time has no record because the agent died before it
// wrote one. If the task ended long before that of the newest record, its record was dropped instead.
func (a *Archive) Missed(container string, ended time.Time) bool {
	const late = time.Minute // how far out of order records may be written
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.index.Has(container) && ended.After(a.index.Newest().Add(-late))
}

// maxAnswerBytes bounds the records that one query returns.
const maxAnswerBytes = 1 << 20

// Find returns the records that q selects, the newest first. more is true if there are others.
func (a *Archive) Find(q *pb.Query) (records []*pb.Record, more bool, err error) {
	a.mu.Lock()
	containers, more := a.index.Select(q)
	a.mu.Unlock()
	size := 0
	for _, container := range containers {
		value, err := a.store.Get(prefix + container)
		if err != nil {
			return nil, false, err
		}
		if value == nil {
			continue // dropped meanwhile
		}
		r := &pb.Record{}
		if err := proto.Unmarshal(value, r); err != nil {
			return nil, false, fmt.Errorf("record of container %s: %w: %w", container, err, errs.Corrupt)
		}
		if !q.GetOutput() {
			r.Stdout, r.Stderr = nil, nil
		}
		if size += proto.Size(r); size > maxAnswerBytes && len(records) > 0 {
			return records, true, nil
		}
		records = append(records, r)
	}
	return records, more, nil
}
