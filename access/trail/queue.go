package trail

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"mezzo/api/mezzo/audit"
	"mezzo/internal/recent"
)

// The limits of a queue. Only records that nobody waits for are subject to the rates.
const (
	maxQueued, maxQueuedOfShare  = 4096, 1024
	maxQueuedRefusals            = 512 // of all shares together, so that they leave space for changes
	refusalBurst, refusalRate    = 50, 0.5
	frequentBurst, frequentRate  = 1000, 10
	omissionInterval, maxLimited = 10 * time.Second, 4096
)

// queue holds the records of one machine that the leader has not confirmed, the oldest first. It counts the records that exceed
// its limits, and replaces them with one entry for each share. It is not safe for concurrent use.
type queue struct {
	machine  string
	records  []audit.Record
	first    uint64              // the number of records that were removed so far, and so the position of records[0]
	byShare  map[audit.Share]int // counts records
	refusals int                 // counts the records whose class IsRefusal
	rates    *recent.Map[audit.Share, *rate.Limiter]
	omitted  map[audit.Share]omission
}

// omission describes the records of a share that were left out, and that no entry mentions yet.
type omission struct {
	count int
	since time.Time
	last  audit.Entry
}

func newQueue(machine string) *queue {
	return &queue{
		machine: machine, byShare: map[audit.Share]int{}, omitted: map[audit.Share]omission{},
		rates: recent.NewMap[audit.Share, *rate.Limiter](maxLimited),
	}
}

// end returns the position after the last record.
func (q *queue) end() uint64 { return q.first + uint64(len(q.records)) }

// push appends a record, whatever the limits say.
func (q *queue) push(r audit.Record) {
	r.Entry.Machine = q.machine
	q.records = append(q.records, r)
	q.count(r.Share, 1)
}

func (q *queue) count(s audit.Share, n int) {
	q.byShare[s] += n
	if q.byShare[s] == 0 {
		delete(q.byShare, s)
	}
	if s.Class.IsRefusal() {
		q.refusals += n
	}
}

// offer appends a record if the limits allow that, and otherwise counts it.
func (q *queue) offer(r audit.Record, now time.Time) {
	if q.hasSpace(r.Share) && q.admits(r.Share, now) {
		q.push(r)
		return
	}
	o, known := q.omitted[r.Share]
	if !known {
		o.since = now
	}
	o.count++
	o.last = r.Entry
	q.omitted[r.Share] = o
}

// hasSpace reports whether a share may queue another record. Its first few always fit, so that others' floods can't displace them.
func (q *queue) hasSpace(s audit.Share) bool {
	const guaranteed = 16
	if s.Class.IsRefusal() {
		return q.refusals < maxQueuedRefusals
	}
	return q.byShare[s] < guaranteed || q.byShare[s] < maxQueuedOfShare && len(q.records) < maxQueued
}

func (q *queue) admits(s audit.Share, now time.Time) bool {
	if !s.Class.IsRefusal() && s.Class != audit.Frequent {
		return true
	}
	l, known := q.rates.Get(s)
	if !known {
		l = rate.NewLimiter(refusalRate, refusalBurst)
		if s.Class == audit.Frequent {
			l = rate.NewLimiter(frequentRate, frequentBurst)
		}
		q.rates.Put(s, l)
	}
	return l.AllowN(now, 1)
}

// noteOmissions appends an entry for each share whose omissions have begun omissionInterval ago. It is the last one that
// was left out, with the number of the others as the detail "omitted".
func (q *queue) noteOmissions(now time.Time) {
	for share, o := range q.omitted {
		if now.Sub(o.since) >= omissionInterval && q.hasSpace(share) {
			e := o.last
			e.Action = e.With("omitted", o.count-1)
			q.push(audit.Record{Share: share, Entry: e})
			delete(q.omitted, share)
		}
	}
}

// batch returns a copy of the oldest records.
func (q *queue) batch() []audit.Record {
	return slices.Clone(q.records[:min(len(q.records), audit.MaxReportRecords)])
}

// remove removes the n oldest records.
func (q *queue) remove(n int) {
	for _, r := range q.records[:n] {
		q.count(r.Share, -1)
	}
	clear(q.records[:n])
	q.records = q.records[n:]
	q.first += uint64(n)
}
