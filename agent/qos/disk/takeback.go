package disk

// This file takes back the blocks that a tenant has preallocated beyond its share (see space/jump.go). The Manager bans the tenant, has
// the containers that did it killed, and then releases the unwritten blocks of their volumes and sandboxes. No data is lost in a volume.

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"mezzo/agent/qos/disk/openfiles"
	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/teams"
	"mezzo/api/readable"
	"mezzo/internal/tenantfs"
)

// takeBack is the part of a Manager that takes preallocated blocks back. Only Run's goroutine uses it.
type takeBack struct {
	bans     map[string]ban              // by tenant; replaced, never changed, because Status shares it
	jumped   map[ids.ContainerID]suspect // for the next round, which also covers those that have ended meanwhile
	released map[string]time.Time        // when the unused directories of each tenant last gave space back, within repeatWindow
	busy     bool                        // a worker runs a round
	nextAt   time.Time                   // the earliest start of the next round
}

// ban is a space.Ban with its cause.
type ban struct {
	space.Ban
	dirs map[string]bool // the volumes and sandboxes of the jump; replaced, never changed
}

// suspect is a running container that has jumped, or a directory that no container uses.
type suspect struct {
	tenant    string
	container ids.ContainerID // empty for an unused directory
	lasting   []string        // the directories that outlive the container
	others    []string        // its other directories on the disk of the work_dir
	deleted   func() int64    // returns the unwritten bytes of its deleted files that are still open; nil for an unused directory
	most      int64           // the bytes by which it has grown; 0 for an unused directory

	unwritten int64 // the bytes that the round has found
}

// startTakeBack starts a round if the disk needs one. The search for unwritten blocks takes at most a tenth of the time.
func (m *Manager) startTakeBack(ctx context.Context, now time.Time) {
	t, least := &m.takeBack, m.decision.Jumps.Least
	if least == 0 {
		t.jumped = nil
		return
	}
	m.noteJumps()
	if t.busy || now.Before(t.nextAt) {
		return
	}
	suspects := slices.AppendSeq(m.unusedSuspects(now), maps.Values(t.jumped))
	t.jumped = nil
	if len(suspects) == 0 {
		return
	}
	t.busy = true
	m.workers.Go(func() {
		guilty := findPreallocated(ctx, suspects, least)
		cost := time.Since(now)
		if len(guilty) > 0 && guilty[0].container != "" { // a later round finds their directories unused
			m.quotas.ask(ctx, func() { m.stopSuspects(guilty) })
		} else if m.releaseSuspects(ctx, guilty) >= least {
			m.quotas.ask(ctx, func() { m.noteRelease(guilty) })
		}
		m.quotas.ask(ctx, func() { t.busy, t.nextAt = false, time.Now().Add(max(time.Second, 10*cost)) })
	})
}

// noteJumps adds the containers that have jumped to the next round.
func (m *Manager) noteJumps() {
	if m.takeBack.jumped == nil {
		m.takeBack.jumped = make(map[ids.ContainerID]suspect)
	}
	for _, e := range m.entries {
		grown := m.decision.Jumps.Bytes[e.Container]
		if grown == 0 {
			continue
		}
		s := suspect{tenant: e.Principal, container: e.Container, others: e.Dirs[1:], most: grown}
		target, on := e.Target, e.last.deleted
		s.deleted = func() int64 { return openfiles.DeletedUnwritten(target.processes(), target.Dirs[0], on) }
		s.lasting = slices.AppendSeq([]string{e.Dirs[0]}, maps.Keys(e.last.volumes))
		if m.layerDir == "" {
			s.others = slices.AppendSeq(slices.Clone(s.others), maps.Values(e.last.layerDirs))
		}
		m.takeBack.jumped[e.Container] = s
	}
}

// unusedSuspects returns the unused directories of the tenants that are beyond their share or banned.
func (m *Manager) unusedSuspects(now time.Time) (all []suspect) {
	unused := make(map[string]string) // the tenant of each directory
	for dir, v := range m.idle.all() {
		if m.decision.OverShare[v.principal] {
			unused[dir] = v.principal
		}
	}
	for tenant, b := range m.takeBack.bans {
		for dir := range b.dirs {
			if now.Before(b.Until) {
				unused[dir] = tenant
			}
		}
	}
	for _, e := range m.entries {
		for _, dir := range slices.Concat(e.Volumes, e.Dirs[:1]) {
			delete(unused, dir)
		}
	}
	for dir, tenant := range unused {
		all = append(all, suspect{tenant: tenant, lasting: []string{dir}})
	}
	return all
}

// group is the containers of one tenant, or its unused directories. Only containers show that their growth is recent, so old
// preallocation in an unused volume never gets a container killed.
type group struct {
	tenant string
	unused bool
}

func (s suspect) group() group { return group{s.tenant, s.container == ""} }

// findPreallocated measures the suspects, and returns those with unwritten blocks in the group that has most. It returns none if that
// group has less than least bytes.
func findPreallocated(ctx context.Context, all []suspect, least int64) []suspect {
	sums, worst := make(map[group]int64), group{}
	for i := range all {
		s := &all[i]
		for _, dir := range slices.Concat(s.lasting, s.others) {
			if dir != "" {
				bytes, _ := tenantfs.Unwritten(ctx, dir) // a part is better than nothing
				s.unwritten += bytes
			}
		}
		if s.container != "" {
			s.unwritten = min(s.unwritten+s.deleted(), s.most)
		}
		if sums[s.group()] += s.unwritten; sums[s.group()] > sums[worst] {
			worst = s.group()
		}
	}
	if sums[worst] < least {
		return nil
	}
	all = slices.DeleteFunc(all, func(s suspect) bool { return s.group() != worst })
	small := sums[worst] / int64(len(all)) / 4 // spares a database that has just preallocated its next log
	return slices.DeleteFunc(all, func(s suspect) bool { return s.unwritten <= small })
}

// releaseSuspects releases the unwritten blocks of unused directories, and returns the bytes that it has freed. It runs in a worker.
func (m *Manager) releaseSuspects(ctx context.Context, guilty []suspect) (freed int64) {
	for _, s := range guilty {
		err := tenantfs.ReleaseUnwritten(ctx, s.lasting[0])
		left, _ := tenantfs.Unwritten(ctx, s.lasting[0]) // after an error, it is too low
		freed += s.unwritten - left
		m.cfg.Log.Warn("released preallocated blocks that hold no data, because the disk is nearly full",
			"principal", s.tenant, "dir", s.lasting[0], "bytes", s.unwritten-left, "err", err)
		m.idle.forget(s.lasting)
	}
	return freed
}

// repeatWindow is how long the Manager remembers that it has released a tenant's blocks.
const repeatWindow = time.Hour

// noteRelease bans a tenant whose unused directories have given space back twice. The first time, the blocks may have been old. The
// second time, a task has preallocated them again, and has ended before it was measured.
func (m *Manager) noteRelease(guilty []suspect) {
	t, tenant := &m.takeBack, guilty[0].tenant
	maps.DeleteFunc(t.released, func(_ string, at time.Time) bool { return time.Since(at) > repeatWindow })
	if _, again := t.released[tenant]; again {
		m.stopSuspects(guilty)
	}
	t.released[tenant] = time.Now()
}

// stopSuspects bans the tenant of some suspects, and has their containers killed.
func (m *Manager) stopSuspects(guilty []suspect) {
	now, tenant := time.Now(), guilty[0].tenant
	earlier := m.takeBack.bans[tenant]
	b := ban{earlier.Renew(now), make(map[string]bool)}
	if now.Before(earlier.Until) {
		maps.Copy(b.dirs, earlier.dirs)
	}
	for _, s := range guilty {
		m.cfg.Log.Warn("stopping a tenant that has preallocated disk space beyond its share", "principal", tenant,
			"container_id", s.container, "dirs", s.lasting, "bytes", s.unwritten, "banned_until", b.Until)
		for _, dir := range s.lasting {
			b.dirs[dir] = true
		}
	}
	bans := map[string]ban{tenant: b}
	for other, theirs := range m.takeBack.bans {
		if other != tenant && !theirs.Expired(now) {
			bans[other] = theirs
		}
	}
	m.takeBack.bans = bans
	m.publish() // first, so that no replacement is admitted
	for _, s := range guilty {
		if s.container == "" {
			continue
		}
		why := fmt.Sprintf("Killed because the agent's disk is nearly full, and this task has preallocated %s "+
			"beyond its team's share; give it a disk size. The data in its volumes stays", readable.Bytes(float64(s.unwritten)))
		for _, e := range m.entries {
			if e.Group == s.container || e.Container == s.container && !e.IsGroup { // a task group ends with its tasks
				m.cfg.Evict(e.Container, why)
			}
		}
	}
}

// checkBan returns an errs.Exhausted if a tenant's ban covers a launch. It doesn't cover commands in running tasks, nor tasks that have
// data on this agent in volumes without a part in the jump. So a colleague's database can restart.
func (s *Status) checkBan(r Request) error {
	b := s.bans[r.Principal]
	left := time.Until(b.Until)
	if left <= 0 || r.Launch.Nested {
		return nil
	}
	hasData := slices.ContainsFunc(r.Launch.Volumes, func(dir string) bool { return !isEmptyVolume(dir) })
	if hasData && !slices.ContainsFunc(r.Launch.Volumes, func(dir string) bool { return b.dirs[dir] }) {
		return nil
	}
	return fmt.Errorf("%.300s has filled this agent's disk with preallocated files, and starts no new work here for another %v; "+
		"wait, or have an admin restart the agent: %w", teams.Describe(r.Principal), left.Truncate(time.Minute)+time.Minute, errs.Exhausted)
}

// isEmptyVolume reports whether a directory of Target.Volumes has no files yet.
func isEmptyVolume(dir string) bool { return isEmpty(dir) || isEmpty(filepath.Join(dir, "data")) }
