package agent

import (
	"context"
	"log/slog"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/fetch"
	"mezzo/agent/history"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/qos/disk"
	"mezzo/agent/sandbox"
	"mezzo/agent/workdir"
	"mezzo/api/limits/ledger"
	"mezzo/internal/clock/system"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// collector is the part of the loop that removes old sandboxes, and frees disk space. See docs/design/isolation.md#old-sandboxes.
type collector struct {
	*inbox.Inbox // runs workers, and posts their results to the loop

	log     *slog.Logger      // the agent's log
	workDir string            // the agent's work_dir
	delay   time.Duration     // how long a sandbox is kept while the disk has space
	archive *history.Archive  // the history of ended tasks
	step    func(core.Event)  // applies an event to the core; call it only on the loop
	view    func() *core.View // returns what runs; likewise

	projects disk.Projects // may be nil
	disk     *disk.Manager // knows what is free
	garbage  *sandbox.Collector

	caches  func(context.Context, func() bool) error // Deps.FreeCaches; may be nil
	fetcher *fetch.Fetcher
	images  Images // may be nil

	busy     bool // a collection is under way
	short    bool // the last collection could not free enough space
	observed bool // the argument of the latest call of observe
	// patientSince is the end of the first of the latest collections that have all set sandbox.Collected.Patient. Otherwise it is zero.
	patientSince time.Time
	stats        httpapi.Sandboxes
}

func newCollector(l *loop, d Deps) *collector {
	var hasProject func(path string) bool
	if d.Projects != nil {
		hasProject = func(path string) bool {
			id, _ := d.Projects.Of(path) // after an error, it is 0
			return d.Projects.IsOwn(id)
		}
	}
	return &collector{
		Inbox: l.Inbox, log: l.log, workDir: l.cfg.WorkDir, delay: l.cfg.GCDelay, archive: l.records.archive,
		step: l.step, view: l.core.LiveView, projects: d.Projects, disk: l.disk.manager,
		garbage: sandbox.NewCollector(l.cfg.WorkDir, hasProject), caches: d.FreeCaches, fetcher: l.fetcher, images: d.Images,
		stats: httpapi.Sandboxes{MaxAge: l.cfg.GCDelay},
	}
}

// notice tells the collector of the sandboxes that a launch is about to create.
func (g *collector) notice(e core.Launch) {
	if e.Dir != "" {
		g.garbage.Use(e.Dir)
	}
	if e.Run != (workdir.Run{}) {
		g.garbage.Use(collectedDir(e.Run))
	}
}

// isShort reports whether the disk has less free than old sandboxes must leave. Any goroutine may call it.
func (g *collector) isShort() bool {
	space, err := g.disk.Unreserved(g.workDir)
	free, want := freeOf(space), g.disk.Wanted(space)
	return err == nil && (free.Bytes < want.Bytes || free.Files < want.Files)
}

// shortagePatience is how long results stay on a short disk if even their removal would not end the shortage. Another program often fills
// a disk only for a moment.
const shortagePatience = time.Minute

// isLasting returns sandbox.Rules.IsLasting.
func (g *collector) isLasting() bool {
	return !g.patientSince.IsZero() && time.Since(g.patientSince) >= shortagePatience
}

// observe takes a result of isShort, and starts a collection if that is news. So a fast writer finds space before the next interval.
func (g *collector) observe(short bool) {
	switch {
	case g.isLasting(), g.disk.IsSpaceNeeded():
		g.collect()
	case short == g.short:
	case short && !g.observed: // Until the next call, the manager finds out which tenant has filled the disk.
		g.disk.Hurry()
	default:
		g.collect()
	}
	g.observed = short
}

func freeOf(s diskspace.Space) tenantfs.Use {
	return tenantfs.Use{Bytes: int64(min(s.FreeBytes, ledger.Unlimited)), Files: int64(min(s.FreeInodes, ledger.Unlimited))}
}

// collect starts a worker that removes the sandboxes and history records that are due. It does nothing if the previous collection is
// still running.
func (g *collector) collect() {
	if g.busy {
		return
	}
	g.busy = true
	now, watch := system.Now()
	g.garbage.Release(sandboxesInUse(g.view()), now)
	wasShort, lasting := g.short, g.isLasting()
	g.Go(func() {
		if watch.Settled(now) {
			if err := g.archive.Expire(now); err != nil {
				g.log.Warn("can't remove old records of ended tasks", "err", err)
			}
		}
		rules := sandbox.Rules{Now: now, Clock: *watch, MaxAge: g.delay, BeforeResults: g.freeImages, IsLasting: lasting}
		rules.FreeCaches = func(enough func() bool) { g.freeCaches(wasShort, enough) }
		g.describeDisk(&rules)
		c, err := g.garbage.Collect(g.Context(), rules)
		if err != nil && g.Context().Err() == nil {
			g.log.Warn("can't remove some sandboxes", "err", err)
		}
		if c.Removed > 0 {
			g.log.Info("sandboxes removed", "count", c.Removed)
		}
		if c.Early > 0 {
			g.log.Warn("removed the results of jobs early, because the disk is short of space or of project IDs; "+
				"delete files, enlarge the disk, or lower --gc_disk_headroom", "count", c.Early)
		}
		g.PostResult(func() { g.finish(c) })
	})
}

// finish takes the result of a collection.
func (g *collector) finish(c sandbox.Collected) {
	g.busy = false
	g.stats.Removed += c.Removed
	g.stats.Failed += c.Failed
	g.stats.Pending, g.stats.MaxAge = c.Pending, g.delay
	if c.Short {
		g.stats.MaxAge = 0
	}
	if !c.Patient {
		g.patientSince = time.Time{}
	} else if g.patientSince.IsZero() {
		g.patientSince = time.Now()
	}
	if c.Short != g.short {
		g.short = c.Short
		g.step(core.DiskChecked{Short: c.Short})
	}
}

// describeDisk sets the rules that depend on the disk. A disk that can't be measured counts as having space.
func (g *collector) describeDisk(r *sandbox.Rules) {
	r.Free = func() tenantfs.Use {
		space, err := g.disk.Unreserved(g.workDir)
		if err != nil {
			return tenantfs.Use{Bytes: ledger.Unlimited, Files: ledger.Unlimited}
		}
		return freeOf(space)
	}
	space, err := g.disk.Unreserved(g.workDir)
	if err != nil {
		g.log.Warn("can't measure the free disk space", "err", err)
	}
	bytes, files := space.Minimum()
	r.Want = func() tenantfs.Use { return g.disk.Wanted(space) }
	r.Low, r.NeededBytes = disk.Low(space), g.disk.TakeNeeded()
	r.Spared = tenantfs.Use{Bytes: int64(bytes / 4), Files: int64(files / 4)}
	r.Held = g.disk.Status().Held()
	if g.projects != nil { // a sandbox keeps its project ID, so garbage must leave a quarter of them to new tasks
		total, free, _ := g.projects.Count() // after an error, both are 0
		r.MissingProjects, r.KeepWithProject = total/4-free, total/10
		r.ShareProject = g.disk.ShareProject
		r.Spent = g.disk.Status().Spent(space)
	}
}

// freeCaches removes what can be fetched again, in the order of its cost, until enough returns true. wasShort says that doing so did not
// help in the last collection. Images then go only to spare a result, because otherwise each launch would pull its image again.
func (g *collector) freeCaches(wasShort bool, enough func() bool) {
	if g.caches != nil {
		if err := g.caches(g.Context(), enough); err != nil {
			g.log.Warn("can't remove unused caches", "err", err)
		}
	}
	g.fetcher.FreeCache(g.disk.IsOnDisk, enough)
	if !wasShort {
		g.freeImages(enough)
	}
}

// freeImages removes unused images until enough returns true.
func (g *collector) freeImages(enough func() bool) {
	if g.images != nil && g.disk.HasLayers() {
		ctx, cancel := context.WithTimeout(g.Context(), imagesTimeout)
		defer cancel()
		if err := g.images.Free(ctx, enough); err != nil {
			g.log.Warn("can't remove unused images", "err", err)
		}
	}
}

// imagesTimeout keeps a containerd that hangs, as it may on a full disk, from stopping the removal of sandboxes.
const imagesTimeout = 30 * time.Second

// sandboxesInUse returns the sandboxes of tasks and executors that have not ended, and those of
// nested and standalone containers that have not been removed through the API. The paths are below the work_dir.
func sandboxesInUse(v *core.View) map[string]bool {
	inUse := make(map[string]bool)
	for _, f := range v.Frameworks {
		for _, x := range f.Executors {
			inUse[x.Run.Dir()] = true
		}
		for _, t := range f.Tasks {
			if t.Exists || t.State != task.Done { // it still has a container, or is not in a terminal state
				inUse[collectedDir(t.Run)] = true
			}
		}
	}
	for _, n := range v.Nested {
		inUse[n.Dir] = true
	}
	return inUse
}

// collectedDir returns the sandbox of a task, or that of its task group, which is collected as a whole.
func collectedDir(r workdir.Run) string {
	r.Task = ""
	return r.Dir()
}

// remove deletes a container's sandbox at an API caller's request, and reports the outcome to the
// core.
func (g *collector) remove(e core.RemoveSandbox) {
	g.Go(func() {
		err := sandbox.Remove(g.workDir, e.Dir)
		g.PostResult(func() { g.step(core.SandboxRemoved{Container: e.Container, Err: err}) })
	})
}
