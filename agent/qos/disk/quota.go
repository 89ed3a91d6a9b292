package disk

// This file reads the kernel's figures for the projects, and sets the quotas that package space has decided. A file system with
// project quotas then refuses a write at once, which measuring can't do.

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"mezzo/agent/qos/disk/space"
	"mezzo/agent/sandbox"
	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// quotas is the part of a Manager that only project quotas need.
type quotas struct {
	requests  chan func()                // Run calls each, and then takes a step
	launching atomic.Pointer[launchList] // of the latest call of SetLaunching
	assigning singleflight.Group         // by directory
	reused    sync.Map                   // its keys are the projects that assignFree has given out since the latest step

	// Only Run's goroutine uses the fields below.
	launches   map[ids.ContainerID]launchClaim // the containers that Prepare has seen, and that are not targets yet
	waiting    []waiter                        // the calls of Prepare that wait for their quotas
	used       map[space.Project]space.Use     // see space.Quotas
	limits     map[space.Project]space.Use     // the quotas of the projects that are claimed, or were until now
	readAllAt  time.Time                       // when the figures of unclaimed projects were last read, or found not worth reading
	readAllOn  diskspace.Space                 // the disk when they were last read; see Manager.mayHaveChanged
	unfinished bool                            // the latest step has put off some raises, so the next must come soon
	failures   []failure                       // the errors of this step; logFailures clears them
	lastErr    string                          // as last logged; empty after a step without an error
}

type launchClaim struct {
	space.Claim
	since time.Time
}

// waiter is a call of Prepare.
type waiter struct {
	tenant string
	done   chan<- error
}

// failure is an error of a step. It fails the waiting launches of the tenants that it concerns, and no others.
type failure struct {
	project space.Project // 0 if a directory's project is unknown
	tenant  string        // set only if project is 0
	err     error
}

// addFailure records err as a failure of the project. It ignores a nil error.
func (q *quotas) addFailure(id space.Project, err error) {
	if err != nil {
		q.failures = append(q.failures, failure{project: id, err: err})
	}
}

// errorOf returns the errors of this step that concern a tenant.
func (q *quotas) errorOf(tenant string, tenantsOf func(space.Project) []string) (err error) {
	for _, f := range q.failures {
		if f.project == 0 && f.tenant == tenant || slices.Contains(tenantsOf(f.project), tenant) {
			err = errors.Join(err, f.err)
		}
	}
	return err
}

// logFailures logs this step's errors if they differ from the previous step's, and then clears the list.
func (m *Manager) logFailures() {
	q := &m.quotas
	var texts []string
	for _, f := range q.failures {
		texts = append(texts, f.err.Error())
	}
	slices.Sort(texts)
	all := strings.Join(texts, "; ")
	if all != "" && all != q.lastErr {
		m.logQuota(errors.New(all))
	}
	q.lastErr, q.failures = all, nil
}

type launchList struct {
	containers map[ids.ContainerID]bool
	at         time.Time
}

// SetLaunching gives the Manager the containers that exist, but were not in the latest call of Set. A container that neither call names
// loses the room that Prepare gave it. The Manager keeps the map, so the caller must not change it.
func (m *Manager) SetLaunching(containers map[ids.ContainerID]bool) {
	m.quotas.launching.Store(&launchList{containers, time.Now()})
	notify(m.wake)
}

func (q *quotas) endLaunches() {
	if list := q.launching.Load(); list != nil {
		maps.DeleteFunc(q.launches, func(id ids.ContainerID, l launchClaim) bool { return l.since.Before(list.at) && !list.containers[id] })
	}
}

// ask has Run's goroutine call request, unless ctx ends first.
func (q *quotas) ask(ctx context.Context, request func()) {
	select {
	case q.requests <- request:
	case <-ctx.Done():
	}
}

// claimForLaunch adds to the claim of a launch, and waits until its projects have their quotas.
func (m *Manager) claimForLaunch(ctx context.Context, c space.Claim) error {
	q, done := &m.quotas, make(chan error, 1)
	q.ask(ctx, func() {
		if q.launches == nil {
			q.launches = make(map[ids.ContainerID]launchClaim)
		}
		earlier := q.launches[c.Container]
		c.Own, c.Others = union(earlier.Own, c.Own), union(earlier.Others, c.Others)
		q.launches[c.Container] = launchClaim{c, time.Now()}
		q.waiting = append(q.waiting, waiter{c.Tenant, done})
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func union(a, b []space.Project) []space.Project {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// limitOf returns space.Claim.Limit for a container's limit.
func limitOf(bytes int64) space.Use {
	if bytes == 0 {
		return space.Use{}
	}
	return space.Use(sandbox.Limit(bytes))
}

// claimOf returns the claim of a target.
func (m *Manager) claimOf(e *entry) space.Claim {
	c := e.claim
	if c == nil {
		c = &space.Claim{Container: e.Container, Tenant: m.tenantOf(e.Principal)}
		e.claim = c
		for i, dir := range slices.Concat(e.Dirs[:1], e.Volumes) {
			find := m.projectOfVolume
			if i == 0 {
				find = m.cfg.Projects.Of
			}
			id, err := find(dir)
			if id != 0 {
				m.addProject(c, &c.Own, id)
			}
			c.Partial = c.Partial || id == 0 && m.device.Has(dir)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				e.claim = nil // the next step tries again
				m.quotas.failures = append(m.quotas.failures, failure{tenant: c.Tenant, err: err})
			}
		}
	}
	c.Limit = limitOf(e.LimitBytes)
	if e.LimitBytes > 0 {
		c.Limit.Bytes += e.last.forgiven
	}
	return *c
}

// readQuotas returns the claims and the kernel's figures, or nil if the disk has no project quotas. A task may write or delete files
// while readQuotas runs, which must not give its tenant extra room. So readQuotas reads the free bytes and inodes again at the end,
// and leaves the lower of the two readings in *disk.
func (m *Manager) readQuotas(disk *diskspace.Space) *space.Quotas {
	q := &m.quotas
	if m.cfg.Projects == nil {
		return nil
	}
	if q.used == nil {
		q.used, q.limits = make(map[space.Project]space.Use), make(map[space.Project]space.Use)
	}
	for id := range q.reused.Range {
		q.reused.Delete(id)
		project, _ := id.(space.Project) // it has no other type
		m.policy.Forget(project)
		delete(q.limits, project)
	}
	var claims []space.Claim
	for _, e := range m.entries {
		claims = append(claims, m.claimOf(e))
	}
	for id, l := range q.launches {
		if m.find(id) == nil {
			claims = append(claims, l.Claim)
		}
	}
	for _, c := range claims {
		for _, id := range slices.Concat(c.Own, c.Others) {
			q.limits[id] = space.Use{}
		}
	}
	// There can be thousands of unclaimed projects, and they can only shrink.
	if since := time.Since(q.readAllAt); since >= m.cfg.Interval || since >= time.Second && len(m.decision.OverShare) > 0 {
		q.readAllAt = time.Now()
		if m.mayHaveChanged(&q.readAllOn) {
			m.readAllProjects()
		}
	}
	for id := range q.limits {
		used, limit, err := m.cfg.Projects.Get(id)
		q.addFailure(id, err)
		if err == nil {
			q.used[id], q.limits[id] = space.Use(used), space.Use(limit)
		}
	}
	if after, err := diskspace.Of(m.cfg.WorkDir); err == nil {
		disk.FreeBytes, disk.FreeInodes = min(disk.FreeBytes, after.FreeBytes), min(disk.FreeInodes, after.FreeInodes)
	}
	return &space.Quotas{Claims: claims, Used: q.used}
}

// readAllProjects reads the figures of all known projects, and forgets those that have no files.
func (m *Manager) readAllProjects() {
	q := &m.quotas
	for id := range q.used {
		if used, _, err := m.cfg.Projects.Get(id); err == nil && used.Files == 0 {
			delete(q.used, id)
		} else if err == nil {
			q.used[id] = space.Use(used)
		}
	}
}

// unclaimedRoom is the room of a project whose containers have ended. It is small, because a task can pass an open file to another
// task, which could keep writing to the project. It is not zero, because the agent writes a few files beside a volume's data, and XFS
// enforces quotas for root too.
var unclaimedRoom = space.Use{Bytes: 32 << 10, Files: 4}

// setQuotas gives each project the room of the newest decision. It lowers quotas before it raises any, so that the same free space is
// never given to two projects.
//
// A project can grow beyond its lower quota just before setQuotas sets that quota. The project has then used space that the decision
// gives to others, so setQuotas postpones its tenant's raises to the next step. Other tenants still get their raises, because a
// hostile task could cause this race in every step.
func (m *Manager) setQuotas() {
	q, p := &m.quotas, m.cfg.Projects
	if p == nil {
		return
	}
	const block = 4096
	raises := make(map[space.Project]tenantfs.Use)
	outdated := make(map[string]bool) // by tenant
	for id, old := range q.limits {
		room, claimed := m.decision.Rooms[id]
		if !claimed {
			room = unclaimedRoom
		}
		next := q.used[id].Plus(room)
		next = space.Use{Bytes: max(block, next.Bytes/block*block), Files: max(1, next.Files)} // 0 would mean no limit
		lower := space.Use{Bytes: min(cmp.Or(old.Bytes, next.Bytes), next.Bytes), Files: min(cmp.Or(old.Files, next.Files), next.Files)}
		if lower != next {
			raises[id] = tenantfs.Use(next)
		}
		var err error
		if lower != old {
			err = p.Limit(id, tenantfs.Use(lower))
			used, _, getErr := p.Get(id)
			q.addFailure(id, errors.Join(err, getErr))
			tookBytes := next.Bytes < old.Bytes && used.Bytes > next.Bytes+block
			tookFiles := next.Files < old.Files && used.Files > next.Files
			if tookBytes || tookFiles {
				for _, tenant := range m.policy.TenantsOf(id) {
					outdated[tenant] = true
				}
			}
		}
		if !claimed && err == nil { // after an error, the next step tries again
			delete(q.limits, id)
		}
	}
	if q.unfinished = len(outdated) > 0; q.unfinished {
		m.policy.Retract()
	}
	for id, next := range raises {
		if !slices.ContainsFunc(m.policy.TenantsOf(id), func(tenant string) bool { return outdated[tenant] }) {
			q.addFailure(id, p.Limit(id, next))
		}
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(w waiter) bool {
		if !outdated[w.tenant] {
			w.done <- q.errorOf(w.tenant, m.policy.TenantsOf)
		}
		return !outdated[w.tenant]
	})
	m.logFailures()
}
