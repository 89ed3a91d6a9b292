package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/readable"
)

// applyStates freezes and thaws the containers as the policy has decided, and reports the changes.
func (m *Manager) applyStates(now time.Time) {
	for _, e := range m.entries {
		state := max(m.decision.States[e.Container], m.decision.States[e.Group])
		e.unfreezable = e.unfreezable && state != space.Running
		if stop := state != space.Running && !e.unfreezable; !e.applied || stop != e.stopped {
			m.setStopped(e, stop, now)
		}
		frozen := state == space.Frozen && e.stopped
		forShare := frozen && !m.decision.Short && m.decision.OverShare[e.Principal]
		if frozen == e.reported && forShare == e.forShare || !e.applied {
			continue
		}
		e.reported, e.forShare, m.changed = frozen, forShare, true
		if !frozen {
			m.cfg.Log.Info("thawed a container", "container_id", e.Container)
			m.cfg.SetFrozen(e.Container, false, "No longer frozen")
			continue
		}
		m.cfg.Log.Warn("froze a container that was filling the disk", "container_id", e.Container, "sandbox", e.Dirs[0],
			"bytes", e.last.local.Bytes, "files", e.last.local.Files)
		m.cfg.SetFrozen(e.Container, true, m.whyFrozen(e))
	}
}

// frozenMessage says why a task is frozen, and how to release it.
func frozenMessage(e *entry, d space.Decision) string {
	if e.forShare {
		return fmt.Sprintf("Frozen because %s. This task grew most: it uses %s in %d files, and has reserved %s. It resumes automatically "+
			"when the disk has more space: %s", overShareMessage(e.Principal, d.Held[e.Principal]), readable.Bytes(float64(e.last.total.Bytes)),
			e.last.total.Files, readable.Bytes(float64(e.ReservedBytes)), shareFix)
	}
	room := "more inodes are"
	if d.Needed > 0 {
		room = "another " + readable.Bytes(float64(d.Needed)) + " is"
	}
	used := e.last.total
	return fmt.Sprintf("Frozen because the agent's disk is nearly full, and this task grew most: it uses %s in %d files, "+
		"and has reserved %s. It resumes automatically when %s free. "+
		"Or kill it, which deletes its files except volumes, and start it with a larger disk size",
		readable.Bytes(float64(used.Bytes)), used.Files, readable.Bytes(float64(e.ReservedBytes)), room)
}

// setStopped freezes or thaws the cgroups of a target. A target that the kernel can't freeze counts as running. After any other
// failure, the next step tries again.
func (m *Manager) setStopped(e *entry, stop bool, now time.Time) {
	done := false
	cgroups, failed := e.cgroups()
	for _, c := range cgroups {
		switch err := c.Set(stop); {
		case err == nil:
			done = true
		case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EROFS) && !errors.Is(err, fs.ErrPermission):
			failed = err
		case stop:
			m.cfg.Log.Warn("can't freeze a container; that needs cgroups v2", "container_id", e.Container, "err", err)
		}
	}
	if failed != nil {
		m.cfg.Log.Warn("can't freeze or thaw a container; retrying", "container_id", e.Container, "freeze", stop, "err", failed)
		e.applied, e.stopped = false, e.stopped || stop && done
		return
	}
	if e.stopped {
		e.stoppedAt = now
	}
	e.applied, e.stopped, e.unfreezable = true, stop && done, stop && !done
	m.changed = true
}

// awaitStopped waits until the processes of the stopped containers have finished their system calls, which could take the
// space that is about to be released. It gives up soon, because the owners of that space are waiting too.
func (m *Manager) awaitStopped() {
	deadline := time.Now().Add(200 * time.Millisecond)
	for _, e := range m.entries {
		if !e.stopped {
			continue
		}
		cgroups, _ := e.cgroups() // act now on the cgroups that were found
		for _, c := range cgroups {
			for !c.Stopped() && time.Now().Before(deadline) {
				time.Sleep(2 * time.Millisecond)
			}
		}
	}
}

// endPauses thaws the containers that wait for a measurement.
func (m *Manager) endPauses() {
	for _, e := range m.entries {
		if e.stopped && !e.reported {
			m.setStopped(e, false, time.Now())
		}
	}
}
