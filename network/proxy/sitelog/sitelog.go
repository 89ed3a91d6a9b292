// Package sitelog keeps the latest requests and errors of one site in memory. Adding an entry takes constant time, and never waits
// for a disk or a reader's connection. docs/design/https.md#the-log gives the reasons.
package sitelog

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/api/mezzo/sites"
)

// The most bytes of an entry's texts.
const maxMethod, maxPath, maxError = 16, 200, 200

// EntryBytes is the most memory that an entry takes.
const EntryBytes = 640

// Log has separate space for errors, so that a flood of ordinary requests can't push them out. It is safe for concurrent use. The zero
// Log keeps nothing until Configure is called.
type Log struct {
	mu               sync.Mutex
	id               string // tells the cursors of this log from those of an earlier one
	began            time.Time
	evicted          time.Time // of the latest eviction among the errors
	requests, errors ring
	isOff            bool
}

// Configure sets how many entries l keeps, and whether it logs requests. Turning that off also deletes what l knows of visitors.
func (l *Log) Configure(entries int, isOff bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.id == "" {
		l.id, l.began = rand.Text(), time.Now().UTC()
	}
	entries = min(entries, sites.MaxLogEntries)
	l.errors.resize(max(entries/6, 1))
	l.requests.resize(max(entries-entries/6, 1))
	if isOff && !l.isOff {
		l.requests.entries, l.requests.oldest, l.requests.deleted = nil, 0, l.requests.added
		for i := range l.errors.entries {
			l.errors.entries[i].Visitor, l.errors.entries[i].Path = "", ""
		}
	}
	l.isOff = isOff
}

// Add stores an entry. Its method, path and error may come from a visitor or a backend.
func (l *Log) Add(e sites.LogEntry, isError bool) {
	if end := strings.IndexAny(e.Path, "?;#"); end >= 0 { // Java's servers put the session after a semicolon
		e.Path = e.Path[:end]
	}
	e.Error, _, _ = strings.Cut(e.Error, `"`) // package http quotes the malformed header or body, which may hold a cookie
	e.Method, e.Path, e.Error = clean(e.Method, maxMethod), clean(e.Path, maxPath), clean(strings.TrimRight(e.Error, ": "), maxError)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case isError && l.isOff:
		e.Visitor, e.Path = "", ""
		l.errors.add(e)
	case isError:
		l.errors.add(e)
	case !l.isOff:
		l.requests.add(e)
	}
}

// AddEviction stores an eviction. Only one in a minute counts as an error, because any visitor can cause them.
func (l *Log) AddEviction(e sites.LogEntry) {
	l.mu.Lock()
	isError := e.Time.Sub(l.evicted).Abs() >= time.Minute
	if isError {
		l.evicted = e.Time
	}
	l.mu.Unlock()
	l.Add(e, isError)
}

// clean returns a copy of text that has only printable ASCII. As a copy, it does not keep a whole request in memory.
func clean(text string, maxBytes int) string {
	if len(text) > maxBytes {
		text = text[:maxBytes-3] + "..."
	}
	return strings.Clone(strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '_'
		}
		return r
	}, text))
}

// Read returns the entries that q selects. It ignores q.Name. A cursor of another log selects all entries.
func (l *Log) Read(q sites.LogQuery) sites.Log {
	l.mu.Lock()
	result := sites.Log{Entries: []sites.LogEntry{}, Began: l.began, Next: fmt.Sprintf("%s-%d-%d", l.id, l.requests.added, l.errors.added)}
	var seenRequests, seenErrors uint64
	if counts, ok := strings.CutPrefix(q.After, l.id); ok {
		_, _ = fmt.Sscanf(counts, "-%d-%d", &seenRequests, &seenErrors) // a damaged cursor only selects more
	}
	l.errors.read(seenErrors, q.Since, &result)
	if !q.Errors {
		l.requests.read(seenRequests, q.Since, &result)
	}
	l.mu.Unlock()
	slices.SortStableFunc(result.Entries, func(a, b sites.LogEntry) int { return a.Time.Compare(b.Time) })
	if q.Last > 0 {
		result.Entries = result.Entries[max(len(result.Entries)-q.Last, 0):]
	}
	return result
}

// ring keeps the latest entries. They are numbered from 0 in the order of their arrival.
type ring struct {
	entries []sites.LogEntry // at most limit
	limit   int
	oldest  int    // an index of entries; 0 until that is full
	added   uint64 // the number of the next entry
	deleted uint64 // the entries below this number were deleted on purpose, so they don't count as dropped
}

func (r *ring) add(e sites.LogEntry) {
	r.added++
	if len(r.entries) < r.limit {
		r.entries = append(r.entries, e)
	} else if r.limit > 0 {
		r.entries[r.oldest] = e
		r.oldest = (r.oldest + 1) % r.limit
	}
}

func (r *ring) resize(limit int) {
	if limit != r.limit {
		all := slices.Concat(r.entries[r.oldest:], r.entries[:r.oldest])
		r.entries, r.oldest, r.limit = slices.Clone(all[max(len(all)-limit, 0):]), 0, limit
	}
}

// read adds the entries from a number and a time on to a result.
func (r *ring) read(from uint64, since time.Time, into *sites.Log) {
	from = max(from, r.deleted)
	first := r.added - uint64(len(r.entries))
	if from < first && (len(r.entries) == 0 || !r.entries[r.oldest].Time.Before(since)) {
		into.Dropped += first - from
	}
	for n := max(from, first); n < r.added; n++ {
		if e := r.entries[(r.oldest+int(n-first))%len(r.entries)]; !e.Time.Before(since) {
			into.Entries = append(into.Entries, e)
		}
	}
}
