package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/agent/health"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/qos/disk"
	"mezzo/agent/runner"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/condition"
	"mezzo/api/wire/link"
	"mezzo/internal/cadence"
	"mezzo/internal/diskspace"
	"mezzo/internal/pause"
)

const (
	// readingInterval is the time between two readings of the machine's health.
	readingInterval = time.Second
	// reclaimInterval is the time between two attempts to free space on a disk that is nearly full.
	reclaimInterval = 5 * time.Second

	// A trial launch may take at least trialTimeout. One that has failed is repeated after trialRetry. Trials rest for trialRest.
	trialTimeout, trialRetry, trialRest = 45 * time.Second, 5 * time.Second, 500 * time.Millisecond
	// programRest is the least time between two runs of the health check program, unless its interval is shorter.
	programRest = 5 * time.Second
	// firstRunPatience is how long a starting agent waits for the health check program before it registers.
	firstRunPatience = 2 * time.Second
)

// Images is the agent's interface to the images on its machine. *images.Store implements it.
type Images interface {
	httpapi.Images
	// Collect removes unused images if their disk has passed its watermark.
	Collect(ctx context.Context) error
	// Reclaim removes unused images, even recent ones, if their disk is nearly full.
	Reclaim(ctx context.Context) error
	// Free removes unused images, even recent ones, until enough returns true.
	Free(ctx context.Context, enough func() bool) error
}

// conditions is the part of the loop that finds out whether the agent is sick, reports that to the
// master, and frees disk space.
type conditions struct {
	*inbox.Inbox
	log     *slog.Logger        // the agent's log
	master  *uplink             // messages to the master
	saveErr func() error        // returns why the latest commit failed, or nil
	disk    func() *disk.Status // returns what the disk manager knows
	address func() netip.Addr   // see loop.addressWatch
	follow  func()              // see loop.reconnectIfMoved
	reclaim func()              // starts to enforce disk limits and to remove old sandboxes
	garbage *collector          // removes old sandboxes before the disk is that full
	trial   *health.Check       // launches a container of the agent's own; may be nil
	program *health.Check       // runs the operator's health check program; may be nil

	tracker     health.Tracker                         // turns readings into conditions
	latest      health.Reading                         // without the results of saveErr, trial and program
	stop        *condition.Condition                   // nil until announceStop
	reclaimed   time.Time                              // when reclaim was last called
	reported    []*condition.Condition                 // the conditions that the master has
	diskUser    disk.Largest                           // the one that the master has
	forHandlers atomic.Pointer[[]*condition.Condition] // a copy, so that /health need not wait for the loop
}

func newConditions(l *loop, d Deps) *conditions {
	c := &conditions{
		Inbox: l.Inbox, log: l.log, master: l.master, saveErr: func() error { return l.journal.failure }, reclaim: l.reclaimDisk,
		disk: l.disk.manager.Status, address: l.addressWatch(), follow: l.reconnectIfMoved, garbage: l.sandboxes,
	}
	if d.TryLaunch != nil {
		// An operator who gives executors more than the usual minute has a machine on which programs start slowly.
		timeout := max(trialTimeout, l.cfg.ExecutorRegistrationTimeout*3/4)
		c.trial = &health.Check{Name: "the launch", Test: d.TryLaunch, Timeout: timeout, Retry: trialRetry, Rest: trialRest}
		c.trial.Successes = func() uint64 { return l.runner.Launched() } // the loop gets its runner later
	}
	if path, every := l.cfg.HealthCheckProgram, l.cfg.HealthCheckInterval; path != "" {
		rest := min(programRest, every/2)
		c.program = &health.Check{
			Name: "the health check program " + path, Test: func(ctx context.Context) error { return health.RunProgram(ctx, path) },
			Timeout: l.cfg.HealthCheckTimeout, Interval: every - rest, Retry: every - rest, Rest: rest,
		}
	}
	return c
}

// startChecks starts the workers of trial and program. The program counts as failing until it has passed once.
func (c *conditions) startChecks() {
	if c.trial != nil {
		c.Go(func() { c.trial.Watch(c.Context()) })
	}
	if c.program == nil {
		return
	}
	c.program.Assume(errors.New(c.program.Name + " has not finished its first run"))
	done := c.program.Request()
	c.Go(func() { c.program.Watch(c.Context()) })
	select {
	case <-done:
	case <-time.After(firstRunPatience):
	}
}

// watch takes a reading, so that the first Hello has its result, and starts a worker that takes the
// later ones.
func (c *conditions) watch(v *health.Reader) {
	read := func() health.Reading {
		r := v.Read()
		r.MissingAddress = c.address()
		guarded := c.disk()
		r.FrozenTasks = guarded.Filling
		if guarded.Short && len(r.Disks) > 0 && r.Disks[0].Dir == v.WorkDir { // reserved space is no room for new tasks
			r.Disks[0].FreeBytes -= min(r.Disks[0].FreeBytes, uint64(guarded.PromisedBytes))
			r.Disks[0].Reserved = guarded.PromisedBytes > 0
		}
		if r.WriteErr == nil && isRoomy(r) {
			_ = health.FillBallast(v.WorkDir) // the next reading shows a fault of the disk, or tries again
		}
		return r
	}
	c.startChecks()
	c.observe(read())
	c.Go(func() {
		for cadence.Wait(c.Context(), readingInterval) == nil {
			r, short := read(), c.garbage.isShort()
			c.PostResult(func() {
				c.follow()
				c.garbage.observe(short)
				c.observe(r)
			})
		}
	})
}

func isRoomy(r health.Reading) bool {
	return !slices.ContainsFunc(r.Disks, func(d health.Disk) bool { return !d.Roomy() })
}

// observe acts on a reading.
func (c *conditions) observe(r health.Reading) {
	now := time.Now()
	if !isRoomy(r) && now.Sub(c.reclaimed) >= reclaimInterval {
		c.reclaimed = now
		c.reclaim()
	}
	c.latest = r
	r.WriteErr = cmp.Or(c.saveErr(), r.WriteErr)
	r.TrialErr, r.ProgramErr = c.trial.Err(), c.program.Err()
	changed := c.tracker.Observe(now, r)
	if !changed {
		c.report() // the largest user of a full disk may have changed
		return
	}
	all := c.tracker.Conditions()
	if len(all) > 0 {
		c.log.Error("the agent is sick and takes no new tasks", "conditions", condition.Types(all), "err", condition.Messages(all))
	} else {
		c.log.Info("the agent is healthy again")
	}
	c.publish()
}

// refusal returns why the agent launches nothing, or nil. A commit may have succeeded since the latest reading, and has then released
// the launches that waited for it.
func (c *conditions) refusal() error {
	if c.tracker.Refusal() != nil {
		c.observe(c.latest)
	}
	return c.tracker.Refusal()
}

// judge implements runner.Config.Judge.
func (c *conditions) judge() runner.Judge {
	known := c.tracker.Has(condition.CheckFailing)
	excuse := func(ctx context.Context, failure error) error {
		found, _ := inbox.Ask(ctx, c.Inbox, func() error { // nil if ctx has ended
			c.observe(c.latest) // so the master stops its offers before a framework learns of the failed launch
			return c.tracker.Excuse(known && failure == nil)
		})
		return found
	}
	return func(ctx context.Context, failure error) error {
		if err := excuse(ctx, failure); err != nil {
			return err
		}
		if errors.Is(failure, errs.Exhausted) || diskspace.IsFull(failure) {
			_ = pause.For(ctx, 2*readingInterval) // only a later reading can show a full disk
		}
		c.trial.Fresh(ctx)
		if c.trial.Err() == nil {
			c.program.Fresh(ctx)
		}
		return excuse(ctx, failure)
	}
}

// announceStop adds a condition that says why the agent stops its tasks. It lasts as long as the process.
func (c *conditions) announceStop(kind, message string) {
	c.stop = &condition.Condition{Type: &kind, Message: &message, Since: &v1.TimeInfo{Nanoseconds: new(time.Now().UnixNano())}}
	c.publish()
}

// publish passes changed conditions on to the handlers and the master.
func (c *conditions) publish() {
	all := c.tracker.Conditions()
	if c.stop != nil {
		all = append(all, c.stop)
	}
	c.forHandlers.Store(&all)
	c.report()
}

// current returns the conditions. Any goroutine may call it.
func (c *conditions) current() []*condition.Condition {
	if all := c.forHandlers.Load(); all != nil {
		return *all
	}
	return nil
}

// addTo adds the conditions to h, and returns h.
func (c *conditions) addTo(h *link.Hello) *link.Hello {
	c.reported, c.diskUser = c.current(), disk.Largest{}
	h.Conditions = c.reported
	return h
}

// attached reports what has changed since the Hello.
func (c *conditions) attached() { c.report() }

// report sends the conditions unless the master has them. They bypass the journal, which may be what
// has failed.
func (c *conditions) report() {
	all, largest := c.current(), disk.Largest{}
	if slices.ContainsFunc(all, func(x *condition.Condition) bool { return x.GetType() == health.DiskFull }) {
		largest = c.disk().Largest
	}
	if c.master.stream == nil || slices.Equal(c.reported, all) && c.diskUser == largest {
		return
	}
	c.reported, c.diskUser = all, largest
	report := &link.Conditions{Conditions: all}
	if largest.Text != "" {
		report.DiskUser = &link.DiskUser{Principal: &largest.Principal, Message: &largest.Text}
	}
	c.master.send(&link.FromAgent{Message: &link.FromAgent_Conditions{Conditions: report}})
}

// collectImages removes unused images until ctx ends: by their watermark once in each interval, and in
// between if their disk is nearly full.
func collectImages(ctx context.Context, images Images, interval time.Duration, log *slog.Logger) {
	collect := time.NewTicker(interval)
	defer collect.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-collect.C:
			err = images.Collect(ctx)
		case <-cadence.After(reclaimInterval):
			err = images.Reclaim(ctx)
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("can't remove unused images", "err", err)
		}
	}
}
