package agent

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"mezzo/agent/core"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/launch"
	"mezzo/agent/qos/disk"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/network/reach"
	"mezzo/containerizer"
	"mezzo/internal/diskspace"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

// TestStalledPullsDontBlockLaunches fills all launch slots with tasks whose pull never ends.
func TestStalledPullsDontBlockLaunches(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	for i := range maxLaunches {
		s.run(ids.TaskID(fmt.Sprint("stalled", i)), "pull")
		s.nextUpdate() // without an acknowledgement, the task sends no new ones
	}
	s.run("healthy", "sleep")
	testenv.Until(t, "the healthy task runs", func() bool {
		u := s.nextUpdate()
		s.ack(u)
		return u.GetStatus().GetState() == v1.TaskState_TASK_RUNNING
	})
}

// launcher is a containerizer that can only launch.
type launcher struct {
	Containers
	launch func(context.Context, containerizer.Spec) error
}

func (l launcher) Launch(ctx context.Context, s containerizer.Spec) (containerizer.Launched, error) {
	return containerizer.Launched{}, l.launch(ctx, s)
}

func TestStalledLaunchesAreBounded(t *testing.T) {
	work := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int64
		s := &containers{workDir: work, disk: &diskWatch{manager: disk.New(disk.Config{})}, slots: lanes.New(1), open: lanes.New(3)}
		s.reach = func(_, _ string) reach.Rules { return reach.Rules{} }
		s.daemon = launcher{launch: func(ctx context.Context, spec containerizer.Spec) error {
			open.Add(1)
			return spec.WhileWaiting(ctx, func() error { <-ctx.Done(); return ctx.Err() })
		}}
		for _, id := range []ids.ContainerID{"a", "b", "c", "d", "e"} {
			e := core.Launch{Container: id, Dir: "containers/" + string(id), Plan: launch.Plan{Spec: containerizer.Spec{ID: id}}}
			go func() { _, _ = s.start(t.Context(), e) }()
		}
		<-time.After(time.Minute)
		if n := open.Load(); n != 3 {
			t.Errorf("%d launches are under way, want 3", n)
		}
	})
}

// TestRestartDuringLongPull checks that a launch survives a restart of containerd, however long it has run.
func TestRestartDuringLongPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restarted := false
		s := &containers{Inbox: inbox.New(httpapi.AccountOf), log: slog.New(slog.DiscardHandler)}
		s.daemon = launcher{launch: func(ctx context.Context, _ containerizer.Spec) error {
			if restarted {
				return nil
			}
			restarted = true
			_ = pause.For(ctx, time.Hour)
			return errdefs.ErrUnavailable
		}}
		if _, err := s.launchWithRetry(t.Context(), containerizer.Spec{}); err != nil {
			t.Error(err)
		}
	})
}

// TestVolumeHeadroom checks that a named volume never needs more than 1 GiB to be free.
func TestVolumeHeadroom(t *testing.T) {
	work := t.TempDir()
	space, err := diskspace.Of(work)
	if needed := volumeHeadroom(Config{WorkDir: work, GCDiskHeadroom: 1}) * float64(space.Bytes); err != nil || needed > 1<<30+1 {
		t.Errorf("%.0f bytes must be free (%v)", needed, err)
	}
}

// TestLaunchWaitsForRemovedFramework checks that a task does not share a named volume with one of a removed framework,
// which the master has forgotten and no framework can wait for.
func TestLaunchWaitsForRemovedFramework(t *testing.T) {
	m := startMaster(t)
	f := newFakeContainers()
	startAgentOn(t, m.addr, f, nil)
	s := m.accept()
	s.welcome("a1")
	run := func(framework ids.FrameworkID, task ids.TaskID, volume string) {
		message := runMessage(task, "stubborn")
		message.GetRunTask().Framework.Id = framework.Proto()
		message.GetRunTask().Task.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Volumes: []*v1.Volume{{
			ContainerPath: new("data"), Mode: v1.Volume_RW.Enum(),
			Source: &v1.Volume_Source{Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: &v1.Volume_Source_DockerVolume{Name: &volume}},
		}}}
		s.send(message)
		s.expect(v1.TaskState_TASK_STARTING)
	}
	run("f1", "old", "rows")
	s.expect(v1.TaskState_TASK_RUNNING)
	f.mu.Lock()
	f.signalFailures = math.MaxInt // the task outlives its grace period
	f.mu.Unlock()
	s.send(&link.FromMaster{Message: &link.FromMaster_ShutdownFramework{ShutdownFramework: &link.ShutdownFramework{
		FrameworkId: ids.FrameworkID("f1").Proto(),
	}}})
	run("f2", "new", "rows")
	run("f2", "other", "logs")
	wantEqual(t, "the task that runs", s.expect(v1.TaskState_TASK_RUNNING).GetTaskId().GetValue(), "other")
	wantEqual(t, "containers", f.count(), 2)
	f.process(f.containerOf("old")).end(0)
	wantEqual(t, "the task that runs next", s.expect(v1.TaskState_TASK_RUNNING).GetTaskId().GetValue(), "new")
}
