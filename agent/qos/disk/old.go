package disk

// This file connects the Manager with what no container uses: old sandboxes, caches and idle volumes.

import (
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// Snapshots and imports must leave the headroom free, and old sandboxes may fill the disk just up to it. So for copyPatience after
// such work has needed space, the headroom counts copyFactor times.
const (
	copyPatience = time.Hour
	copyFactor   = 1.5
)

// noteCopy records that a snapshot or an import needs space.
func (m *Manager) noteCopy(t *ticket) {
	if t.local && (t.Purpose == space.ForSnapshot || t.Purpose == space.ForIndex || t.Purpose == space.ForImport) {
		m.copiedAt.Store(new(time.Now()))
	}
}

// Wanted returns the free space, as Unreserved counts it, that caches and old sandboxes must leave on the disk of the work_dir.
//
// Reserved space that is free counts towards the headroom, unless a copy needs that. An agent offers more than all but its headroom, so
// tasks with sizes would otherwise cost an empty disk all its results.
func (m *Manager) Wanted(disk diskspace.Space) tenantfs.Use {
	if at := m.copiedAt.Load(); at != nil && time.Since(*at) < copyPatience {
		return tenantfs.Use(space.Wanted(disk, m.cfg.Headroom*copyFactor, space.Use{}))
	}
	return tenantfs.Use(space.Wanted(disk, m.cfg.Headroom, space.Use{Bytes: m.Status().PromisedBytes}))
}

// Low returns the free space, as Unreserved counts it, that ends a shortage.
func Low(disk diskspace.Space) tenantfs.Use { return tenantfs.Use(space.Wanted(disk, 0, space.Use{})) }

// Spent returns the principals that have used up their share, each with the free space at which it can go on. disk is the result of
// Unreserved.
func (s Status) Spent(disk diskspace.Space) map[string]tenantfs.Use {
	spent := make(map[string]tenantfs.Use)
	for principal := range s.overShare {
		spent[principal] = tenantfs.Use(space.EndsSpentShare(disk, s.held[principal]))
	}
	return spent
}

// Held returns what each principal uses without a reservation. It is empty unless shares limit the tenants.
func (s Status) Held() map[string]tenantfs.Use {
	held := make(map[string]tenantfs.Use)
	for principal, use := range s.held {
		held[principal] = tenantfs.Use(use)
	}
	return held
}

// IsOnDisk reports whether a directory is on the disk of the work_dir.
func (m *Manager) IsOnDisk(dir string) bool { return m.device.Has(dir) }

// HasLayers reports whether containerd stores its layers on the disk of the work_dir.
func (m *Manager) HasLayers() bool { return m.layerDir == "" }

// mayHaveChanged reports whether the caller should visit all unused projects or volumes again. *last is the disk at its last visit, and
// zero before the first. mayHaveChanged updates it.
func (m *Manager) mayHaveChanged(last *diskspace.Space) bool {
	disk, err := m.Unreserved(m.cfg.WorkDir)
	s := m.Status()
	isCalm := err == nil && !s.Short && len(s.overShare) == 0
	if isCalm && last.Bytes > 0 && !space.MayChangeShares(*last, disk) {
		return false
	}
	*last = disk
	return true
}
