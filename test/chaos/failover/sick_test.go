package failover

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// ward is a closed cluster whose only active agent, "patient", has a small disk.
type ward struct {
	*native.Cluster
	t                *testing.T
	agent            *native.Process
	addr, disk, work string
}

func newWard(t *testing.T) *ward {
	w := &ward{Cluster: native.Start(t, "--no-insecure"), t: t, disk: testenv.SmallDisk(t, 64), addr: daemons.FreeAddrs(1)[0]}
	w.work = w.disk + "/a"
	table := strings.Fields(w.mezzo("agents"))
	w.mezzo("agents", "deactivate", table[len(table)-1])
	w.agent = daemons.LaunchAgent(t, w.Master, w.work, daemons.PortFlag(w.addr), "--hostname=patient", "--no-insecure",
		"--join="+w.JoinToken(t), "--resources=cpus:8;mem:4096;disk:50",
		// Removing the image would heal the agent before the test frees the disk.
		`--image_gc_config={"excluded_images":[{"type":"DOCKER","docker":{"name":"`+w.Image+`"}}]}`,
		"--container_disk_watch_interval=1hrs", "--disk_watch_interval=1hrs") // a full disk must not wait for these
	w.await(" ACTIVE ", "agents")
	return w
}

// mezzo runs a command that must succeed, and returns its output.
func (w *ward) mezzo(verb string, args ...string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Timeout)
	defer cancel()
	out, err := w.Command(ctx, verb, args...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("mezzo %s %q: %v\n%s", verb, args, err, out)
	}
	return string(out)
}

// await repeats a command until its output contains want.
func (w *ward) await(want, verb string, args ...string) {
	w.t.Helper()
	pace := time.NewTicker(300 * time.Millisecond)
	defer pace.Stop()
	testenv.Until(w.t, fmt.Sprintf("mezzo %s prints %q", verb, want), func() bool {
		<-pace.C
		out, _ := w.Command(w.t.Context(), verb, args...).CombinedOutput() // a list fails while an agent does not answer
		return strings.Contains(string(out), want)
	})
}

// TestFullDisk checks that an agent without a free block or inode says so, restarts, kills a task and
// heals. Then a task fills the disk, and the agent ends it and heals without help.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	w := newWard(t)
	w.mezzo("run", "-d", "--wait=1h", "--name=victim", "--image="+w.Image, "--", "sleep", "600")
	w.await("RUNNING", "ps")
	free := testenv.FillDisk(t, w.disk)
	w.await("patient gets no new tasks: the disk of "+w.work+" is full", "agents")
	if err := w.Get(t.Context(), "http://"+w.addr+"/health", nil); !strings.Contains(fmt.Sprint(err), "Unavailable: DISK_FULL") {
		t.Errorf("/health: %v", err)
	}
	w.agent.Kill()
	daemons.KillContainerd(t, w.work)
	w.await("DISCONNECTED", "agents")
	w.agent.Start()
	w.await("DISK_FULL", "agents", "-o", "json")
	freeAgain := testenv.FillDisk(t, w.disk)
	w.mezzo("kill", "victim")
	w.await("KILLED", "ps", "-a")

	hog := w.Command(t.Context(), "run", "--name=hog", "--disk=5MB", "--image="+w.Image, "--",
		"sh", "-c", "while :; do cat /dev/zero >>/big; sleep 0.1; done 2>/dev/null")
	if err := hog.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hog.Wait() })
	w.await("reports DISK_FULL", "ps")
	free()
	freeAgain()
	w.await("FAILED", "ps", "-a")
	w.await("Disk limit exceeded", "describe", "hog")
	w.await(" ACTIVE ", "agents")
}

// TestFrozenContainerd checks that an agent is not offered while its containerd is frozen.
func TestFrozenContainerd(t *testing.T) {
	t.Parallel()
	w := newWard(t)
	containerd := daemons.Containerds(w.work)[0]
	_ = containerd.Signal(syscall.SIGSTOP)
	defer containerd.Signal(syscall.SIGCONT)
	w.await("CONTAINERD_DOWN", "agents")
	_ = containerd.Signal(syscall.SIGCONT)
	w.mezzo("run", "--image="+w.Image, "--", "true")
}
