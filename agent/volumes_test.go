package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/volume"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/internal/testenv"
)

// database is an agent with one persistent volume, which contains the file "rows".
type database struct {
	*masterStream
	agent        *testAgent
	containers   *fakeContainers
	workDir, dir string // dir is the volume's directory
	flag         string // the value of --resources
	disk, volume []*v1.Resource
}

// newDatabase starts the agent and creates the volume: on the MOUNT disk at root, or in the work_dir if root is "".
func newDatabase(t *testing.T, root string, change ...func(volume *v1.Resource)) *database {
	d := &database{masterStream: &masterStream{t: t}, containers: newFakeContainers(), workDir: t.TempDir()}
	d.dir = filepath.Join(d.workDir, "volumes", "roles", "r", "db")
	source := ""
	if root != "" {
		d.dir = root
		source = fmt.Sprintf(`,"disk":{"source":{"type":"MOUNT","mount":{"root":%q}}}`, root)
	}
	d.flag = `[{"name":"disk","type":"SCALAR","scalar":{"value":20},"role":"r"` + source + `}]`
	d.disk = parseResources(t, d.flag)
	d.volume = asVolume(t, d.flag, "db")
	d.volume[0].Disk.Source = d.disk[0].GetDisk().GetSource()
	for _, f := range change {
		f(d.volume[0])
	}
	d.start()
	d.convert(d.disk, d.volume)
	d.write()
	return d
}

func (d *database) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *database) config(c *Config) { c.WorkDir, c.Resources = d.workDir, d.flag }

func (d *database) start() *link.Hello {
	m := startMaster(d.t)
	d.agent = startAgentOn(d.t, m.addr, d.containers, d.config)
	d.masterStream = m.accept()
	h := d.welcome("a1")
	testenv.Until(d.t, "the agent has saved its ID", func() (attached bool) {
		d.agent.onLoop(func() { attached = d.agent.loop.master.stream != nil })
		return attached
	})
	return h
}

func (d *database) stop()  { d.must(d.agent.stop()) }
func (d *database) write() { d.must(os.WriteFile(filepath.Join(d.dir, "rows"), nil, 0o600)) }

func (d *database) hasRows() bool {
	_, err := os.Stat(filepath.Join(d.dir, "rows"))
	return err == nil
}

func (d *database) convert(from, to []*v1.Resource) {
	d.apply("", from, to)
	d.expectOperation(v1.OperationState_OPERATION_FINISHED)
}

// launch starts a task on the volume, checks its first state after TASK_STARTING, and returns the message.
func (d *database) launch(id ids.TaskID, want v1.TaskState) string {
	d.t.Helper()
	m := runMessage(id, "sleep")
	m.GetRunTask().Task.Resources = append(m.GetRunTask().Task.Resources, d.volume...)
	d.send(m)
	for {
		u := d.nextUpdate()
		d.ack(u)
		if s := u.GetStatus(); s.GetTaskId().GetValue() == string(id) && s.GetState() != v1.TaskState_TASK_STARTING {
			if s.GetState() != want {
				d.t.Fatalf("task %s is %v (%s), want %v", id, s.GetState(), s.GetMessage(), want)
			}
			return s.GetMessage()
		}
	}
}

// TestVolumesOutliveTheAgentID checks each way in which an agent loses its ID or its checkpoint.
func TestVolumesOutliveTheAgentID(t *testing.T) {
	remove := func(paths ...string) func(*database) {
		return func(d *database) {
			d.stop()
			for _, p := range paths {
				d.must(os.RemoveAll(filepath.Join(d.workDir, p)))
			}
		}
	}
	for _, tc := range []struct {
		name, wantID string
		fault        func(*database)
	}{
		{"removed by the master", "", func(d *database) {
			d.send(&link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: "maintenance"}}})
			wantEqual(d.t, "the exit is a conflict", errors.Is(d.agent.waitForExit(), errs.Conflict), true)
		}},
		{"identity and backup removed", "", remove("meta/identity.json", "volumes/reservations")},
		{"latest removed", "", remove("meta/slaves/latest")},
		{"meta removed", "", remove("meta")},
		{"checkpoint damaged", "a1", func(d *database) {
			d.stop()
			d.must(os.WriteFile(journalPath(d.workDir), []byte("nonsense"), 0o600))
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := newDatabase(t, "")
			d.launch("first", v1.TaskState_TASK_RUNNING)
			tc.fault(d)
			for _, wantID := range []string{tc.wantID, "a1"} { // the second start reads what the first one saved
				h := d.start()
				wantEqual(t, "ID", h.GetAgent().GetId().GetValue(), wantID)
				wantEqual(t, "tasks and containers", len(h.GetTasks())+d.containers.count(), 0)
				wantEqual(t, "the Hello has the volume", strings.Contains(totalResources(t, h), "id=db"), true)
				wantEqual(t, "the volume has its data", d.hasRows(), true)
				d.stop()
			}
		})
	}
}

// TestRestartWithSharedVolume checks that a restarted agent counts a shared volume only once.
func TestRestartWithSharedVolume(t *testing.T) {
	d := newDatabase(t, "", func(v *v1.Resource) { v.Shared = &v1.Resource_SharedInfo{} })
	d.launch("first", v1.TaskState_TASK_RUNNING)
	d.launch("second", v1.TaskState_TASK_RUNNING)
	var err error
	d.agent.onLoop(func() { err = d.agent.loop.core.FitTasks() })
	d.must(err)
	d.stop()
	wantEqual(t, "tasks", len(d.start().GetTasks()), 2)
}

// TestMissingVolume checks that no task starts on an empty directory in place of a volume.
func TestMissingVolume(t *testing.T) {
	for name, root := range map[string]string{"directory": "", "disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t, root)
			d.stop()
			d.must(os.Rename(d.dir, d.dir+".away"))
			if root != "" {
				d.must(os.Mkdir(root, 0o700)) // the bare mount point
			}
			d.start()
			if message := d.launch("early", v1.TaskState_TASK_FAILED); !strings.Contains(message, "mount its disk") {
				t.Errorf("the message does not name the fix: %s", message)
			}
			d.must(syscall.Rename(d.dir+".away", d.dir))
			d.launch("late", v1.TaskState_TASK_RUNNING)
		})
	}
}

// TestInterruptedWipe checks that a wipe resumes after a restart, even with a new agent ID, and is not
// repeated once it has ended. Meanwhile no task gets the disk, and no other disk is wiped in its place.
func TestInterruptedWipe(t *testing.T) {
	t.Run("identity lost", func(t *testing.T) { testInterruptedWipe(t, "meta/identity.json") })
	t.Run("checkpoint lost", func(t *testing.T) { testInterruptedWipe(t, "meta") })
}

// testInterruptedWipe removes the path lost from the work_dir during the wipe, and again after it.
func testInterruptedWipe(t *testing.T, lost string) {
	d := newDatabase(t, t.TempDir())
	d.must(os.Rename(d.dir, d.dir+".away"))
	d.must(os.Mkdir(d.dir, 0o700))
	d.write()
	d.convert(d.volume, d.disk)
	d.convert(d.disk, d.volume)
	d.launch("early", v1.TaskState_TASK_FAILED)
	wantEqual(t, "the other disk has its data", d.hasRows(), true)
	d.stop()

	d.must(errors.Join(os.RemoveAll(d.dir), os.Rename(d.dir+".away", d.dir), os.RemoveAll(filepath.Join(d.workDir, lost))))
	d.start()
	d.launch("late", v1.TaskState_TASK_RUNNING)
	wantEqual(t, "the new volume has the old data", d.hasRows(), false)

	d.write()
	d.stop()
	d.must(os.RemoveAll(filepath.Join(d.workDir, lost)))
	d.start()
	d.launch("last", v1.TaskState_TASK_RUNNING)
	wantEqual(t, "the new volume has its own data", d.hasRows(), true)
}

// leaveOrphan removes the framework f1, whose task "old" keeps running with the volume.
func (d *database) leaveOrphan() {
	d.launch("old", v1.TaskState_TASK_RUNNING)
	d.containers.mu.Lock()
	d.containers.signalFailures = math.MaxInt // the task outlives its grace period
	d.containers.mu.Unlock()
	d.send(&link.FromMaster{Message: &link.FromMaster_ShutdownFramework{ShutdownFramework: &link.ShutdownFramework{
		FrameworkId: ids.FrameworkID("f1").Proto(),
	}}})
}

// TestFilesDuringWipe checks that the owner of a task that waits for a wipe can't read the old data.
func TestFilesDuringWipe(t *testing.T) {
	d := newDatabase(t, t.TempDir())
	d.leaveOrphan() // keeps the wipe from starting
	d.convert(d.volume, d.disk)
	d.convert(d.disk, d.volume)
	m := runMessage("t", "sleep")
	m.GetRunTask().Framework.Id = ids.FrameworkID("f2").Proto()
	m.GetRunTask().Task.Resources = append(m.GetRunTask().Task.Resources, d.volume...)
	d.send(m)
	d.expect(v1.TaskState_TASK_STARTING)
	mountPoint := d.volume[0].GetDisk().GetVolume().GetContainerPath()
	_, status := d.agent.get("/files/download?path=/frameworks/f2/executors/t/runs/latest/" + mountPoint + "/rows")
	wantEqual(t, "status", status, http.StatusNotFound)
}

// TestDestroyedVolumeStaysDestroyed checks that the data of a volume is deleted even if it was out of reach
// during the DESTROY, and that a volume with the same ID is empty. The ID is as long as possible.
func TestDestroyedVolumeStaysDestroyed(t *testing.T) {
	d := newDatabase(t, "")
	roleDir := filepath.Dir(d.dir)
	d.must(os.Rename(roleDir, roleDir+".away"))
	d.convert(d.volume, d.disk)
	d.stop()
	d.must(os.Rename(roleDir+".away", roleDir))
	d.start()
	testenv.Until(t, "the data is deleted", func() bool { return !d.hasRows() })

	d.dir = filepath.Join(roleDir, strings.Repeat("x", 255))
	d.volume[0].Disk.Persistence.Id = proto.String(filepath.Base(d.dir))
	d.convert(d.disk, d.volume)
	d.write()
	d.apply("", d.volume, d.disk)
	d.apply("", d.disk, d.volume)
	d.launch("t", v1.TaskState_TASK_RUNNING)
	wantEqual(t, "the new volume has the old data", d.hasRows(), false)
}

// TestCopiedWorkDir checks that an agent refuses a copy of a work_dir until the operator declares a move.
func TestCopiedWorkDir(t *testing.T) {
	d := newDatabase(t, "")
	d.launch("t", v1.TaskState_TASK_RUNNING)
	d.stop()
	original := d.workDir
	d.workDir = filepath.Join(t.TempDir(), "copy")
	d.must(exec.Command("cp", "-a", original, d.workDir).Run())
	_, err := newAgentOn(t, "127.0.0.1:1", d.containers, d.config)
	if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "--recover=moved") {
		t.Fatalf("got %v, want errs.Conflict that names the fix", err)
	}
	wantEqual(t, "containers", d.containers.count(), 1)

	d.must(ClaimWorkDir(d.workDir))
	h := d.start()
	wantEqual(t, "ID", h.GetAgent().GetId().GetValue(), "a1")
	wantEqual(t, "generation", h.GetGeneration(), 2)
	wantEqual(t, "the Hello has the volume", strings.Contains(totalResources(t, h), "id=db"), true)
}

// TestCopiedVolumes checks that an agent also refuses a copy of a work_dir that lacks meta. It would register as a new agent with
// the disk of the original, and get that one's services as soon as it is unreachable.
func TestCopiedVolumes(t *testing.T) {
	d := newDatabase(t, "")
	d.stop()
	d.must(os.RemoveAll(filepath.Join(d.workDir, "meta")))
	d.must(CheckWorkDir(d.workDir))

	copied := filepath.Join(t.TempDir(), "copy")
	d.must(exec.Command("cp", "-a", d.workDir, copied).Run())
	if err := CheckWorkDir(copied); !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "--recover=moved") {
		t.Fatalf("got %v, want errs.Conflict that names the fix", err)
	}
	d.must(ClaimWorkDir(copied))
	d.must(CheckWorkDir(copied))
}

// TestLostOrigin checks that an agent without its machine.json keeps its ID, and vouches for its work_dir only
// if the machine has not rebooted.
func TestLostOrigin(t *testing.T) {
	d := newDatabase(t, "")
	for boot, want := range map[string]uint32{d.agent.home.bootID: 1, "another": 0} {
		d.stop()
		home := d.agent.home
		old, err := json.Marshal(map[string]any{"version": 1, "agent_id": "a1", "boot_id": boot})
		d.must(errors.Join(err, os.Remove(originPath(d.workDir)), os.Remove(home.latestPath()), os.WriteFile(home.identityPath(), old, 0o600)))
		h := d.start()
		wantEqual(t, "ID", h.GetAgent().GetId().GetValue(), "a1")
		wantEqual(t, "generation", h.GetGeneration(), want)
	}
}

// TestDestroyAfterTeardown destroys a volume while a task of a removed framework still uses it. The master has forgotten that
// task, and would disconnect the agent after a refusal. The task must not reach the files of the disk's next volume.
func TestDestroyAfterTeardown(t *testing.T) {
	for name, root := range map[string]string{"directory": "", "disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t, root)
			d.leaveOrphan()
			d.convert(d.volume, d.disk)
			d.convert(d.disk, d.volume)
			d.stop()
			d.start()

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			progress := ""
			_ = d.agent.loop.volumes.Persistent.Await(ctx, d.dir, func(what string) { // as a launch does
				progress = what
				cancel()
			})
			wantEqual(t, "why a launch waits", progress, volume.OrphanProgress)
			wantEqual(t, "the old task has its data", d.hasRows(), true)
			d.containers.process(d.containers.containerOf("old")).end(0)
			d.must(d.agent.loop.volumes.Persistent.Await(t.Context(), d.dir, func(string) {}))
			wantEqual(t, "the new volume has the old data", d.hasRows(), false)
		})
	}
}
