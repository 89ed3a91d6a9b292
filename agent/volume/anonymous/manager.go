// Package anonymous keeps the anonymous volumes of a service's replica, with the VOLUMEs of its image, from one task to the next.
//
// Each is a named volume (see spec.AnonymousName). Many images declare a VOLUME that their program never uses, and such a
// volume must not tie its replica to this agent. So a Manager takes a fingerprint of each new volume just before the command
// starts, and compares the volume with it while the task runs and after its end:
//
//	unchanged   the volume is removed with the task, so the next task gets a new copy of its own image's files
//	written     the volume stays, and the scheduler pins the replica to this agent
//
// # Invariants
//
//  1. A Manager removes a volume only if it has a record that the volume is new or unchanged. Without one, a volume has data.
//  2. The record of a container is on disk before its command starts, and stays until Finish.
//  3. Only one container has a volume at a time. The next one waits in Prepare.
package anonymous

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/readable"
	"mezzo/internal/atomicfile"
	"mezzo/internal/pause"
)

const (
	// checkInterval is the least time between two looks at a container's volumes. A volume with many files gets fewer
	// looks, so that they take at most one part in checkShare of the time.
	checkInterval = time.Second
	checkShare    = 100
	// waitInterval is how often a launch asks whether the container that has its volume is gone.
	waitInterval = 250 * time.Millisecond
	// sweepInterval is how often Run looks for the records of containers that are gone.
	sweepInterval = time.Minute
	// maxTargetBytes limits a mount point in a status.
	maxTargetBytes = 100
)

// Config configures a Manager.
type Config struct {
	WorkDir string
	Log     *slog.Logger
	// Gone reports whether a container is known to exist no longer, and not to be launched either.
	Gone func(context.Context, ids.ContainerID) bool
	// Delete removes the volume in a directory with its data, if it exists.
	Delete func(dir string) error
	// ID returns the ID of the data of the volume in a directory, or "" if it has none.
	ID func(dir string) string
	// Changed is called when the result of Unwritten may have changed. It must not block.
	Changed func()
}

// Manager tracks the anonymous volumes of an agent's containers. Its methods may be called concurrently.
type Manager struct {
	cfg Config

	mu        sync.Mutex
	records   map[ids.ContainerID]*record
	holders   map[string]ids.ContainerID   // by the directory of a volume; each has a record
	unwritten map[ids.ContainerID][]string // the directories of each record's volumes without data; it needs no record's lock
}

// record has the volumes of one container. It is stored as JSON.
type record struct {
	mu       sync.Mutex // held while the volumes are examined or changed
	finished bool
	Volumes  []*volume `json:"volumes"`
}

type volume struct {
	Dir    string `json:"dir"` // has the directory "data"; relative to workdir.NamedRoot
	Target string `json:"target"`
	// New is set until the command may have started. From then on, Unchanged is set until the volume was written to.
	New       bool         `json:"new,omitempty"`
	Unchanged *fingerprint `json:"unchanged,omitempty"`
	Keep      bool         `json:"keep,omitempty"` // see Request.Keep
}

func (v *volume) written() bool { return !v.New && v.Unchanged == nil }

// New returns a Manager with the records of the agent's earlier process. It ignores unreadable ones, so their volumes stay. It looks
// at each unchanged volume again, because a task may have written to it since that process last did.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, records: map[ids.ContainerID]*record{}, holders: map[string]ids.ContainerID{},
		unwritten: map[ids.ContainerID][]string{},
	}
	files, _ := os.ReadDir(m.path(recordsDir)) // it is missing until the first volume
	for _, f := range files {
		name, isRecord := strings.CutSuffix(f.Name(), ".json")
		if !isRecord {
			continue
		}
		r, id := &record{}, ids.ContainerID(name)
		data, err := os.ReadFile(m.file(id))
		if err = errors.Join(err, json.Unmarshal(data, r)); err != nil {
			cfg.Log.Warn("can't read the record of a container's anonymous volumes; they are kept", "container_id", id, "err", err)
			continue
		}
		m.records[id] = r
		_ = m.check(context.Background(), id, r) // only a context makes it fail
		m.noteUnwritten(id, r)
		for _, v := range r.Volumes {
			m.holders[v.Dir] = id
		}
	}
	return m
}

// recordsDir is the directory of the records, in workdir.NamedRoot.
const recordsDir = "anonymous"

func (m *Manager) path(parts ...string) string {
	return filepath.Join(workdir.NamedRoot(m.cfg.WorkDir), filepath.Join(parts...))
}

func (m *Manager) file(id ids.ContainerID) string { return m.path(recordsDir, string(id)+".json") }

// noteUnwritten brings Unwritten up to date. The caller holds r.mu.
func (m *Manager) noteUnwritten(id ids.ContainerID, r *record) {
	defer m.cfg.Changed()
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.unwritten, id)
	for _, v := range r.Volumes {
		if !v.written() && !r.finished {
			m.unwritten[id] = append(m.unwritten[id], m.path(v.Dir))
		}
	}
}

// Unwritten returns the directories of the volumes that no task has written to, in any order.
func (m *Manager) Unwritten() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(m.unwritten))...)
}

func (m *Manager) save(id ids.ContainerID, r *record) error {
	m.noteUnwritten(id, r)
	data, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(m.path(recordsDir), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(m.file(id), data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("record the anonymous volumes: %w", err)
	}
	return nil
}

// lock returns the locked record of a container, or nil if it has none.
func (m *Manager) lock(id ids.ContainerID) *record {
	m.mu.Lock()
	r := m.records[id]
	m.mu.Unlock()
	if r == nil {
		return nil
	}
	r.mu.Lock()
	if r.finished {
		r.mu.Unlock()
		return nil
	}
	return r
}

// Request describes one volume of a container that is being launched.
type Request struct {
	Dir    string // the volume's directory, below workdir.NamedRoot
	Target string // its mount point
	Keep   bool   // the volume counts as written once the command may have started
	// Create makes Dir exist, or fails if the volume must exist and doesn't. Prepare calls it once no other container has the volume.
	Create func() error
	// Waiting is called repeatedly while another container has the volume.
	Waiting func()
}

// Prepare gives a volume to a container whose command has not started. It may be repeated. Whatever its result, the caller
// must call Finish later.
func (m *Manager) Prepare(ctx context.Context, id ids.ContainerID, req Request) error {
	dir, err := filepath.Rel(m.path(), req.Dir)
	if err != nil {
		return err
	}
	r, err := m.acquire(ctx, id, dir, req.Waiting)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := req.Create(); err != nil {
		return err
	}
	if !slices.ContainsFunc(r.Volumes, func(v *volume) bool { return v.Dir == dir }) {
		_, err := os.Lstat(m.path(dir, "data"))
		r.Volumes = append(r.Volumes, &volume{Dir: dir, Target: req.Target, New: errors.Is(err, fs.ErrNotExist), Keep: req.Keep})
	}
	return m.save(id, r)
}

// acquire makes a container the holder of a volume, and returns its record.
func (m *Manager) acquire(ctx context.Context, id ids.ContainerID, dir string, waiting func()) (*record, error) {
	for {
		m.mu.Lock()
		holder, held := m.holders[dir]
		if !held || holder == id {
			defer m.mu.Unlock()
			if m.records[id] == nil {
				m.records[id] = &record{}
			}
			m.holders[dir] = id
			return m.records[id], nil
		}
		m.mu.Unlock()
		if m.cfg.Gone(ctx, holder) && m.Finish(ctx, holder) != nil {
			continue
		}
		waiting()
		if err := pause.For(ctx, waitInterval); err != nil {
			return nil, err
		}
	}
}

// Holder returns the container that has the volume in a directory. Until Finish, the Manager may remove that volume.
func (m *Manager) Holder(volumeDir string) (id ids.ContainerID, held bool) {
	dir, _ := filepath.Rel(m.path(), volumeDir) // after an error, no volume matches
	m.mu.Lock()
	defer m.mu.Unlock()
	id, held = m.holders[dir]
	return id, held
}

// Starting takes the fingerprints of a container's new volumes. Call it when they have their first files and mount points,
// just before the command starts.
func (m *Manager) Starting(ctx context.Context, id ids.ContainerID) error {
	r := m.lock(id)
	if r == nil {
		return nil
	}
	defer r.mu.Unlock()
	for _, v := range r.Volumes {
		if v.written() || v.Keep {
			v.New = false
			continue
		}
		f, err := fingerprintOf(ctx, m.path(v.Dir, "data"), unlimited)
		if err != nil {
			return fmt.Errorf("read the volume at %q: %w", v.Target, err)
		}
		v.New, v.Unchanged = false, &f
	}
	return m.save(id, r)
}

// Volumes returns what is known of a container's volumes, or nil if it has none.
func (m *Manager) Volumes(id ids.ContainerID) []labels.Volume {
	r := m.lock(id)
	if r == nil {
		return nil
	}
	defer r.mu.Unlock()
	return m.describe(r)
}

func (m *Manager) describe(r *record) []labels.Volume {
	all := make([]labels.Volume, len(r.Volumes))
	for i, v := range r.Volumes {
		target := strings.ToValidUTF8(readable.Cut(v.Target, maxTargetBytes), "?")
		all[i] = labels.Volume{Name: filepath.Base(v.Dir), Target: target, Written: v.written(), ID: m.cfg.ID(m.path(v.Dir))}
	}
	return all
}

// check compares the volumes with their fingerprints. A volume that can't be read counts as written. After an error, which is
// that of ctx, the check is incomplete. The caller holds r.mu.
func (m *Manager) check(ctx context.Context, id ids.ContainerID, r *record) error {
	changed := false
	for _, v := range r.Volumes {
		if v.Unchanged == nil {
			continue
		}
		now, err := fingerprintOf(ctx, m.path(v.Dir, "data"), v.Unchanged.Entries)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if removed := err == nil && now.Entries == 0; !removed && (err != nil || now != *v.Unchanged) {
			v.Unchanged = nil
			changed = true
		}
	}
	if !changed {
		return nil
	}
	if err := m.save(id, r); err != nil { // The fingerprint on disk still shows the difference.
		m.cfg.Log.Warn("can't record that an anonymous volume has data", "container_id", id, "err", err)
	}
	return nil
}

// Watch calls report with the volumes of a running container, and again when one of them has been written to. It returns when
// all of them have, after Finish, or when ctx ends.
func (m *Manager) Watch(ctx context.Context, id ids.ContainerID, report func([]labels.Volume)) {
	var reported []labels.Volume
	for {
		r := m.lock(id)
		if r == nil {
			return
		}
		began := time.Now()
		err := m.check(ctx, id, r)
		all, took := m.describe(r), time.Since(began)
		r.mu.Unlock()
		if err == nil && !slices.Equal(all, reported) {
			reported = all
			report(all)
		}
		unchanged := slices.ContainsFunc(all, func(v labels.Volume) bool { return !v.Written })
		if !unchanged || pause.For(ctx, max(checkInterval, checkShare*took)) != nil {
			return
		}
	}
}

// Finish looks at the volumes of a container that no longer runs for the last time, and removes those without data. It returns
// all of them. The result is nil if the container has no record, or if ctx has ended; the record then stays.
func (m *Manager) Finish(ctx context.Context, id ids.ContainerID) []labels.Volume {
	r := m.lock(id)
	if r == nil {
		return nil
	}
	defer r.mu.Unlock()
	if m.check(ctx, id, r) != nil {
		return nil
	}
	var problems []error
	for _, v := range r.Volumes {
		if !v.written() {
			problems = append(problems, m.cfg.Delete(m.path(v.Dir)))
		}
	}
	// A record that a power loss brings back could remove the volume of a later container.
	if err := os.Remove(m.file(id)); !errors.Is(err, fs.ErrNotExist) {
		problems = append(problems, err, atomicfile.SyncDir(m.path(recordsDir)))
	}
	if err := errors.Join(problems...); err != nil {
		m.cfg.Log.Warn("can't remove the unused anonymous volumes of a container", "container_id", id, "err", err)
	}
	r.finished = true
	m.noteUnwritten(id, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.records, id)
	maps.DeleteFunc(m.holders, func(_ string, holder ids.ContainerID) bool { return holder == id })
	return m.describe(r)
}

// FinishIfGone calls Finish if the container is known to be gone. Otherwise Run does that later.
func (m *Manager) FinishIfGone(ctx context.Context, id ids.ContainerID) {
	m.mu.Lock()
	hasRecord := m.records[id] != nil
	m.mu.Unlock()
	if hasRecord && m.cfg.Gone(ctx, id) {
		m.Finish(ctx, id)
	}
}

// Run finishes the containers that have gone without a call of Finish, as in a reboot, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	for wait := checkInterval; pause.For(ctx, wait) == nil; wait = min(2*wait, sweepInterval) {
		m.mu.Lock()
		all := slices.Collect(maps.Keys(m.records))
		m.mu.Unlock()
		for _, id := range all {
			m.FinishIfGone(ctx, id)
		}
	}
}
