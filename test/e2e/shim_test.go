package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/containerizer/shim"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

// TestInputAndTerminals sends input to a task and to an extra process, each with and without a terminal.
func TestInputAndTerminals(t *testing.T) {
	s := setup(t)
	s.startTask(t, "entered", []string{"--cpus=0.5", "--mem=32"}, "sleep", "3600")
	mezzo := hostNetwork + " MEZZO_MASTER=" + s.master + " " + installDir + "/mezzo "
	const program = ` sh -c 'read word; [ -t 0 ] && where=terminal; echo got $word from ${where:-pipe}'`
	s.sh(t, "cat >/tmp/program <<'END'\n"+program+"\nEND")
	for _, command := range []string{"run %s --cpus=0.5 --mem=32 " + plainImage, "exec %s entered --"} {
		if got := s.sh(t, "echo hello | "+mezzo+fmt.Sprintf(command, "-i")+program); got != "got hello from pipe" {
			t.Errorf("%s: got %q without a terminal", command, got)
		}
		// script(1) gives the command a terminal. Its input stays open until the answer is there.
		got := s.sh(t, `rm -f /tmp/answer; (echo hello; until grep -qs from /tmp/answer; do sleep 0.2; done) |
			script -qefc "`+mezzo+fmt.Sprintf(command, "-it")+`$(cat /tmp/program)" /dev/null | tee /tmp/answer`)
		if !strings.Contains(got, "got hello from terminal") {
			t.Errorf("%s: got %q with a terminal", command, got)
		}
	}
}

// TestManyKilledAtOnce kills 200 tasks in the same moment. Their shims must report each exit code, and then exit.
func TestManyKilledAtOnce(t *testing.T) {
	testenv.Long(t) // the emulated machine needs minutes to start them
	s := setup(t)
	const tasks = 200
	r := s.mezzo(t, "run", "--detach", "--name=many", fmt.Sprint("--array=", tasks), "--cpus=0.005", "--cpu-limit=1", "--mem=4",
		"--mem-limit=32", plainImage, "sleep", "36000")
	if r.code != 0 {
		t.Fatalf("mezzo run: code %d\n%s", r.code, r.stderr)
	}
	// await looks only now and then, because each look at 200 tasks is much work for the machine.
	await := func(what string, ok func() bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(10*time.Minute))
		defer cancel()
		for !ok() {
			if pause.For(ctx, 5*time.Second) != nil {
				t.Fatalf("timed out waiting until %s", what)
			}
		}
	}
	awaitAll := func(state v1.TaskState) {
		t.Helper()
		await("all tasks are "+state.String(), func() bool {
			c, _ := s.usage(t.Context()) // a busy master may not answer
			return tasks == len(slices.DeleteFunc(c.GetTasks(), func(task *usage.TaskUsage) bool {
				return !strings.HasPrefix(task.GetName(), "many") || task.GetState() != state
			}))
		})
	}
	awaitAll(v1.TaskState_TASK_RUNNING)
	const shims = `pgrep -fc '^\S*containerd-shim-mezzo' || true`
	// A shim that needs over a second for a ping gets no new container, so a busy machine may start a few more shims.
	const fewest = (tasks + shim.MaxContainers - 1) / shim.MaxContainers
	if got := parseFloat(t, s.sh(t, shims)); got < fewest || got > 2*fewest {
		t.Errorf("%v shims run, want %d to %d", got, fewest, 2*fewest)
	}
	s.sh(t, "pkill -KILL -fx 'sleep 36000'")
	awaitAll(v1.TaskState_TASK_FAILED)
	got := s.mezzo(t, "queue", "-o", "json", strings.TrimSpace(r.stdout)).stdout
	if strings.Contains(got, "was lost") || !strings.Contains(got, "137") {
		t.Errorf("want the exit code 137 for each task:\n%.2000s", got)
	}
	await("no shim and no container is left", func() bool {
		return s.sh(t, shims) == "0" && s.sh(t, testenv.Find(cgroupRoot, "-path '*mezzo*' -name ctr -type d")) == ""
	})
}
