// Package disk owns the space of an agent's disk. Its Manager carries out the decisions of package space, for two kinds of writers:
//
//   - Containers write by themselves. The Manager measures them (measure.go), freezes those that would take what others have
//     reserved (freeze.go), and sets their project quotas if the file system has them (project.go, quota.go).
//   - The agent writes for its tenants: images, URIs, volumes and snapshots. All that work asks Manager.Admit first (admit.go).
//
// Without project quotas, this protects against accidents, and takes back what a tenant has preallocated (takeback.go).
// With them, it also protects against hostile tenants. See
// docs/design/isolation.md#disk-space.
//
// A Manager has a goroutine of its own, so that it acts while the agent's loop waits for the full disk.
//
// The Manager saves no list of frozen containers. After a restart, a container stays frozen only if its saved status is marked
// as frozen and the disk is still short. The Manager thaws all others.
package disk

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk/openfiles"
	"mezzo/agent/qos/disk/space"
	"mezzo/agent/sandbox"
	"mezzo/api/mesos/ids"
	"mezzo/internal/cadence"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// Config configures a Manager. The Manager calls Exceeded, Evict and SetFrozen on its own goroutine, so they must not block.
type Config struct {
	Log             *slog.Logger  // the agent's log
	WorkDir         string        // the agent's work_dir
	LayerDirs       []string      // where containerd stores the containers' layers
	Interval        time.Duration // time between two measurements of a container while the disk has room
	Enforce         bool          // false: only measure
	Share           bool          // stop a tenant before it fills the disk; works only if callers must log in
	Headroom        float64       // the agent's --gc_disk_headroom
	Images, Bundles Cache         // either may be nil
	Projects        Projects      // nil if the disk has no project quotas

	// FindLayer returns the directory with a container's changes to the files of its image, or "".
	FindLayer func(context.Context, ids.ContainerID) (string, error)
	// SandboxDevice returns the device of a container's sandbox, if the container sees that through an overlay. It may be nil.
	SandboxDevice func(ids.ContainerID) (device uint64, ok bool)
	// CPUTime returns the CPU time that a container has used. It must be quick, and may be nil.
	CPUTime func(ids.ContainerID) (time.Duration, error)
	// Stored returns the size of the snapshots that each principal has on this agent. It may be slow, or nil.
	Stored func() map[string]space.Use
	// Exceeded is called after each measurement of a container that exceeds its limit.
	Exceeded func(ids.ContainerID, Use)
	// Evict is called for a container that must be killed, because others need its space. why is a message for its status.
	Evict func(id ids.ContainerID, why string)
	// SetFrozen is called when a container was frozen or thawed, or is frozen for another reason. why is a message for its status.
	SetFrozen func(id ids.ContainerID, frozen bool, why string)
}

// Target is a running task, custom executor or task group. The Manager measures and freezes it together with its nested containers.
type Target struct {
	Container ids.ContainerID // the outermost container, or the ID of the group
	Principal string          // of its framework
	Members   []Member        // the container itself, and those nested in it
	Dirs      []string        // its sandbox (first), and the other directories that disappear with it
	Volumes   []string        // the directories of its named and persistent volumes

	IsGroup bool            // see group.go; Members then has only nested containers
	IsCache bool            // the group is only a cache of packages, and Group of the tasks that mount it
	Group   ids.ContainerID // the task group of a task, or empty

	ReservedBytes int64 // its disk resource on the disk of the work_dir
	LimitBytes    int64 // 0 if there is no limit

	Adopted  bool // an earlier agent process launched it
	Frozen   bool // its newest status says that it is frozen
	Stopping bool // it was asked to end

	knownLayers map[ids.ContainerID]string // see measurement.layerDirs; set only for a measurement
}

// Member is one container of a Target.
type Member struct {
	Container ids.ContainerID
	PID       uint32 // of its first process
}

// Use is the newest measurement of a Target.
type Use struct {
	Used       tenantfs.Use
	LimitBytes int64 // 0 if there is no limit
	Frozen     bool
}

// ExceedsLimit reports whether the container has more bytes or more files than its limit allows.
func (u Use) ExceedsLimit() bool {
	limit := sandbox.Limit(u.LimitBytes) // the allowed number of files grows with the allowed bytes
	return u.LimitBytes > 0 && (u.Used.Bytes > limit.Bytes || u.Used.Files > limit.Files)
}

// Status is a snapshot of a Manager. It is replaced, never changed.
type Status struct {
	Containers       map[ids.ContainerID]Use // those that have been measured
	Frozen           int                     // the number of frozen containers
	Filling          bool                    // containers are frozen because a disk is nearly full, and not only for their tenant's share
	ReserveFileBytes int64                   // the size of the reserve file
	MissingBytes     int64                   // the part of the reservations for which the disk has no room
	PromisedBytes    int64                   // the part of the free space that belongs to reservations
	Short            bool                    // too little is left to share
	Largest          Largest                 // the zero value unless too little is left to share

	held      map[string]space.Use          // see space.Decision
	overShare map[string]bool               // likewise
	bans      map[string]ban                // see takeBack
	stoppedAt map[ids.ContainerID]time.Time // see entry; far in the future while the container is stopped
}

// Manager owns the disk of one agent. Its methods are safe for concurrent use.
type Manager struct {
	cfg        Config            // never changes
	device     openfiles.Devices // the disk of the work_dir
	fileSystem int64             // its type, as in statfs(2)
	layerDir   string            // a directory on the disk of the layers, if that is another disk; else empty

	targets  atomic.Pointer[[]Target]  // of the latest call of Set
	status   atomic.Pointer[Status]    // never nil
	copiedAt atomic.Pointer[time.Time] // see noteCopy; nil before the first
	wake     chan struct{}             // there are new targets
	hurry    chan struct{}
	measured chan measurement
	workers  sync.WaitGroup
	idle     idleVolumes
	work     admitted
	quotas   quotas
	sizes    sizes

	// Only Run's goroutine uses the fields below.
	entries     []*entry // the targets, oldest first
	policy      space.Policy
	layers      layerDisk      // the disk of layerDir
	decision    space.Decision // the newest, for both disks
	reserveFile reserveFile
	room        int64     // the free bytes at the latest step, including those of reserveFile
	shrankAt    time.Time // when room last fell
	hurriedAt   time.Time // of the latest call of Hurry
	changed     bool      // the entries have changed since the status was published
	hasTargets  bool      // Set has been called
	// overcommitted is true while the marker file exists (see noteMissing).
	overcommitted bool
	largest       Largest // see Status
	takeBack      takeBack
}

// layerDisk is the state of the disk of the layers, if that is not the disk of the work_dir. Nothing is owed there.
type layerDisk struct {
	policy space.Policy
	shared int64 // see space.Decision
	short  bool
}

// entry is what the Manager knows about a Target.
type entry struct {
	Target
	last      measurement  // zero before the first
	measuring time.Time    // when the measurement that is under way began; zero if there is none
	checked   time.Time    // when the Manager last found that it has not run since that measurement
	mostRoom  int64        // the most bytes that were free since the newest measurement began
	pledged   bool         // see space.Container
	extension *extension   // nil unless its files are extended
	claim     *space.Claim // its projects; nil until they have been looked up

	applied     bool      // its cgroups are in the state that stopped describes
	stopped     bool      // it is paused or frozen
	stoppedAt   time.Time // when it was last thawed
	unfreezable bool      // the latest attempt to freeze it failed
	reported    bool      // its framework was last informed that it is frozen
	forShare    bool      // the reason given was its tenant's share
}

func (e *entry) use() Use {
	return Use{Used: e.last.total, LimitBytes: e.LimitBytes, Frozen: e.reported}
}

// New returns a Manager, which does nothing until Run is called.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, device: make(openfiles.Devices),
		layers: layerDisk{policy: space.Policy{NothingOwed: true}},
		wake:   make(chan struct{}, 1), hurry: make(chan struct{}, 1), measured: make(chan measurement),
		reserveFile: reserveFile{dir: filepath.Join(cfg.WorkDir, "meta")},
		takeBack:    takeBack{released: make(map[string]time.Time)},
		quotas:      quotas{requests: make(chan func())},
	}
	m.device.Add(cfg.WorkDir)
	m.layerDir = OnOtherDisk(cfg.WorkDir, cfg.LayerDirs)
	var st unix.Statfs_t
	if unix.Statfs(cfg.WorkDir, &st) == nil {
		m.fileSystem = st.Type
	}
	m.overcommitted = IsOvercommitted(cfg.WorkDir)
	m.targets.Store(new([]Target))
	m.status.Store(&Status{})
	return m
}

// OnOtherDisk returns one of dirs that is not on the disk of workDir, or "" if there is none.
func OnOtherDisk(workDir string, dirs []string) string {
	disk := make(openfiles.Devices)
	disk.Add(workDir)
	for _, dir := range dirs {
		if _, err := os.Stat(dir); err == nil && !disk.Has(dir) { // an agent in a container may not see the directory
			return dir
		}
	}
	return ""
}

// Set replaces the containers to guard. The Manager keeps the slice.
func (m *Manager) Set(targets []Target) {
	m.targets.Store(&targets)
	notify(m.wake)
}

// Hurry makes the Manager measure all containers now, instead of at their next interval.
func (m *Manager) Hurry() { notify(m.hurry) }

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Status returns the newest measurements.
func (m *Manager) Status() *Status { return m.status.Load() }

// StoppedSince reports whether a container is paused or frozen, or has been since t.
func (m *Manager) StoppedSince(id ids.ContainerID, t time.Time) bool {
	return m.Status().stoppedAt[id].After(t)
}

// Run guards the disk until ctx ends. Frozen containers then stay frozen, and paused ones are thawed.
func (m *Manager) Run(ctx context.Context) {
	m.reserveFile.removeLeftover()
	defer m.reserveFile.close()
	defer m.workers.Wait()
	defer m.endPauses()
	if m.cfg.Share && m.cfg.Enforce {
		m.workers.Go(func() { m.watchIdleVolumes(ctx) })
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-m.wake:
			m.updateEntries(ctx)
		case <-m.hurry:
			m.hurriedAt = time.Now()
		case request := <-m.quotas.requests:
			request()
		case found := <-m.measured:
			isAwaited := m.awaits(found.container)
			m.record(ctx, found)
			if !isAwaited { // A step visits all containers, so routine results share the next one.
				m.startMeasurements(ctx, time.Now(), m.room)
				continue
			}
		}
		wait := m.step(ctx)
		if wait == slowestPace {
			wait = cadence.Next(wait)
		}
		timer.Reset(wait)
	}
}

func (m *Manager) find(id ids.ContainerID) *entry {
	if i := slices.IndexFunc(m.entries, func(e *entry) bool { return e.Container == id }); i >= 0 {
		return m.entries[i]
	}
	return nil
}

// updateEntries takes over the targets of the latest call of Set.
func (m *Manager) updateEntries(ctx context.Context) {
	m.quotas.endLaunches() // first, so that the targets are at least as new as the list of launches
	m.sizes.endLaunches(m.quotas.launching.Load())
	targets := *m.targets.Load()
	current := make(map[ids.ContainerID]Target, len(targets))
	for _, t := range targets {
		current[t.Container] = t
	}
	m.entries = slices.DeleteFunc(m.entries, func(e *entry) bool {
		t, ok := current[e.Container]
		delete(current, e.Container)
		if !ok && e.extension != nil {
			e.extension.stop()
		}
		e.applied = e.applied && (!e.stopped || slices.Equal(t.Members, e.Members))
		if !slices.Equal(t.Volumes, e.Volumes) {
			e.claim = nil
		}
		e.Target = t
		return !ok
	})
	for _, t := range targets {
		if _, isNew := current[t.Container]; isNew {
			m.entries = append(m.entries, &entry{Target: t, applied: !t.Adopted, reported: t.Frozen, pledged: t.Adopted && !m.overcommitted})
		}
	}
	for _, e := range m.entries {
		if e.extension == nil {
			m.updateExtension(ctx, e)
		}
	}
	m.idle.setInUse(targets)
	m.hasTargets, m.changed = true, true
}

// step reads the free space, and carries out the policy's decision. It returns the time until the next step.
func (m *Manager) step(ctx context.Context) time.Duration {
	disk, err := diskspace.Of(m.cfg.WorkDir)
	if err != nil {
		return time.Second // the agent's conditions report a disk that fails
	}
	quotas := m.readQuotas(&disk)
	now, before := time.Now(), m.decision
	room := int64(disk.FreeBytes) + m.reserveFile.bytes
	if room < m.room {
		m.shrankAt = now
	}
	m.room = room
	if m.cfg.Enforce {
		d := space.Disk{Space: disk, ReserveFile: m.reserveFile.bytes, Quotas: quotas, Idle: m.idle.byTenant()}
		m.decision = m.policy.Step(now, d, m.containers())
		m.addLayerDisk(now)
	}
	m.setQuotas() // before a container is thawed, which would otherwise find its quota used up
	m.applyStates(now)
	if e := m.find(m.decision.Evict); e != nil {
		m.cfg.Evict(e.Container, fmt.Sprintf("Killed because the agent's disk is full, and other tasks have reserved the space: "+
			"this task used %d MiB that it had not reserved; give it a disk size", e.last.total.Bytes>>20))
	}
	m.startMeasurements(ctx, now, room)
	m.startTakeBack(ctx, now)
	m.resizeFile(disk, m.decision.Short)
	if m.changed || m.layers.short || changesStatus(before, m.decision) {
		m.noteMissing()
		m.noteLargest(disk)
		m.publish()
	}
	m.changed = false
	return min(m.cfg.Interval, m.pace(now, disk))
}

// changesStatus reports whether a new decision needs a new Status.
func changesStatus(before, after space.Decision) bool {
	sameShares := maps.Equal(before.OverShare, after.OverShare) && maps.Equal(before.Held, after.Held)
	samePledges := before.Promised == after.Promised && before.Missing == after.Missing
	isShort := before.Short || after.Short
	return isShort || !sameShares || !samePledges
}

// slowestPace is the longest time between two readings of the free space.
const slowestPace = time.Second

// pace returns the time between two readings of the free space. The time is short enough to catch the fastest writes to the
// page cache, and the fastest creation of files. If a container has a reservation and the free space has fallen recently, the
// time is at most a quarter of a second, because fallocate can fill any disk at once. An idle agent wakes up less often.
func (m *Manager) pace(now time.Time, disk diskspace.Space) time.Duration {
	const fastest, quietAfter = 50 * time.Millisecond, 5 * time.Second
	const bytesPerMilli, filesPerMilli = 4 << 20, 200
	slowest := slowestPace
	switch {
	case m.quotas.unfinished:
		return fastest
	case len(m.entries) == 0 || !m.cfg.Enforce:
		return slowest
	case now.Sub(m.shrankAt) < quietAfter && slices.ContainsFunc(m.entries, func(e *entry) bool { return e.ReservedBytes > 0 }):
		slowest /= 4
	}
	if disk.Inodes > 0 && disk.FreeInodes/filesPerMilli < uint64(slowest.Milliseconds()) {
		slowest = max(fastest, time.Duration(disk.FreeInodes/filesPerMilli)*time.Millisecond)
	}
	shared := m.decision.Shared
	if m.layerDir != "" {
		shared = min(shared, m.layers.shared)
	}
	// Poll often enough to raise a quota before a writer reaches it. If the free space has not fallen recently, assume that a task
	// writes at a quarter of the fastest speed.
	if room := min(shared, m.decision.Tightest); now.Sub(m.shrankAt) < quietAfter {
		shared = room
	} else {
		shared = min(shared, 4*room)
	}
	return min(slowest, max(fastest, time.Duration(shared/bytesPerMilli)*time.Millisecond))
}

// containers describes the entries to the policy.
func (m *Manager) containers() []space.Container {
	all := make([]space.Container, len(m.entries))
	for i, e := range m.entries {
		var volumes tenantfs.Use
		for _, use := range e.last.volumes {
			volumes = volumes.Plus(use)
		}
		inherited := volumes
		if e.Adopted {
			inherited = e.last.local
		}
		all[i] = space.Container{
			ID: e.Container, Tenant: m.tenantOf(e.Principal), Reserved: e.ReservedBytes, Pledged: e.pledged, Frozen: e.Frozen,
			Adopted:    e.Adopted,
			Stopping:   e.Stopping && !e.use().ExceedsLimit(), // such a container gets SIGKILL, for which it need not run
			MeasuredAt: e.last.began, Used: space.Use(e.last.local), Inherited: space.Use(inherited),
			Disposable: e.last.local.Bytes - volumes.Bytes,
		}
		if e.IsGroup {
			all[i].Disposable = 0
		}
	}
	return all
}

// addLayerDisk adds to the decision the containers that fill the disk of the layers, if that is another disk.
func (m *Manager) addLayerDisk(now time.Time) {
	if m.layerDir == "" {
		return
	}
	disk, err := diskspace.Of(m.layerDir)
	if err != nil {
		return
	}
	all := m.containers()
	for i, e := range m.entries {
		c := &all[i]
		c.Tenant = ""
		c.Used, c.Inherited, c.Disposable = space.Use(e.last.layers), space.Use{}, 0
		if e.Adopted {
			c.Inherited = c.Used
		}
	}
	layers, d := m.layers.policy.Step(now, space.Disk{Space: disk}, all), &m.decision
	if len(layers.States) > 0 {
		for id, state := range d.States {
			layers.States[id] = max(state, layers.States[id])
		}
		d.States, d.Needed = layers.States, max(d.Needed, layers.Needed)
	}
	if layers.MeasureAfter.After(d.MeasureAfter) {
		d.MeasureAfter = layers.MeasureAfter
	}
	m.layers.shared, m.layers.short = layers.Shared, layers.Short
}

// resizeFile gives the file the size that the policy has decided. It skips changes that are too small to matter. needed is true
// if containers are waiting for the space that the file releases.
func (m *Manager) resizeFile(disk diskspace.Space, needed bool) {
	change := m.decision.ReserveFile - m.reserveFile.bytes
	if m.inMemory() || max(change, -change) <= int64(min(1<<20, disk.Bytes/1000)) {
		return
	}
	if change < 0 && needed {
		m.awaitStopped()
	}
	before := m.reserveFile.bytes
	err := m.reserveFile.resize(before + change)
	if err == nil && change < 0 && needed {
		err = m.reserveFile.file.Sync() // ext4 counts the blocks as used until its journal is committed
	}
	m.changed = m.changed || m.reserveFile.bytes != before
	if err == nil {
		m.reserveFile.lastErr = ""
	} else if err.Error() != m.reserveFile.lastErr {
		m.reserveFile.lastErr = err.Error()
		m.cfg.Log.Warn("can't resize the reserve file, which lets tasks with a disk size write after a neighbour has filled the disk", "err", err)
	}
}

// inMemory reports whether the work_dir is in memory, where the file would take memory from the tasks.
func (m *Manager) inMemory() bool {
	return m.fileSystem == unix.TMPFS_MAGIC || m.fileSystem == unix.RAMFS_MAGIC
}

// markerPath returns the path of the file that exists while some reservations are not fully pledged.
func markerPath(workDir string) string { return filepath.Join(workDir, "meta", "disk-overcommitted") }

// IsOvercommitted reports whether the agent with this work_dir has too little room for the reservations of its tasks.
func IsOvercommitted(workDir string) bool {
	_, err := os.Stat(markerPath(workDir))
	return err == nil
}

// noteMissing creates or removes the marker file. If the next agent process finds no marker, it pledges all reservations
// at once, even if that leaves the borrowers nothing.
func (m *Manager) noteMissing() {
	missing := m.decision.Missing > 0
	unknown := !m.hasTargets || slices.ContainsFunc(m.entries, func(e *entry) bool { return e.last.began.IsZero() })
	if missing == m.overcommitted || !missing && unknown {
		return
	}
	m.overcommitted = missing
	if !missing {
		_ = os.Remove(markerPath(m.cfg.WorkDir)) // if it stays, the next process is only more careful
		return
	}
	m.cfg.Log.Warn("the disk has no space for a part of the tasks' reservations: delete files, or offer less disk with --resources",
		"missing_bytes", m.decision.Missing)
	_ = os.WriteFile(markerPath(m.cfg.WorkDir), nil, 0o600) // fails only on a disk that is short anyway
}

// publish replaces the status.
func (m *Manager) publish() {
	s := &Status{
		Containers: make(map[ids.ContainerID]Use, len(m.entries)), stoppedAt: make(map[ids.ContainerID]time.Time),
		ReserveFileBytes: m.reserveFile.bytes, MissingBytes: m.decision.Missing, held: m.decision.Held, overShare: m.decision.OverShare,
		PromisedBytes: max(0, m.decision.Promised-m.reserveFile.bytes), Short: m.decision.Short && !m.decision.Unconfirmed,
		Largest: m.largest, bans: m.takeBack.bans,
	}
	for _, e := range m.entries {
		if !e.last.began.IsZero() && !e.IsGroup {
			s.Containers[e.Container] = e.use()
		}
		if e.reported {
			s.Frozen++
		}
		if e.stopped {
			s.stoppedAt[e.Container] = time.Now().AddDate(100, 0, 0)
		} else if !e.stoppedAt.IsZero() {
			s.stoppedAt[e.Container] = e.stoppedAt
		}
	}
	s.Filling = s.Frozen > 0 && (s.Short || m.layers.short)
	m.status.Store(s)
}
