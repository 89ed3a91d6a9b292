package agent

import (
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/history"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/qos/disk"
	"mezzo/agent/sandbox"
	"mezzo/internal/clock"
	"mezzo/internal/clock/system"
	"mezzo/internal/tenantfs"
)

// collector is the part of the loop that garbage-collects old sandboxes.
type collector struct {
	*inbox.Inbox // runs workers, and posts their results to the loop

	log      *slog.Logger     // the agent's log
	workDir  string           // the agent's work_dir
	delay    time.Duration    // how long a sandbox is kept on an empty disk
	headroom float64          // fraction of the disk, from 0 to 1, that sandboxes should leave free
	archive  *history.Archive // the history of ended tasks
	step     func(core.Event) // applies an event to the core; call it only on the loop

	projects disk.Projects     // may be nil
	disk     *disk.Manager     // knows what is free
	garbage  sandbox.Collector // only the worker of the collection uses it

	busy  bool // a collection is under way
	stats httpapi.Sandboxes
}

func newCollector(l *loop, d Deps) *collector {
	return &collector{
		Inbox: l.Inbox, log: l.log, workDir: l.cfg.WorkDir, delay: l.cfg.GCDelay, headroom: l.cfg.GCDiskHeadroom, archive: l.records.archive,
		step: l.step, projects: d.Projects, disk: l.disk.manager, garbage: sandbox.Collector{WorkDir: l.cfg.WorkDir},
	}
}

// collect starts a worker that removes unused sandboxes older than maxSandboxAge, and expires old
// history records. It does nothing if the previous collection is still running.
//
// Source: mesos slave/gc.cpp, Slave::age.
func (g *collector) collect(v *core.View) {
	if g.busy {
		return
	}
	g.busy = true
	inUse := sandboxesInUse(v, g.workDir)
	// A sandbox that is created from now on is not in inUse, and must not seem old even if maxAge is 0.
	// The second allows for the coarse clock of file systems.
	now, watch := system.Now()
	listed, settled := now.Add(-time.Second), watch.Settled(now)
	g.Go(func() {
		space, err := g.disk.Unreserved(g.workDir)
		if err != nil {
			g.log.Warn("can't measure the free disk space", "err", err)
		}
		usage := 1 - space.Free()
		maxAge := maxSandboxAge(g.delay, g.headroom, usage)
		if settled {
			if err := g.archive.Expire(now); err != nil {
				g.log.Warn("can't remove old records of ended tasks", "err", err)
			}
		}
		rules := sandbox.Rules{InUse: inUse, Now: listed, Clock: *watch, MaxAge: func(freed tenantfs.Use) time.Duration {
			then := space
			then.FreeBytes = min(space.Bytes, space.FreeBytes+uint64(freed.Bytes))
			then.FreeInodes = min(space.Inodes, space.FreeInodes+uint64(freed.Files))
			mayWait := !settled && then.Free() > g.headroom         // only a full disk overrules the doubt about ages
			if mayWait || clock.StepBetween(now, time.Now()) != 0 { // after a step, a new sandbox may seem older than inUse
				return math.MaxInt64
			}
			return maxSandboxAge(g.delay, g.headroom, 1-then.Free())
		}}
		if g.projects != nil { // a sandbox keeps its project ID, so garbage must leave a quarter of them to new tasks
			total, free, _ := g.projects.Count() // after an error, both are 0
			rules.MissingProjects, rules.KeepWithProject = total/4-free, total/10
			rules.HasProject = func(dir string) bool {
				id, _ := g.projects.Of(dir) // after an error, it is 0
				return g.projects.IsOwn(id)
			}
			// The kernel counts old sandboxes towards their tenant's share, and the tenant can't delete them. So if a tenant has used
			// up its share, the collector keeps only a small amount of them.
			bytes, files := space.Minimum()
			rules.Spent, rules.KeepIfSpent = g.disk.Status().OverShare(), tenantfs.Use{Bytes: int64(bytes / 4), Files: int64(files / 4)}
		}
		c, err := g.garbage.Collect(rules)
		if err != nil {
			g.log.Warn("can't remove some sandboxes", "err", err)
		}
		if c.Removed > 0 {
			g.log.Info("sandboxes removed", "count", c.Removed, "max_age", maxAge, "disk_usage", fmt.Sprintf("%.0f%%", 100*usage))
		}
		g.PostResult(func() {
			g.busy = false
			g.stats.Removed += c.Removed
			g.stats.Failed += c.Failed
			g.stats.Pending, g.stats.MaxAge = c.Pending, maxAge
		})
	})
}

// sandboxesInUse returns the sandboxes of tasks and executors that have not ended, and those of
// nested and standalone containers that have not been removed through the API.
func sandboxesInUse(v *core.View, workDir string) map[string]bool {
	inUse := make(map[string]bool)
	for _, f := range v.Frameworks {
		for _, x := range f.Executors {
			inUse[x.Run.Path(workDir)] = true
		}
		for _, t := range f.Tasks {
			if t.Exists || t.State != task.Done { // it still has a container, or is not in a terminal state
				run := t.Run
				run.Task = "" // in a task group, this selects the group's sandbox, which is collected as a whole
				inUse[run.Path(workDir)] = true
			}
		}
	}
	for _, n := range v.Nested {
		inUse[filepath.Join(workDir, n.Dir)] = true
	}
	return inUse
}

// maxSandboxAge returns how long a sandbox is kept after its task ends. The age shrinks as usage,
// the used fraction of the disk, grows. For example, with a delay of 10 days and a headroom of 0.1,
// it is 4 days on a half-full disk and zero on a disk that is 90% full.
func maxSandboxAge(delay time.Duration, headroom, usage float64) time.Duration {
	return time.Duration(float64(delay) * max(0, 1-headroom-usage))
}

// remove deletes a container's sandbox at an API caller's request, and reports the outcome to the
// core.
func (g *collector) remove(e core.RemoveSandbox) {
	g.Go(func() {
		err := sandbox.Remove(g.workDir, e.Dir)
		g.PostResult(func() { g.step(core.SandboxRemoved{Container: e.Container, Err: err}) })
	})
}
