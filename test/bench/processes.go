package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mezzo/access/authority"
	"mezzo/client/mesoshttp"
	"mezzo/internal/testenv"
	"mezzo/test/bench/closed"
)

// cluster is the master and the agent being measured. They run as separate processes, so that their
// resource usage can be measured separately.
type cluster struct {
	bin, dir      string
	master        string          // host:port
	closed        *closed.Cluster // nil if the cluster runs without TLS and logins
	agentArgs     []string
	masterProcess *exec.Cmd
	agentProcess  *exec.Cmd
}

// startCluster starts a master and an agent that uses the containerd at socket, and waits until the
// agent is active. If secrets is nil, they run with --insecure.
func startCluster(ctx context.Context, bin, dir, socket string, secrets *closed.Cluster, agentFlags ...string) (*cluster, error) {
	masterPort := testenv.FreePort()
	agentPort := testenv.FreePort()
	c := &cluster{bin: bin, dir: dir, master: "127.0.0.1:" + masterPort, closed: secrets}
	var err error
	c.masterProcess, err = start(dir, bin, "master",
		append(secrets.Flags(authority.Master), "--ip=127.0.0.1", "--port="+masterPort, "--work_dir="+filepath.Join(dir, "master"))...)
	if err != nil {
		return nil, err
	}
	c.agentArgs = []string{"--ip=127.0.0.1", "--port=" + agentPort, "--master=" + c.master, "--registration_backoff_factor=10ms",
		"--work_dir=" + filepath.Join(dir, "agent"), "--containerd=" + socket, isolationFlag(), "--resources=cpus:16;mem:8192"}
	c.agentArgs = slices.Concat(c.agentArgs, secrets.Flags(authority.Agent), agentFlags)
	if err := c.startAgent(); err != nil {
		c.stop()
		return nil, err
	}
	return c, c.waitForAgent(ctx)
}

func (c *cluster) startAgent() (err error) {
	c.agentProcess, err = start(c.dir, c.bin, "agent", c.agentArgs...)
	return err
}

// isolationFlag selects real isolation if this machine can enforce limits.
func isolationFlag() string {
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err != nil {
		return "--isolation=none"
	}
	return "--isolation=cgroups2"
}

// start runs a mezzo daemon and sends its output to dir/<subcommand>.log, which it truncates first.
func start(dir, bin, subcommand string, args ...string) (*exec.Cmd, error) {
	log, err := os.Create(filepath.Join(dir, subcommand+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(bin, append([]string{subcommand}, args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	return cmd, cmd.Start()
}

func (c *cluster) stop() {
	for _, p := range []*exec.Cmd{c.agentProcess, c.masterProcess} {
		if p != nil && p.Process != nil {
			_ = p.Process.Signal(syscall.SIGTERM)
			_ = p.Wait()
		}
	}
}

func (c *cluster) waitForAgent(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	hc := mesoshttp.NewHTTP(c.closed.Client())
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.master+"/metrics/snapshot", nil)
		if err != nil {
			return err
		}
		if resp, err := hc.Do(req); err == nil {
			active := hasActiveAgent(resp)
			resp.Body.Close()
			if active {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return errors.New("no agent became active within a minute")
		case <-tick.C:
		}
	}
}

func hasActiveAgent(resp *http.Response) bool {
	s := bufio.NewScanner(resp.Body)
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		if strings.Contains(s.Text(), `"master/slaves_active":1`) {
			return true
		}
	}
	return false
}

// memory holds the memory use of the processes, before and while tasks run.
type memory struct {
	tasks int
	rows  []memoryRow
}

type memoryRow struct {
	name       string
	idle, busy int64 // PSS in bytes, without and with tasks
}

// measureMemory measures the memory of the cluster's processes before and after it launches the
// given number of tasks.
func measureMemory(ctx context.Context, c *cluster, fw *framework, tasks int) (memory, error) {
	m := memory{tasks: tasks, rows: []memoryRow{{name: "master"}, {name: "agent"}, {name: "shims and loggers"}}}
	// read sums the PSS of each row's processes into the selected field of that row.
	read := func(field func(*memoryRow) *int64) error {
		for i, pids := range [][]int{{c.masterProcess.Process.Pid}, {c.agentProcess.Process.Pid}, helperPIDs()} {
			for _, pid := range pids {
				n, err := pss(pid)
				if err != nil && (i < 2 || !testenv.Vanished(err)) { // the helpers of an earlier task may just be ending
					return err
				}
				*field(&m.rows[i]) += n
			}
		}
		return nil
	}
	if err := read(func(r *memoryRow) *int64 { return &r.idle }); err != nil {
		return m, err
	}
	for range tasks {
		if _, err := fw.launch(ctx); err != nil {
			return m, err
		}
	}
	if err := read(func(r *memoryRow) *int64 { return &r.busy }); err != nil {
		return m, err
	}
	return m, fw.killAll(ctx)
}

// helperPIDs returns the PIDs of the processes that accompany tasks: shims and loggers.
func helperPIDs() []int {
	return append(testenv.Processes("containerd-shim", "\x00-namespace\x00"), testenv.Processes("/mezzo\x00logger\x00")...)
}

// pss returns the proportional set size of a process in bytes: its resident memory, with each shared
// page divided among the processes that map it (proc(5), smaps_rollup).
func pss(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "Pss:" {
			kib, err := strconv.ParseInt(f[1], 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("no Pss for process %d", pid)
}
