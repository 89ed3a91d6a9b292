package disk

// This file measures what a tenant has on the disk outside its running containers: its volumes that are not in use, its snapshots,
// and the files of its launches. Package space has the rule.

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/agent/sandbox"
	"mezzo/agent/volume"
	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/api/teams"
	"mezzo/internal/diskspace"
	"mezzo/internal/pause"
	"mezzo/internal/tenantfs"
)

// tenantOf returns the name under which a principal's use of the disk is limited, or "" if no share limits it.
func (m *Manager) tenantOf(principal string) string {
	if !m.cfg.Share {
		return ""
	}
	return principal
}

const (
	shareFix  = "remove volumes or tasks, or give the task a disk size"
	barredFix = "stop the tasks that took the space, and remove their volumes"
)

func overShareMessage(principal string, held space.Use) string {
	return fmt.Sprintf("%.300s uses %s in %d files on this agent without a reservation, and must leave the rest of the disk to others",
		teams.Describe(principal), readable.Bytes(float64(held.Bytes)), held.Files)
}

func barredMessage(principal string, held space.Use) string {
	return overShareMessage(principal, held) + ", but has taken nearly all free space again"
}

// outside tracks the disk space that tenants use outside their running containers.
type outside struct {
	idle     idleVolumes
	launches launches
}

// idleVolumes has the sizes of the named volumes that no target uses. The zero value is empty. It is safe for concurrent use.
type idleVolumes struct {
	mu    sync.Mutex
	inUse map[string]bool        // by directory; replaced, never changed
	known map[string]*idleVolume // by directory; never contains a directory that is in inUse

	stored map[string]space.Use // the latest result of Config.Stored

	measuredAt time.Time // when the newest complete round of measurements began
	usedAt     time.Time // when a container or a launch last stopped using a volume
}

// idleVolume holds the size of a volume, as measured after its last use.
type idleVolume struct {
	principal string
	data      os.FileInfo // describes its directory "data"; an import replaces that directory
	use       space.Use   // zero while it is being measured
}

// setInUse forgets the sizes of the targets' volumes, which can change.
func (v *idleVolumes) setInUse(targets []Target) {
	v.mu.Lock()
	defer v.mu.Unlock()
	before := v.inUse
	v.inUse = make(map[string]bool)
	for _, t := range targets {
		for _, dir := range t.Volumes {
			v.inUse[dir] = true
			delete(v.known, dir)
		}
	}
	for dir := range before {
		if !v.inUse[dir] {
			v.usedAt = time.Now()
		}
	}
}

// forget drops the sizes of these volumes, so that they are measured again.
func (v *idleVolumes) forget(dirs []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, dir := range dirs {
		delete(v.known, dir)
		v.usedAt = time.Now()
	}
}

// byTenant returns the values of Idle and IdleAt for a space.Disk.
func (v *idleVolumes) byTenant() (sums map[string]space.Use, at time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	sums = make(map[string]space.Use)
	maps.Copy(sums, v.stored)
	for _, volume := range v.known {
		sums[volume.principal] = sums[volume.principal].Plus(volume.use)
	}
	if v.measuredAt.After(v.usedAt) {
		at = v.measuredAt
	}
	return sums, at
}

// update forgets the volumes that no longer exist, and returns those that must be measured, by directory.
func (v *idleVolumes) update(existing map[string]*idleVolume) map[string]*idleVolume {
	v.mu.Lock()
	defer v.mu.Unlock()
	known, due := make(map[string]*idleVolume), make(map[string]*idleVolume)
	for dir, volume := range existing {
		switch old := v.known[dir]; {
		case v.inUse[dir]:
		case old != nil && os.SameFile(old.data, volume.data) && old.data.ModTime().Equal(volume.data.ModTime()):
			known[dir] = old
		default:
			known[dir], due[dir] = volume, volume
		}
	}
	v.known = known
	return due
}

// watchIdleVolumes measures each named volume, and what steps keep for it, once after each use, until ctx ends. It takes at most
// a tenth of a CPU.
func (m *Manager) watchIdleVolumes(ctx context.Context) {
	for cost := time.Duration(0); pause.For(ctx, max(min(m.cfg.Interval, 2*time.Second), 10*cost)) == nil; {
		began := time.Now()
		if m.cfg.Stored != nil {
			stored := m.cfg.Stored()
			m.idle.mu.Lock()
			m.idle.stored = stored
			m.idle.mu.Unlock()
		}
		named, _ := volume.ListNamed(m.cfg.WorkDir) // the next round tries again
		all := volume.ListKept(m.cfg.WorkDir)
		for _, n := range named {
			all = append(all, volume.Kept{Principal: n.Principal, Dir: filepath.Dir(n.Path), Changing: n.Path})
		}
		existing := make(map[string]*idleVolume)
		for _, k := range all {
			if data, err := os.Lstat(k.Changing); err == nil && k.Principal != "" && m.device.Has(k.Changing) {
				existing[k.Dir] = &idleVolume{principal: k.Principal, data: data}
			}
		}
		for dir, volume := range m.idle.update(existing) {
			var use space.Use
			_ = tenantfs.Measure(ctx, dir, (*tenantfs.Use)(&use)) // a part is better than nothing
			m.idle.mu.Lock()
			volume.use = use
			m.idle.mu.Unlock()
		}
		m.idle.mu.Lock()
		m.idle.measuredAt = began
		m.idle.mu.Unlock()
		cost = time.Since(began)
	}
}

// Remeasure makes the Manager measure the unused volume or the incoming copy in a directory again.
func (m *Manager) Remeasure(dir string) { m.idle.forget([]string{dir}) }

// MinFree returns the fraction of the disk that a snapshot or a restore of a principal must leave free.
func (m *Manager) MinFree(principal string) float64 {
	disk, err := diskspace.Of(m.cfg.WorkDir)
	if err != nil || disk.Bytes == 0 || !m.cfg.Enforce {
		return 0
	}
	status := m.Status()
	var held *space.Use
	if m.tenantOf(principal) != "" {
		held = new(status.held[principal])
	}
	disk.FreeBytes += uint64(status.holdback)
	d := space.Disk{Space: disk}
	least := max(space.MinFree(d, held)-status.holdback, space.MinFree(d, nil)) // the holdback is a part of what stays free
	return float64(least+status.ReleasedBytes) / float64(disk.Bytes)
}

// Launch is a container that is being created. The agent downloads its URIs and fills its volumes before it becomes a Target.
type Launch struct {
	Principal     string
	ReservedBytes int64
	Dirs          []string // its sandbox, and the other directories that disappear with it
	Volumes       []string // as in Target
	Nested        bool     // it shares the size of its parent
}

// launches tracks what each launch has written beyond its reservation. The zero value is empty. It is safe for concurrent use.
type launches struct {
	mu      sync.Mutex
	written map[*Launch]space.Use
}

// set records what a launch has written, and returns the sum for its principal.
func (all *launches) set(l *Launch, use space.Use) (sum space.Use) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.written == nil {
		all.written = make(map[*Launch]space.Use)
	}
	all.written[l] = use
	for other, theirs := range all.written {
		if other.Principal == l.Principal {
			sum = sum.Plus(theirs)
		}
	}
	if use == (space.Use{}) {
		delete(all.written, l)
	}
	return sum
}

// Admit returns the context for a launch, which is canceled if the launch is about to fill the disk, or to exceed its
// tenant's share. Its cause is then an errs.Exhausted. The caller must call done when the launch is over.
//
// Errors: errs.Exhausted if the tenant is barred, or if the tenant has used up its share and the launch has no reservation. Admit
// never refuses a nested container.
func (m *Manager) Admit(ctx context.Context, l Launch) (_ context.Context, done func(), err error) {
	switch s := m.Status(); {
	case l.Nested: // its parent is a target, and is frozen together with it
	case s.barred[l.Principal]:
		return nil, nil, fmt.Errorf("%s: %s: %w", barredMessage(l.Principal, s.held[l.Principal]), barredFix, errs.Exhausted)
	case s.overShare[l.Principal] && l.ReservedBytes == 0:
		return nil, nil, fmt.Errorf("%s: %s: %w", overShareMessage(l.Principal, s.held[l.Principal]), shareFix, errs.Exhausted)
	}
	if !m.cfg.Enforce {
		return ctx, func() {}, nil
	}
	for _, dir := range l.Volumes {
		if m.device.Has(dir) && (isEmpty(dir) || isEmpty(filepath.Join(dir, "data"))) { // the agent fills only empty volumes
			l.Dirs = append(l.Dirs, dir)
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { cancel(m.watchLaunch(ctx, &l)) })
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
		m.idle.forget(l.Volumes) // a short task may never become a target
	}, nil
}

// watchLaunch measures a launch until ctx ends, or returns the reason why it must stop.
func (m *Manager) watchLaunch(ctx context.Context, l *Launch) error {
	const fastest = 200 * time.Millisecond
	defer m.launches.set(l, space.Use{})
	var before tenantfs.Use
	for cost := time.Duration(0); pause.For(ctx, max(fastest, 10*cost)) == nil; {
		began := time.Now()
		var use tenantfs.Use
		for _, dir := range l.Dirs {
			_ = tenantfs.Measure(ctx, dir, &use) // a part is better than nothing
		}
		beyond := space.Use{Bytes: max(0, use.Bytes-l.ReservedBytes), Files: use.Files}
		if l.ReservedBytes > 0 {
			beyond.Files = max(0, use.Files-sandbox.Limit(l.ReservedBytes).Files)
		}
		written, status := m.launches.set(l, beyond), m.Status()
		var held *space.Use
		if m.tenantOf(l.Principal) != "" {
			held = new(status.held[l.Principal])
		}
		disk, err := diskspace.Of(m.cfg.WorkDir)
		disk.FreeBytes -= min(disk.FreeBytes, uint64(status.ReleasedBytes))
		disk.FreeBytes += uint64(status.holdback)
		grows := beyond != space.Use{} && (use.Bytes > before.Bytes || use.Files > before.Files)
		if err == nil && grows && space.MustStopLaunch(space.Disk{Space: disk}, written, held) {
			return fmt.Errorf("the task's URIs and new volumes take %s in %d files, and the agent's disk has only %s left for all tenants: "+
				"fetch less, or give the task a larger disk size: %w",
				readable.Bytes(float64(use.Bytes)), use.Files, readable.Bytes(float64(disk.FreeBytes)), errs.Exhausted)
		}
		before, cost = use, time.Since(began)
	}
	return nil
}
