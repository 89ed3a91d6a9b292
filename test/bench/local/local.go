// Package local runs `mezzo local` for a benchmark, in a network namespace of its own. It needs root.
package local

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"mezzo/internal/pause"
	"mezzo/internal/setns"
)

// Cluster is a running `mezzo local`.
type Cluster struct {
	bin, master string
	daemon      *exec.Cmd
}

// Start runs bin with its files in dir, and returns once the agent is active. The agent offers that many CPUs.
func Start(ctx context.Context, bin, dir string, port, cpus int, flags ...string) (*Cluster, error) {
	// crun refuses a machine with both versions of cgroups, so the cluster's own mount namespace shows only one.
	const script = `umount /sys/fs/cgroup/unified 2>/dev/null; ip link set lo up && exec "$@"`
	c := &Cluster{bin: bin, master: fmt.Sprint("127.0.0.1:", port)}
	c.daemon = exec.Command("sh", "-c", script, "sh", bin, "local", "--ip=127.0.0.1", fmt.Sprint("--port=", port), "--work_dir="+dir,
		"--isolation=none", "--containerd=private", fmt.Sprintf("--resources=cpus:%d;mem:4096;disk:1024", cpus))
	c.daemon.Args = append(c.daemon.Args, flags...)
	c.daemon.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS} // Go makes mounts private
	if err := c.daemon.Start(); err != nil {
		return nil, fmt.Errorf("start %s in a network namespace, which needs root: %w", bin, err)
	}
	if err := c.Await(ctx, func(out string) bool { return strings.Contains(out, "ACTIVE") }, "agents"); err != nil {
		c.Stop()
		return nil, fmt.Errorf("%s local: no agent is active: %w", bin, err)
	}
	return c, nil
}

// Stop ends the cluster.
func (c *Cluster) Stop() {
	_ = c.daemon.Process.Signal(syscall.SIGTERM)
	_ = c.daemon.Wait() // the measurement is over
}

// Command returns a command for the cluster. Start it through Inside.
func (c *Cluster) Command(ctx context.Context, verb string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.bin, append([]string{verb, "--master=" + c.master}, args...)...)
	cmd.Env = append(os.Environ(), "MEZZO_NETWORK=")
	return cmd
}

// Inside calls f in the cluster's network namespace.
func (c *Cluster) Inside(f func() error) error {
	return setns.Network(fmt.Sprintf("/proc/%d/ns/net", c.daemon.Process.Pid), f)
}

// Await repeats a command until it succeeds with an output for which ok returns true.
func (c *Cluster) Await(ctx context.Context, ok func(string) bool, verb string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return pause.Until(ctx, 50*time.Millisecond, func() bool {
		var out []byte
		err := c.Inside(func() (err error) {
			out, err = c.Command(ctx, verb).Output()
			return err
		})
		return err == nil && ok(string(out))
	})
}
