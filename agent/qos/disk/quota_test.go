package disk

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

// fakeProjects stands in for a file system with project quotas. The IDs from 100 are for directories with a project of their own.
type fakeProjects struct {
	mu           sync.Mutex
	of           map[string]space.Project
	used, limits map[space.Project]tenantfs.Use
	freeIDs      int                 // of those from 100
	beforeLimit  func(space.Project) // may be nil
	afterGet     func(space.Project) // may be nil
	broken       space.Project       // Assign and Limit fail for it
}

func newFakeProjects(freeIDs int) *fakeProjects {
	return &fakeProjects{
		of: make(map[string]space.Project), used: make(map[space.Project]tenantfs.Use), limits: make(map[space.Project]tenantfs.Use),
		freeIDs: freeIDs,
	}
}

func (p *fakeProjects) Shared() space.Project               { return 1 }
func (p *fakeProjects) IsOwn(id space.Project) bool         { return id >= 100 }
func (p *fakeProjects) Count() (total, free int, err error) { return 0, 0, nil }

func (p *fakeProjects) Of(dir string) (space.Project, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of[dir], nil
}

func (p *fakeProjects) Assign(dir string, id space.Project) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id != 0 && id == p.broken {
		return unix.EIO
	}
	if old := p.of[dir]; old != 0 {
		p.used[old] = p.used[old].Plus(tenantfs.Use{Files: -1})
	}
	p.of[dir], p.used[id] = id, p.used[id].Plus(tenantfs.Use{Files: 1})
	return nil
}

func (p *fakeProjects) AssignFree(dir string, own bool) (space.Project, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := space.Project(2 + len(p.of))
	if own {
		if p.freeIDs == 0 {
			return 0, errs.Exhausted
		}
		p.freeIDs--
		id += 100
	}
	p.of[dir], p.used[id] = id, tenantfs.Use{Files: 1}
	return id, nil
}

func (p *fakeProjects) Get(id space.Project) (used, quota tenantfs.Use, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.afterGet != nil {
		defer p.afterGet(id)
	}
	return p.used[id], p.limits[id], nil
}

func (p *fakeProjects) Limit(id space.Project, quota tenantfs.Use) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.beforeLimit != nil {
		p.beforeLimit(id)
	}
	if id != 0 && id == p.broken {
		return unix.EIO
	}
	p.limits[id] = quota
	return nil
}

// quotaOf returns the project of a directory, and the bytes of its quota.
func (p *fakeProjects) quotaOf(dir string) (space.Project, int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of[dir], p.limits[p.of[dir]].Bytes
}

// setBroken makes Assign and Limit fail for the project of dir, and for no other project.
func (p *fakeProjects) setBroken(dir string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = p.of[dir]
}

// runWithQuotas runs a Manager of a cluster with logins. newDir creates a directory in its work_dir.
func runWithQuotas(t *testing.T, p *fakeProjects) (m *Manager, newDir func(name string) string) {
	workDir := testenv.SmallDisk(t, 64)
	newDir = func(name string) string {
		if err := os.MkdirAll(filepath.Join(workDir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(workDir, name)
	}
	newDir("meta")
	m = New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: workDir, Interval: time.Hour, Enforce: true, Share: true, Projects: p,
		FindLayer: func(context.Context, ids.ContainerID) (string, error) { return "", nil },
	})
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return m, newDir
}

// TestEveryDirectoryHasQuota checks a volume that has files but no project, a sandbox for which no ID is left, and that the
// directories of a container lose their room when it ends.
func TestEveryDirectoryHasQuota(t *testing.T) {
	p := newFakeProjects(1)
	m, newDir := runWithQuotas(t, p)
	volume, unsized, sized, other := filepath.Dir(newDir("volume/files")), newDir("unsized"), newDir("sized"), newDir("other")
	for _, c := range []NewContainer{
		{ID: "unsized", Principal: "ann", Sandbox: unsized, Volumes: []string{volume}},
		{ID: "sized", Principal: "ann", Sandbox: sized, LimitBytes: mib},
		{ID: "other", Principal: "bob", Sandbox: other},
	} {
		if err := m.Prepare(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	projects := make(map[string]space.Project)
	for _, dir := range []string{volume, unsized, sized, other} {
		id, bytes := p.quotaOf(dir)
		if projects[dir] = id; id == 0 || bytes < mib {
			t.Errorf("%s has the project %d with a quota of %d bytes", dir, id, bytes)
		}
	}
	if projects[sized] != projects[unsized] || projects[other] == projects[unsized] || !p.IsOwn(projects[volume]) {
		t.Errorf("got the projects %v, want one for the volume, and one for each tenant", projects)
	}

	m.Set([]Target{{Container: "other", Principal: "bob", Dirs: []string{other}}})
	m.SetLaunching(nil)
	testenv.Until(t, "the volume has no room", func() bool {
		_, bytes := p.quotaOf(volume)
		return bytes <= unclaimedRoom.Bytes
	})
	if _, bytes := p.quotaOf(other); bytes < mib {
		t.Errorf("the running container has a quota of %d bytes", bytes)
	}
}

// TestRoomIsNotGivenTwice lets a task take all its room just before the Manager passes half of that room on to a new volume.
func TestRoomIsNotGivenTwice(t *testing.T) {
	p := newFakeProjects(1)
	m, newDir := runWithQuotas(t, p)
	sandbox, volume := newDir("sandbox"), newDir("volume")
	if err := m.Prepare(t.Context(), NewContainer{ID: "first", Principal: "ann", Sandbox: sandbox}); err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	p.beforeLimit = func(id space.Project) {
		if id == p.of[sandbox] && p.of[volume] != 0 && p.used[id].Bytes == 0 {
			p.used[id] = p.limits[id]
			allocate(t, sandbox, 0, p.used[id].Bytes)
		}
	}
	p.mu.Unlock()
	if err := m.Prepare(t.Context(), NewContainer{ID: "second", Principal: "ann", Volumes: []string{volume}}); err != nil {
		t.Fatal(err)
	}
	if _, bytes := p.quotaOf(volume); bytes > 2*mib {
		t.Errorf("the volume has a quota of %d MiB, although the tenant has used up its room", bytes/mib)
	}
}

// TestRacingTenantDelaysNoOther lets a task fill its volume's room just before the Manager lowers that room. The Manager lowers it in
// every step, because the task's sandbox grows slowly. Another tenant must get its quota meanwhile.
func TestRacingTenantDelaysNoOther(t *testing.T) {
	p := newFakeProjects(3)
	m, newDir := runWithQuotas(t, p)
	sandbox, volume, other := newDir("sandbox"), newDir("volume"), newDir("other")
	const size, growth = 8 * mib, 32 << 10
	c := NewContainer{ID: "racer", Principal: "eve", LimitBytes: size, Sandbox: sandbox, Volumes: []string{volume}}
	if err := m.Prepare(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	m.Set([]Target{{Container: c.ID, Principal: c.Principal, LimitBytes: size, Dirs: []string{sandbox}, Volumes: c.Volumes}})
	testenv.Until(t, "the task is measured", func() bool { return len(m.Status().Containers) == 1 })
	p.mu.Lock()
	races := func() bool { return p.of[other] != 0 && p.used[p.of[sandbox]].Bytes < size-growth }
	p.beforeLimit = func(id space.Project) {
		if id == p.of[volume] && races() {
			p.used[id] = tenantfs.Use{Bytes: p.limits[id].Bytes, Files: 1}
		}
	}
	p.afterGet = func(id space.Project) {
		if id == p.of[volume] {
			p.used[id] = tenantfs.Use{Files: 1}
		} else if id == p.of[sandbox] && races() {
			p.used[id] = p.used[id].Plus(tenantfs.Use{Bytes: growth})
		}
	}
	p.mu.Unlock()
	if err := m.Prepare(t.Context(), NewContainer{ID: "other", Principal: "bob", LimitBytes: mib, Sandbox: other}); err != nil {
		t.Fatal(err)
	}
	if _, bytes := p.quotaOf(other); bytes != mib {
		t.Errorf("the other tenant has a quota of %d bytes", bytes)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !races() {
		t.Error("the other tenant's launch has waited until the race was over")
	}
}

// TestSmallRoomShortensPoll checks that an idle agent notices a database that wakes up, before its project's room is used up.
func TestSmallRoomShortensPoll(t *testing.T) {
	m := &Manager{cfg: Config{Enforce: true}, entries: []*entry{{}}}
	for room, want := range map[int64]time.Duration{100 * mib: 100 * time.Millisecond, 1024 * mib: time.Second} {
		m.decision = space.Decision{Shared: 4096 * mib, Tightest: room}
		if got := m.pace(time.Now(), diskspace.Space{}); got != want {
			t.Errorf("with a room of %d MiB, the next step comes after %v, want %v", room/mib, got, want)
		}
	}
}

// TestNoExtensionBeyondQuota checks that the agent preallocates nothing for a tenant whose boundary is a project quota.
func TestNoExtensionBeyondQuota(t *testing.T) {
	for _, cfg := range []Config{{Share: true}, {Projects: newFakeProjects(0)}, {Share: true, Projects: newFakeProjects(0)}} {
		cfg.Enforce = true
		m, e := &Manager{cfg: cfg, fileSystem: unix.EXT4_SUPER_MAGIC}, &entry{Target: Target{Principal: "ann", ReservedBytes: mib}}
		m.updateExtension(t.Context(), e)
		if got, want := e.extension != nil, !cfg.Share || cfg.Projects == nil; got != want {
			t.Errorf("with logins %v and quotas %v, the agent extends files: %v", cfg.Share, cfg.Projects != nil, got)
		}
	}
}

// TestProjectsOfGroup checks that a task's sandbox does not stay in the project that it has inherited from the sandbox of its group.
func TestProjectsOfGroup(t *testing.T) {
	p := newFakeProjects(3)
	m, newDir := runWithQuotas(t, p)
	group, shared := newDir("group"), newDir("group/shared")
	for _, id := range []ids.ContainerID{"first", "second"} {
		sandbox := newDir("group/tasks/" + string(id))
		inherited, _ := p.quotaOf(group)
		c := NewContainer{ID: id, Principal: "ann", LimitBytes: mib, Sandbox: sandbox, GroupSandbox: group, SharedDirs: []string{"shared"}}
		if err := errors.Join(p.Assign(sandbox, inherited), m.Prepare(t.Context(), c)); err != nil {
			t.Fatal(err)
		}
		ofShared, room := p.quotaOf(shared)
		if own, bytes := p.quotaOf(sandbox); own == ofShared || bytes != mib || room == 0 {
			t.Errorf("task %s has project %d with %d bytes, and its group has project %d with %d", id, own, bytes, ofShared, room)
		}
	}
}

// TestReusedProjectLeavesFormerTenant cancels launches while their volumes get the projects of another tenant's removed sandboxes.
func TestReusedProjectLeavesFormerTenant(t *testing.T) {
	const count = 20
	p := newFakeProjects(2 * count)
	m, newDir := runWithQuotas(t, p)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	prepare := func(c NewContainer) {
		if err := m.Prepare(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	for i := range count {
		name := strconv.Itoa(i)
		sandbox, volume := newDir("sandbox"+name), newDir("volume"+name)
		prepare(NewContainer{ID: "former", Principal: "ann", LimitBytes: mib, Sandbox: sandbox})
		m.SetLaunching(nil)
		testenv.Until(t, "the sandbox has no room", func() bool {
			_, bytes := p.quotaOf(sandbox)
			return bytes <= unclaimedRoom.Bytes
		})
		p.mu.Lock()
		id := p.of[sandbox]
		delete(p.of, sandbox) // the fake gives this ID to the next directory
		p.mu.Unlock()

		c := NewContainer{ID: "next", Principal: "eve", Volumes: []string{volume}}
		_ = m.Prepare(canceled, c) // it may fail
		prepare(c)
		tenants := make(chan []string)
		m.quotas.ask(t.Context(), func() { tenants <- slices.Clone(m.policy.TenantsOf(id)) })
		if got := <-tenants; !slices.Equal(got, []string{"eve"}) {
			t.Fatalf("the files of the volume count for %v", got)
		}
	}
}

// TestFailingProject lets the kernel refuse all changes to the project of a container that has ended.
func TestFailingProject(t *testing.T) {
	p := newFakeProjects(4)
	m, newDir := runWithQuotas(t, p)
	prepare := func(id ids.ContainerID, principal string) error {
		return m.Prepare(t.Context(), NewContainer{ID: id, Principal: principal, LimitBytes: mib, Sandbox: newDir(string(id))})
	}
	if err := prepare("ended", "ann"); err != nil {
		t.Fatal(err)
	}
	ended := newDir("ended")
	p.setBroken(ended)
	m.SetLaunching(nil)
	if err := prepare("other", "bob"); err != nil {
		t.Errorf("the launch of another tenant fails: %v", err)
	}
	if err := prepare("next", "ann"); !errors.Is(err, unix.EIO) {
		t.Errorf("the tenant gets new room although it has kept the old: %v", err)
	}

	p.setBroken("")
	if err := prepare("next", "ann"); err != nil {
		t.Fatal(err)
	}
	if _, bytes := p.quotaOf(ended); bytes > unclaimedRoom.Bytes {
		t.Errorf("the container that has ended still has a quota of %d bytes", bytes)
	}
}

func TestLayerGetsNoWayAroundQuota(t *testing.T) {
	p := newFakeProjects(1)
	m, newDir := runWithQuotas(t, p)
	sandbox, layer := newDir("sandbox"), newDir("layer")
	if err := m.Prepare(t.Context(), NewContainer{ID: "task", Principal: "ann", LimitBytes: mib, Sandbox: sandbox}); err != nil {
		t.Fatal(err)
	}
	p.setBroken(sandbox)
	if err := m.AddDir(sandbox, layer); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, although the layer has no project", err)
	}
	p.setBroken("")
	if err := m.AddDir(sandbox, layer); err != nil {
		t.Fatal(err)
	}
	if _, bytes := p.quotaOf(layer); bytes != mib {
		t.Errorf("the layer has a quota of %d bytes", bytes)
	}
}

// TestShareProject checks that an old sandbox moves into the project that its tenant's other directories have.
func TestShareProject(t *testing.T) {
	p := newFakeProjects(2)
	m, newDir := runWithQuotas(t, p)
	unsized, plain, withLink := newDir("unsized"), newDir("plain"), newDir("link")
	for dir, limit := range map[string]int64{unsized: 0, plain: 1 << 20, withLink: 1 << 20} {
		c := NewContainer{ID: ids.ContainerID(filepath.Base(dir)), Principal: "ann", Sandbox: dir, LimitBytes: limit}
		if err := m.Prepare(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	p.mu.Lock()
	p.used[p.of[withLink]] = tenantfs.Use{Files: 2} // A symlink stays in its project.
	p.mu.Unlock()
	hash := sha256.Sum256([]byte("ann"))
	common, _ := p.quotaOf(unsized)
	for dir, want := range map[string]bool{plain: true, withLink: false} {
		freed := m.ShareProject(dir, string(hash[:16]))
		if got, _ := p.quotaOf(dir); freed != want || got != common {
			t.Errorf("%s: its ID is free: %t, and it has the project %d; want %t and %d", dir, freed, got, want, common)
		}
	}
}
