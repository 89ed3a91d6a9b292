package agent

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"mezzo/agent/qos/iocap"
	"mezzo/agent/qos/meter"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/readable"
	"mezzo/isolator"
	"mezzo/isolator/disks"
)

// IOCapper measures and caps the use of single disks. *cgroups2.Isolator implements it, and describes the methods.
type IOCapper interface {
	DiskIO(id ids.ContainerID, disk string) (isolator.DiskIO, error)
	MasterIO(disk string) (io isolator.DiskIO, waited time.Duration, err error)
	CapIO(id ids.ContainerID, disk string, bytes, writeCalls int64) error
}

// ioGuard slows the borrowers of a disk while other tasks wait for it. It gets the samples of the usageMeter, and package
// iocap makes the decisions. A nil ioGuard does nothing.
type ioGuard struct {
	log    *slog.Logger
	capper IOCapper

	mu    sync.Mutex     // held during I/O, so the loop must not take it
	disks []*guardedDisk // nil after stop
}

// guardedDisk is the state of an ioGuard for one disk.
type guardedDisk struct {
	disks.Disk
	policy iocap.Policy
	tasks  map[string]iocap.Task // of the newest round
	calls  map[string]uint64     // the requests of these tasks to all disks
	capped map[string]bool       // the tasks for which the kernel may have a cap
	broken bool                  // the kernel can't throttle this disk
}

// newIOGuard returns nil if there are no disks to guard.
func newIOGuard(log *slog.Logger, d Deps) *ioGuard {
	if d.IOCapper == nil || len(d.Disks) == 0 {
		return nil
	}
	g := &ioGuard{log: log, capper: d.IOCapper}
	for _, disk := range d.Disks {
		g.disks = append(g.disks, &guardedDisk{Disk: disk, capped: map[string]bool{}})
	}
	return g
}

// add passes a round of samples to the policies, and writes their caps. It returns the lowest cap that binds each container or
// task group. It is called from a worker.
func (g *ioGuard) add(s samples) map[ids.ContainerID]int64 {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	binding := map[ids.ContainerID]int64{}
	for _, d := range g.disks {
		if d.broken || s.pool == nil { // Without samples, no cap could rise.
			g.write(d, nil)
			continue
		}
		sample, err := g.read(d, s)
		if err != nil {
			g.log.Debug("can't sample a disk", "disk", d.Name, "err", err)
			g.write(d, nil)
			continue
		}
		caps := d.policy.Add(sample)
		g.write(d, caps)
		for id, c := range caps {
			if lowest, ok := binding[ids.ContainerID(id)]; c.Binds && (!ok || c.Bytes < lowest) {
				binding[ids.ContainerID(id)] = c.Bytes
			}
		}
	}
	return binding
}

// read returns the sample of one disk.
func (g *ioGuard) read(d *guardedDisk, s samples) (iocap.Sample, error) {
	load, err := disks.Host.Load(d.Name)
	if err != nil {
		return iocap.Sample{}, err
	}
	sample := iocap.Sample{At: time.Now(), Disk: iocap.Counters{Bytes: load.Bytes, Calls: load.Calls, Waited: load.Waited}, Busy: load.Busy}
	sample.Tasks = g.readTasks(d, s)
	if io, waited, err := g.capper.MasterIO(d.Number); err == nil {
		sample.Master = &iocap.Counters{Bytes: io.InBytes + io.OutBytes, Calls: io.Calls, Waited: waited}
	}
	return sample, nil
}

// readTasks returns the tasks' use of one disk. It reads no file of a task that has made no request since the last round.
func (g *ioGuard) readTasks(d *guardedDisk, s samples) map[string]iocap.Task {
	tasks, calls := make(map[string]iocap.Task, len(s.pool.reservations)), make(map[string]uint64, len(s.pool.reservations))
	for id, limits := range s.pool.reservations {
		u, ok := s.containers[id]
		if !ok || u.IOPressure == nil {
			continue
		}
		// The policy must forget such a task, or it would take the waits and requests of many rounds for those of one.
		if s.reused[id] == meter.Postponed && !d.capped[string(id)] {
			continue
		}
		t, known := d.tasks[string(id)]
		if !known || u.IO.Calls != d.calls[string(id)] {
			io, err := g.capper.DiskIO(id, d.Number)
			if err != nil { // it has ended
				continue
			}
			t.Bytes, t.Calls = io.InBytes+io.OutBytes, io.Calls
		}
		t.Waited, t.Weight, t.Unprotected = u.IOPressure.SomeTotal, limits.IOWeight(), limits.Revocable || u.IO.Limited
		tasks[string(id)], calls[string(id)] = t, u.IO.Calls
	}
	d.tasks, d.calls = tasks, calls
	return tasks
}

// write makes caps the only caps of a disk. It repeats those that have not changed, because a resize overwrites them.
// If it can't lift a cap, the next call tries again.
func (g *ioGuard) write(d *guardedDisk, caps map[string]iocap.Cap) {
	set := func(id string, bytes, writeCalls int64) (done bool) {
		err := g.capper.CapIO(ids.ContainerID(id), d.Number, bytes, writeCalls)
		d.broken = d.broken || errors.Is(err, errs.Unsupported)
		if err != nil && !errors.Is(err, errs.NotFound) {
			g.log.Warn("can't change a container's I/O cap", "container_id", id, "disk", d.Name, "err", err)
			return errors.Is(err, errs.Unsupported)
		}
		return true
	}
	for id := range d.capped {
		if _, stays := caps[id]; !stays && set(id, 0, 0) {
			g.log.Info("I/O cap lifted", "container_id", id, "disk", d.Name)
			delete(d.capped, id)
		}
	}
	for id, c := range caps {
		if !d.capped[id] {
			d.capped[id] = true
			g.log.Info("I/O capped, because others wait for the disk", "container_id", id, "disk", d.Name,
				"per_second", readable.Bytes(float64(c.Bytes)))
		}
		set(id, c.Bytes, c.WriteCalls(disks.Host.SplitBytes(d.Name)))
	}
}

// stop lifts all caps, because a stopped agent can't raise them.
func (g *ioGuard) stop() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, d := range g.disks {
		g.write(d, nil)
	}
	g.disks = nil
}
