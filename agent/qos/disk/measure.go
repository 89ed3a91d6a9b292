package disk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"mezzo/agent/qos/disk/openfiles"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/tenantfs"
	"mezzo/isolator/freezer"
)

// measurement is the disk space of a target at one time.
type measurement struct {
	container    ids.ContainerID // of the target
	began, ended time.Time       // zero before the first measurement
	err          error           // why a part is missing
	limitBytes   int64           // of the target when the measurement began
	cpu          time.Duration   // the target's CPU time when the measurement began; 0 if it is unknown

	total    tenantfs.Use            // what counts towards its limit
	local    tenantfs.Use            // the part of total that is on the disk of the work_dir
	volumes  map[string]tenantfs.Use // the volumes on that disk, by their directories
	layers   tenantfs.Use            // the part of total that is in its layers
	deleted  openfiles.Devices       // the file systems on which local includes deleted files that are still open
	forgiven int64                   // preallocated bytes that volumes includes, but total and local don't (see maxSpare)

	// layerDirs has the results of Config.FindLayer, which asks containerd. The next measurement reuses them.
	layerDirs map[ids.ContainerID]string
}

// measure adds up what a target uses. It runs in a worker.
func (m *Manager) measure(ctx context.Context, t Target, began time.Time) measurement {
	found := measurement{container: t.Container, began: began, limitBytes: t.LimitBytes, volumes: make(map[string]tenantfs.Use)}
	found.cpu = m.cpuTime(t)
	add := func(use tenantfs.Use, local bool, err error) {
		found.total = found.total.Plus(use)
		if local {
			found.local = found.local.Plus(use)
		}
		if !errors.Is(err, errs.NotFound) {
			found.err = errors.Join(found.err, err)
		}
	}
	deleted := openfiles.Deleted(t.processes(), t.Dirs[0]) // first, or a file that is deleted meanwhile would count twice
	var spare int64
	dirs, err := t.measuredDirs()
	add(tenantfs.Use{}, false, err)
	for _, dir := range dirs {
		use, beyond, err := tenantfs.SizeAndSpare(dir)
		add(use, true, err)
		spare += beyond
	}
	roots, elsewhere := make(openfiles.Devices), make(openfiles.Devices)
	for _, dir := range t.Volumes {
		use, beyond, err := tenantfs.SizeAndSpare(dir)
		local := m.device.Has(dir)
		add(use, local, err)
		if local {
			found.volumes[dir] = use
			spare += beyond
		} else {
			elsewhere.Add(dir)
		}
	}
	found.forgiven = min(spare, maxSpare(t.ReservedBytes))
	add(tenantfs.Use{Bytes: -found.forgiven}, true, nil)

	found.layerDirs = make(map[ids.ContainerID]string)
	for _, member := range t.Members {
		dir, use, err := m.measureLayer(ctx, member.Container, t.knownLayers[member.Container])
		found.layerDirs[member.Container] = dir
		found.layers = found.layers.Plus(use)
		add(tenantfs.Use{}, false, err)
		roots.Add(fmt.Sprintf("/proc/%d/root", member.PID)) // an overlay has a device of its own
	}
	found.deleted = make(openfiles.Devices)
	local := m.localDevices(&t)
	for device, use := range deleted {
		switch {
		case local[device]:
			add(use, true, nil)
			found.deleted[device] = true
		case roots[device]:
			found.deleted[device] = m.layerDir == ""
			found.layers = found.layers.Plus(use)
		case elsewhere[device]:
			add(use, false, nil)
		}
	}
	add(found.layers, m.layerDir == "", nil)
	found.ended = time.Now()
	return found
}

// localDevices returns the device numbers under which a target's containers see the disk of the work_dir, apart from their layers.
func (m *Manager) localDevices(t *Target) openfiles.Devices {
	all := make(openfiles.Devices)
	maps.Copy(all, m.device)
	if m.cfg.SandboxDevice == nil {
		return all
	}
	for _, member := range t.Members {
		if device, ok := m.cfg.SandboxDevice(member.Container); ok {
			all[device] = true
		}
	}
	return all
}

// measureLayer returns the directory of a container's layer, and its size. dir is that directory if it is known, and otherwise "".
func (m *Manager) measureLayer(ctx context.Context, id ids.ContainerID, dir string) (_ string, use tenantfs.Use, err error) {
	if dir == "" {
		dir, err = m.cfg.FindLayer(ctx, id)
	}
	if dir != "" {
		use, err = tenantfs.Size(dir)
	}
	return dir, use, err
}

// cgroups returns the cgroups of the target's containers that still run. After an error, the list is incomplete.
func (t Target) cgroups() (all []freezer.Cgroup, failed error) {
	for _, member := range t.Members {
		if c, err := freezer.Find(member.Container, member.PID); err == nil {
			all = append(all, c)
		} else if !errors.Is(err, errs.NotFound) {
			failed = err
		}
	}
	return all, failed
}

func (t Target) processes() (pids []int) {
	cgroups, _ := t.cgroups() // the next call finds the others
	for _, c := range cgroups {
		pids = append(pids, c.Processes()...)
	}
	return pids
}

// Numbers of measurements that run at once for one principal: normally, and while the disk is short.
const (
	maxRoutine = 2
	maxUrgent  = 16
	// slotTime is how long a measurement counts towards these. So one task's huge tree can't delay all other measurements.
	slotTime = time.Second
)

// startMeasurements starts a worker for each target that is due.
func (m *Manager) startMeasurements(ctx context.Context, now time.Time, room int64) {
	busy := make(map[string]int) // by principal
	for _, e := range m.entries {
		if now.Sub(e.measuring) < slotTime {
			busy[e.Principal]++
		}
	}
	for _, e := range m.entries {
		e.mostRoom = max(e.mostRoom, room)
		urgent := e.last.began.Before(m.decision.MeasureAfter) || e.last.began.IsZero()
		slots := maxRoutine
		if urgent {
			slots = maxUrgent
		}
		if !e.measuring.IsZero() || busy[e.Principal] >= slots || !m.isDue(e, now, room) {
			continue
		}
		e.measuring, e.mostRoom = now, room
		busy[e.Principal]++
		target := e.Target
		target.knownLayers = e.last.layerDirs
		m.workers.Go(func() {
			select {
			case m.measured <- m.measure(ctx, target, now):
			case <-ctx.Done():
			}
		})
	}
}

// awaits reports whether a decision or a caller of Hurry may be waiting for a target's next measurement.
func (m *Manager) awaits(id ids.ContainerID) bool {
	e, d := m.find(id), &m.decision
	if e == nil || d.Short || m.layers.short || len(d.States)+len(d.OverShare) > 0 {
		return true
	}
	return e.last.began.IsZero() || e.last.began.Before(d.MeasureAfter) || e.last.began.Before(m.hurriedAt)
}

// routinePerInterval bounds the routine measurements of targets without a limit, which take turns on an agent with more targets. The
// policy asks for fresh measurements before it needs them.
const routinePerInterval = 200

// maxSkipped is the number of intervals after which even a target that has not run is measured, because others can write its files.
const maxSkipped = 20

// hasChanged reports whether a target has run, or has got a new limit, since its last measurement began. If not, it sets e.checked.
func (m *Manager) hasChanged(e *entry, now time.Time) bool {
	if e.last.cpu == 0 || e.last.err != nil || e.last.limitBytes != e.LimitBytes || m.cpuTime(e.Target) != e.last.cpu {
		return true
	}
	e.checked = now
	return false
}

// cpuTime returns the CPU time of a target's containers; 0 if it is unknown.
func (m *Manager) cpuTime(t Target) (sum time.Duration) {
	if m.cfg.CPUTime == nil || t.IsGroup || len(t.Volumes) > 0 { // other containers write to such directories
		return 0
	}
	for _, member := range t.Members {
		used, err := m.cfg.CPUTime(member.Container)
		if err != nil {
			return 0
		}
		sum += used
	}
	return sum
}

// isDue reports whether a target must be measured now. The pause between two measurements grows with their cost.
func (m *Manager) isDue(e *entry, now time.Time, room int64) bool {
	cost, idle := e.last.ended.Sub(e.last.began), now.Sub(e.last.ended)
	routine := max(m.cfg.Interval, 10*cost)
	if e.LimitBytes == 0 {
		routine = max(routine, m.cfg.Interval*time.Duration(len(m.entries))/routinePerInterval)
	}
	switch {
	case e.last.began.IsZero() || idle >= max(maxSkipped*m.cfg.Interval, routine):
		return true
	case idle >= routine && now.Sub(e.checked) >= m.cfg.Interval && m.hasChanged(e, now):
		return true
	case e.last.began.Before(m.decision.MeasureAfter):
		return e.stopped || idle >= cost
	case e.last.began.Before(m.hurriedAt):
		return idle >= cost
	}
	mayExceed := e.LimitBytes > 0 && e.mostRoom-room > e.LimitBytes-e.last.total.Bytes // if it took all that the disk has lost
	return mayExceed && idle >= max(time.Second, 10*cost)
}

// record stores a measurement, and has the agent end a container that exceeds its limit.
func (m *Manager) record(ctx context.Context, found measurement) {
	e := m.find(found.container)
	if e == nil {
		return
	}
	e.measuring = time.Time{}
	if found.err != nil {
		m.cfg.Log.Warn("can't measure all of a container's disk space", "container_id", found.container, "err", found.err)
		if found.total.Bytes < e.last.total.Bytes { // a partial result can only show growth
			began, ended := found.began, found.ended
			found = e.last
			found.began, found.ended = began, ended
		}
	}
	e.last = found
	m.changed = true
	m.updateExtension(ctx, e)
	// When a task of an executor ends, the executor loses a part of its limit, and that task's volumes. A measurement that
	// began earlier still includes them.
	earlier := Use{Used: found.total, LimitBytes: found.limitBytes}
	if use := e.use(); m.cfg.Enforce && use.ExceedsLimit() && earlier.ExceedsLimit() {
		m.cfg.Exceeded(e.Container, use)
	}
}
