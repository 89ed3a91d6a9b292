package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/internal/testenv"
)

// upApp runs `mezzo up` for a project with one service, "app", and returns the output. The service runs a script, and has
// the keys in the lines of settings.
func (s *suite) upApp(t *testing.T, project, script string, settings []string, flags ...string) string {
	t.Helper()
	text := fmt.Sprintf("name: %s\nservices:\n  app:\n    image: %s\n    network_mode: none\n    command: [sh, -ec, %q]\n    %s\n",
		project, plainImage, strings.ReplaceAll(script, "$", "$$"), strings.Join(settings, "\n    "))
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	r := s.mezzo(t, append([]string{"up", "-f", file}, flags...)...)
	if r.code != 0 {
		t.Fatalf("mezzo up: %+v", r)
	}
	return r.stdout + r.stderr
}

// awaitApp waits until the task of upApp runs and has been sampled.
func (s *suite) awaitApp(t *testing.T, project string) *usage.TaskUsage {
	t.Helper()
	return s.await(t, project+" runs", func(c *usage.Cluster) *usage.TaskUsage {
		for _, u := range c.GetTasks() {
			if strings.HasPrefix(u.GetName(), project) && u.GetState() == v1.TaskState_TASK_RUNNING && u.GetUsed().GetMemory() != nil {
				return u
			}
		}
		return nil
	})
}

// awaitLine waits until the last line of a task's output is want. It fails if the task ends.
func (s *suite) awaitLine(t *testing.T, task *usage.TaskUsage, want string) {
	t.Helper()
	stdout := s.sandbox(t, task) + "/stdout"
	s.await(t, "the task prints "+want, func(c *usage.Cluster) *usage.TaskUsage {
		// A pause before the next attempt leaves the emulated CPUs to the task.
		got := s.sh(t, `line=$(tail -n 1 `+stdout+`); echo "$line"; [ "$line" = '`+want+`' ] || sleep 1`)
		for _, u := range c.GetTasks() {
			if u.GetTaskId().GetValue() == task.GetTaskId().GetValue() && u.GetState() != v1.TaskState_TASK_RUNNING {
				t.Fatalf("the task is %v after %q, want it to print %q", u.GetState(), got, want)
			}
		}
		if strings.TrimSpace(got) == want {
			return task
		}
		return nil
	})
}

// printLimits is a script that keeps printing the task's memory limit in MiB and its CPU limit in percent, as the task sees them.
// It runs the command in the variable "step" before each line.
const printLimits = `while :; do read mem </sys/fs/cgroup/memory.max; read cpu period </sys/fs/cgroup/cpu.max;` +
	` mem=$((mem >> 20)); [ $cpu = max ] || cpu=$((100 * cpu / period)); eval "$step"; echo $mem $cpu; sleep 1; done`

// TestResize changes the size of a service with `mezzo up`. Its process must see the new limits, and survive a limit that is
// below its use.
func TestResize(t *testing.T) {
	s := setup(t)
	up := func(memMB int, cpus float64) string {
		return s.upApp(t, "resize", "dd if=/dev/zero of=/dev/shm/data bs=1M count=32 2>/dev/null; "+printLimits, []string{
			fmt.Sprintf("mem_limit: %dm", memMB), fmt.Sprintf("mem_reservation: %dm", memMB), fmt.Sprint("cpus: ", cpus),
			"stop_grace_period: 1s", "deploy: {update_config: {monitor: 200ms}}",
		})
	}
	up(96, 1)
	defer s.mezzo(t, "down", "resize")
	task := s.awaitApp(t, "resize")
	s.awaitLine(t, task, "96 100")

	up(160, 0.5)
	s.awaitLine(t, task, "160 50")
	if got := parseFloat(t, s.sh(t, "cat "+s.cgroup(t, task)+"/memory.low")); got != 160<<20 {
		t.Errorf("memory.low is %v, want the new reservation of 160 MiB", got)
	}
	up(64, 0.5)
	s.awaitLine(t, task, "64 50")

	if out := up(24, 0.8); !strings.Contains(out, "uses more than 24MiB, and keeps its old memory limit") {
		t.Errorf("mezzo up does not say that the limit waits:\n%s", out)
	}
	s.awaitLine(t, task, "64 80")
}

// startSecond starts a cluster of its own for a test.
func startSecond(t *testing.T, name string, flags ...string) *suite {
	s := setup(t).secondCluster(t, name)
	s.sh(t, "rm -rf "+s.work)
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	if err := s.start(ctx, installDir, append(flags, "--containerd=private")...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestAutomaticLimit runs a service that names no limit, and starts with one of 64 MiB. It takes 40 MiB, and 60 MiB more
// once its limit has risen. The limit must then rise again, but only to the team's quota.
func TestAutomaticLimit(t *testing.T) {
	testenv.Long(t)
	s := startSecond(t, "limit", "--services_memory_ceiling=64MB")
	if r := s.mezzo(t, "roles", "quota", "set", "default", "--limit=mem:200"); r.code != 0 {
		t.Fatalf("mezzo roles quota set: %+v", r)
	}
	const script = `take() { dd if=/dev/zero of=/dev/shm/$1 bs=1M count=$1 2>/dev/null; }; cat /sys/fs/cgroup/memory.max; take 40;` +
		` step='if [ $mem -gt 110 ]; then take 60; step=; fi'; `
	s.upApp(t, "growing", script+printLimits, []string{"mem_reservation: 32m", "shm_size: 128m", "stop_grace_period: 1s"}, "-d")
	defer s.mezzo(t, "down", "growing")
	task := s.awaitApp(t, "growing")
	s.awaitLine(t, task, "200 max")
	if got := parseFloat(t, s.sh(t, "head -n 1 "+s.sandbox(t, task)+"/stdout")); got != 64<<20 {
		t.Errorf("the task has started with a limit of %v bytes, want 64 MiB", got)
	}
}
