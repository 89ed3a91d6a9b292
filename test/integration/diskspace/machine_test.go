package diskspace

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// machine is a closed cluster whose master, agent and containerd share a disk of 512 MiB.
type machine struct {
	*native.Cluster
	t    *testing.T
	disk string
}

func newMachine(t *testing.T) *machine { return newMachineOn(t, testenv.SmallDisk(t, 512)) }

// newUnsecuredMachine has no accounts, so its agent neither takes preallocated blocks back nor makes a team wait.
func newUnsecuredMachine(t *testing.T, flags ...string) *machine {
	return newMachineOn(t, testenv.SmallDisk(t, 512), append(flags, "--resources=cpus:8;mem:8192;disk:400", "--insecure")...)
}

func newMachineOn(t *testing.T, disk string, flags ...string) *machine {
	unified, _ := filepath.Glob("/sys/fs/cgroup/unified/cgroup.controllers") // on a hybrid host
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err != nil && unified == nil {
		testenv.Skip(t, "needs the freezer of cgroups v2")
	}
	if len(flags) == 0 {
		flags = []string{"--resources=cpus:8;mem:8192;disk:400"}
	}
	if !slices.Contains(flags, "--insecure") {
		flags = append(flags, "--no-insecure")
	}
	flags = append(flags, "--work_dir="+disk+"/w")
	flags = append(flags, "--container_disk_watch_interval=1hrs", "--disk_watch_interval=1hrs") // nothing may wait for these
	c := native.Start(t, flags...)
	return &machine{Cluster: c, t: t, disk: disk}
}

// try runs a command, and returns its output.
func (m *machine) try(verb string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), testenv.Timeout)
	defer cancel()
	out, err := m.Command(ctx, verb, args...).CombinedOutput()
	return string(out), err
}

// mezzo runs a command that must succeed, and returns its output.
func (m *machine) mezzo(verb string, args ...string) string {
	m.t.Helper()
	out, err := m.try(verb, args...)
	if err != nil {
		m.t.Fatalf("mezzo %s %q: %v\n%s", verb, args, err, out)
	}
	return out
}

func (m *machine) until(what string, done func() bool) {
	m.t.Helper()
	pace := time.NewTicker(300 * time.Millisecond)
	defer pace.Stop()
	testenv.Until(m.t, what, func() bool {
		<-pace.C
		return done()
	})
}

// await repeats a command until its output contains want.
func (m *machine) await(want, verb string, args ...string) {
	m.t.Helper()
	m.until(fmt.Sprintf("mezzo %s %q prints %q", verb, args, want), func() bool {
		ctx, cancel := context.WithTimeout(m.t.Context(), testenv.Timeout)
		defer cancel()
		out := &interrupter{want: want, interrupt: cancel}
		cmd := m.Command(ctx, verb, args...)
		cmd.Stdout, cmd.Stderr = out, out
		cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGINT) }, testenv.Timeout
		_ = cmd.Run() // only the output matters
		return strings.Contains(out.text, want)
	})
}

// interrupter collects the output of a command, and interrupts the command if its job waits for the reason want.
type interrupter struct {
	want, text string
	interrupt  func()
}

func (w *interrupter) Write(b []byte) (int, error) {
	w.text += string(b)
	if strings.Contains(w.text, w.want) && strings.Contains(w.text, "could not start") {
		w.interrupt()
	}
	return len(b), nil
}

// start starts a task that runs a shell script.
func (m *machine) start(name, script string, flags ...string) {
	m.t.Helper()
	args := append([]string{"-d", "--wait=3m", "--name=" + name, "--image=" + m.Image}, flags...)
	m.mezzo("run", append(args, "--", "sh", "-c", script)...)
}

// startHog starts a task, and then lets it run a script.
func (m *machine) startHog(name, script string, flags ...string) {
	m.t.Helper()
	m.start(name, "until [ -e /dev/shm/go ]; do sleep 0.1; done; sleep 0.3; "+script, flags...)
	_, _ = m.try("exec", name, "touch", "/dev/shm/go") // fails if the task is killed meanwhile
}

// sh runs a script in a task, and returns its output.
func (m *machine) sh(task, script string) string {
	m.t.Helper()
	return strings.TrimSpace(m.mezzo("exec", task, "sh", "-c", script))
}

// execUnlessFrozen runs a command in a task, and reports whether it has succeeded before the task was frozen. A command that is frozen
// with its task does not end.
func (m *machine) execUnlessFrozen(task string, command ...string) bool {
	m.t.Helper()
	var out string
	ended := make(chan error, 1)
	go func() {
		var err error
		out, err = m.try("exec", append([]string{task}, command...)...)
		ended <- err
	}()
	m.until("the command has ended, or its task is frozen", func() bool { return len(ended) > 0 || m.usage(task).Frozen })
	if len(ended) == 0 {
		return false
	}
	err := <-ended
	if err != nil && !strings.Contains(out, "frozen") {
		m.t.Fatalf("mezzo exec %s %q: %v\n%s", task, command, err, out)
	}
	return err == nil
}

// lines returns the number of lines of a file in a task.
func (m *machine) lines(task, path string) int {
	m.t.Helper()
	n, err := strconv.Atoi(m.sh(task, "touch "+path+"; wc -l <"+path))
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

// usage returns the usage of a task, as `mezzo top` and the web page get it.
func (m *machine) usage(name string) views.Usage {
	m.t.Helper()
	var tasks views.List[views.Task]
	if out := m.mezzo("ps", "-o", "json"); json.Unmarshal([]byte(out), &tasks) != nil {
		m.t.Fatalf("mezzo ps: %s", out)
	}
	for _, task := range tasks.Items {
		if task.Name == name && task.Used != nil {
			return *task.Used
		}
	}
	return views.Usage{}
}

// inVolume returns the path on the host of the only file of that name in a named volume.
func (m *machine) inVolume(file string) string {
	m.t.Helper()
	var found []string
	m.until("a volume has the file "+file, func() bool {
		found, _ = filepath.Glob(m.disk + "/w/*/volumes/named/*/*/*/data/" + file)
		return len(found) == 1
	})
	return found[0]
}

// startDatabase starts the task db, which reserves 100 MiB. It appends to a log in its volume, and counts its failures.
func (m *machine) startDatabase() {
	m.t.Helper()
	m.start("db", `exec 3>>/data/wal; while :; do printf %4096s commit >&3 || echo >>/dev/shm/failed; sleep 0.1; done`,
		"--disk=100", "-v", "wal:/data")
	wal := m.inVolume("wal")
	m.until("the agent has seen the log grow, and has preallocated blocks for it", func() bool {
		st, err := os.Stat(wal)
		return err == nil && st.Sys().(*syscall.Stat_t).Blocks*512 > st.Size()+256<<10
	})
}

// checkDatabase checks that db runs, and that none of its writes has failed.
func (m *machine) checkDatabase() {
	m.t.Helper()
	if n := m.lines("db", "/dev/shm/failed"); n > 0 {
		m.t.Fatalf("%d commits of the database have failed", n)
	}
}
