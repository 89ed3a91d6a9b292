package agent

// startAgent runs a real agent with fake containers, and the test acts as its master through the
// stream s (see fake_test.go). Tasks have no disk resource unless a test adds one.

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/tenantfs"
)

// oneMiBFileLimit is how many files sandbox.Limit allows for oneMiBDisk: 10,000 plus 64 per MiB.
const oneMiBFileLimit = 10_064

func oneMiBDisk() *v1.Resource {
	return &v1.Resource{Name: proto.String("disk"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(1)}}
}

// fillLayer simulates that every container wrote this many files of this size to its image's file system.
func (f *fakeContainers) fillLayer(t *testing.T, files, bytes int) {
	t.Helper()
	dir := t.TempDir()
	for i := range files {
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), make([]byte, bytes), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.layerDir = dir
}

// fakeProjects stands in for the file system's project quotas, and records the limits that are set.
type fakeProjects struct {
	mu     sync.Mutex
	ids    map[string]uint32 // by the directory's base name, which is the container ID
	limits map[uint32]tenantfs.Use
}

// Count returns arbitrary numbers, which no test checks.
func (p *fakeProjects) Count() (total, free int, err error) { return 5001, 5000, nil }

func (p *fakeProjects) Shared() uint32                                 { return 1 }
func (p *fakeProjects) IsOwn(id uint32) bool                           { return id > 1 }
func (p *fakeProjects) Get(uint32) (used, quota tenantfs.Use, _ error) { return used, quota, nil }
func (p *fakeProjects) AssignFree(dir string, _ bool) (uint32, error)  { return 2, p.Assign(dir, 2) }

func (p *fakeProjects) Of(dir string) (uint32, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ids[filepath.Base(dir)], nil
}

func (p *fakeProjects) Assign(dir string, id uint32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ids[filepath.Base(dir)] = id
	return nil
}

func (p *fakeProjects) Limit(id uint32, quota tenantfs.Use) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limits[id] = quota
	return nil
}

// TestProjectQuota checks that a task's sandbox has a project quota by the time the task runs, and
// that a task without a disk resource gets no limit of its own.
func TestProjectQuota(t *testing.T) {
	m := startMaster(t)
	p := &fakeProjects{ids: make(map[string]uint32), limits: make(map[uint32]tenantfs.Use)}
	f := newFakeContainers()
	f.projects = p
	a, err := newAgentOn(t, m.addr, f, func(c *Config) { c.EnforceContainerDiskQuota = true })
	if err != nil {
		t.Fatal(err)
	}
	a.start()
	s := m.accept()
	s.welcome("a1")
	limited := runMessage("limited", "sleep")
	limited.GetRunTask().Task.Resources = append(limited.GetRunTask().Task.Resources, oneMiBDisk())
	s.send(limited)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	startTask(a, s, "unlimited", "sleep")
	p.mu.Lock()
	defer p.mu.Unlock()
	got := p.limits[p.ids[string(a.containers.containerOf("limited"))]]
	want := tenantfs.Use{Bytes: 1 << 20, Files: oneMiBFileLimit}
	if got != want || p.ids[string(a.containers.containerOf("unlimited"))] != p.Shared() {
		t.Errorf("got the projects %v with the quotas %v, want 1 MiB for the limited task, and the shared project for the other", p.ids, p.limits)
	}
}

// TestFileQuota checks that a task is killed for creating too many files. Empty files take no space,
// but use up inodes that other tasks need.
func TestFileQuota(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) {
		c.ContainerDiskWatchInterval = 10 * time.Millisecond
		c.EnforceContainerDiskQuota = true
	})
	s := m.accept()
	s.welcome("a1")
	task := runMessage("files", "sleep")
	task.GetRunTask().Task.Resources = append(task.GetRunTask().Task.Resources, oneMiBDisk())
	s.send(task)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	a.containers.fillLayer(t, oneMiBFileLimit+1, 0)
	end := s.expect(v1.TaskState_TASK_FAILED)
	if end.GetReason() != v1.TaskStatus_REASON_CONTAINER_LIMITATION_DISK ||
		!strings.Contains(end.GetMessage(), "files of the 10064 allowed for a disk of 1 MiB") {
		t.Errorf("unexpected status %v", end)
	}
}

// TestDiskQuota checks that a task which exceeds its disk resource fails with the proper reason. A
// task without a disk resource is not killed, nor is any task if enforcement is off.
func TestDiskQuota(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) {
		c.ContainerDiskWatchInterval = 10 * time.Millisecond
		c.EnforceContainerDiskQuota = true
	})
	s := m.accept()
	s.welcome("a1")
	unlimited := runMessage("unlimited", "sleep")
	limited := runMessage("limited", "sleep")
	limited.GetRunTask().Task.Resources = append(limited.GetRunTask().Task.Resources, oneMiBDisk())
	s.send(unlimited)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.send(limited)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)

	// Both tasks now use about 3 MiB. Only the limited one fails, and its status names the 1 MiB
	// limit.
	a.containers.fillLayer(t, 1, 3<<20)
	end := s.expect(v1.TaskState_TASK_FAILED)
	if end.GetTaskId().GetValue() != "limited" ||
		end.GetReason() != v1.TaskStatus_REASON_CONTAINER_LIMITATION_DISK ||
		end.GetSource() != v1.TaskStatus_SOURCE_AGENT ||
		!strings.Contains(end.GetMessage(), "MiB used of 1 MiB, by the sandbox") ||
		end.GetLimitation().GetResources()[0].GetScalar().GetValue() != 1 {
		t.Errorf("unexpected status %v", end)
	}
	a.waitForBody("/containers", `"disk_used_bytes":`)
	if body, _ := a.get("/metrics/snapshot"); !strings.Contains(body, `"slave/tasks_running":1`) {
		t.Errorf("the task without a disk resource stopped: %s", body)
	}

	// A second agent, which does not enforce limits, measures a task but leaves it running.
	b := startAgent(t, m.addr, func(c *Config) {
		c.ContainerDiskWatchInterval = 10 * time.Millisecond
		c.EnforceContainerDiskQuota = false
	})
	s = m.accept()
	s.welcome("a1")
	b.containers.fillLayer(t, 1, 5<<20)
	unenforced := runMessage("unenforced", "sleep")
	unenforced.GetRunTask().Task.Resources = append(unenforced.GetRunTask().Task.Resources, oneMiBDisk())
	s.send(unenforced)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	b.waitForBody("/containers", `"disk_limit_bytes":1048576`)
	if body, _ := b.get("/metrics/snapshot"); !strings.Contains(body, `"slave/tasks_running":1`) {
		t.Errorf("the task stopped although the quota is not enforced: %s", body)
	}
}
