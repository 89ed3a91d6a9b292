package trail

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/internal/atomicfile"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/supervise"
)

const (
	// patience is how long Save waits for the leader, and leaderPatience how long it waits on the leader itself.
	patience, leaderPatience = 3 * time.Second, 15 * time.Second
	// outage is how long Send must have failed before Save stops waiting. It exceeds a usual election.
	outage      = 10 * time.Second
	sendTimeout = 10 * time.Second
)

// FileName is the usual name of Config.File.
const FileName = "audit-outbox.json"

// Config describes an Outbox.
type Config struct {
	Machine string // this machine's name in its entries
	File    string // holds the records while no leader takes them
	Log     *slog.Logger
	// Send returns nil once the replicated log has the records. It may get a record again. An errs.Unsupported means that the
	// leader takes no records from this machine.
	Send  func(context.Context, []audit.Record) error
	Leads func() bool // reports whether this machine is the leading master; nil on an agent
}

// Outbox passes the records of one machine to the leader. It implements guard.Trail, and is safe for concurrent use.
type Outbox struct {
	cfg   Config
	added chan struct{} // has a value if there may be new records
	retry chan struct{} // has a value if Run should end its backoff

	fileMu  sync.Mutex // held while the file is written; locked before mu
	inFile  [2]uint64  // the range of positions that the file has; guarded by fileMu
	hasFile bool       // guarded by fileMu

	mu       sync.Mutex // guards the fields below
	queue    *queue
	failing  time.Time     // since when Send fails; zero if it works
	rejected bool          // the last Send has returned an errs.Unsupported
	progress chan struct{} // closed and replaced after each Send
}

// Open returns an Outbox with the records that an earlier process has left in the file. Run sends them.
func Open(cfg Config) *Outbox {
	o := &Outbox{
		cfg: cfg, queue: newQueue(cfg.Machine), added: make(chan struct{}, 1), retry: make(chan struct{}, 1), progress: make(chan struct{}),
	}
	var left audit.Report
	text, err := os.ReadFile(cfg.File)
	if err == nil {
		o.hasFile = true
		err = json.Unmarshal(text, &left)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Error("can't read the audit entries that no leader has taken; they are only in this machine's log", "path", cfg.File, "err", err)
	}
	for _, r := range left.Records {
		o.queue.push(r)
	}
	return o
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Retry ends the pause after a failed Send. Call it when there is a new leader.
func (o *Outbox) Retry() { signal(o.retry) }

// Add implements guard.Trail.
func (o *Outbox) Add(records ...audit.Record) {
	supervise.Locked(&o.mu, func() {
		for _, r := range records {
			o.queue.offer(r, time.Now())
		}
	})
	signal(o.added)
}

// Save implements guard.Trail.
func (o *Outbox) Save(records ...audit.Record) (isAtRisk bool) {
	leads, wait := o.cfg.Leads != nil && o.cfg.Leads(), patience
	var end uint64
	supervise.Locked(&o.mu, func() {
		switch {
		case leads:
			wait = leaderPatience
		case o.rejected, !o.failing.IsZero() && time.Since(o.failing) > outage:
			wait = 0
		}
		for _, r := range records {
			if wait > 0 { // the limits of requests bound those that wait
				o.queue.push(r)
			} else {
				o.queue.offer(r, time.Now())
			}
		}
		end = o.queue.end()
	})
	signal(o.added)
	if wait > 0 {
		o.Retry()
		if o.await(end, wait) {
			return false
		}
	}
	o.writeFile()
	return leads
}

// await reports whether the leader has confirmed the records before a position in time.
func (o *Outbox) await(end uint64, wait time.Duration) bool {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for isFirst := true; ; isFirst = false {
		o.mu.Lock()
		isSent, rejected, progress := o.queue.first >= end, o.rejected, o.progress
		o.mu.Unlock()
		if isSent || rejected && !isFirst {
			return isSent
		}
		select {
		case <-progress:
		case <-timer.C:
			return false
		}
	}
}

// Run sends records until ctx ends, and then writes the rest to the file.
func (o *Outbox) Run(ctx context.Context) {
	defer o.writeFile()
	for retry := liveness.NewRetry(backoff.Cluster); ctx.Err() == nil; {
		var batch []audit.Record
		var hasOmissions bool
		supervise.Locked(&o.mu, func() {
			o.queue.noteOmissions(time.Now())
			batch = o.queue.batch()
			hasOmissions = len(o.queue.omitted) > 0
		})
		var timeout <-chan time.Time
		wake := o.added
		switch {
		case len(batch) == 0 && hasOmissions:
			timeout = time.After(omissionInterval / 2)
		case len(batch) == 0:
		case o.send(ctx, batch):
			retry = liveness.NewRetry(backoff.Cluster)
			continue
		default:
			timeout, wake = time.After(retry.Next()), o.retry
		}
		o.writeFile() // removes it if the queue is empty
		select {
		case <-wake:
		case <-timeout:
		case <-ctx.Done():
		}
	}
}

// send sends the oldest records, and reports whether the leader has stored them.
func (o *Outbox) send(ctx context.Context, batch []audit.Record) bool {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	err := supervise.Catch(ctx, func() error { return o.cfg.Send(ctx, batch) })
	if err != nil {
		o.cfg.Log.Debug("the leader has not taken the audit entries; retrying", "err", err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rejected = errors.Is(err, errs.Unsupported)
	if err == nil {
		o.queue.remove(len(batch))
		o.failing = time.Time{}
	} else if o.failing.IsZero() {
		o.failing = time.Now()
	}
	close(o.progress)
	o.progress = make(chan struct{})
	return err == nil
}

// writeFile makes the file equal to the queue.
func (o *Outbox) writeFile() {
	o.fileMu.Lock()
	defer o.fileMu.Unlock()
	var left audit.Report
	var positions [2]uint64
	supervise.Locked(&o.mu, func() {
		positions = [2]uint64{o.queue.first, o.queue.end()}
		if positions != o.inFile {
			left.Records = append(left.Records, o.queue.records...)
		}
	})
	var err error
	switch isEmpty := positions[0] == positions[1]; {
	case isEmpty && o.hasFile:
		o.hasFile = false
		err = os.Remove(o.cfg.File)
	case len(left.Records) > 0:
		text, _ := json.Marshal(left) // it has no type that could fail
		err = atomicfile.Write(o.cfg.File, text, 0o600)
		o.hasFile = o.hasFile || err == nil
	}
	o.inFile = positions
	if err != nil {
		o.cfg.Log.Warn("can't save the audit entries that no leader has taken; they are in memory only", "path", o.cfg.File, "err", err)
	}
}
