package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Each agent offers these resources regardless of the machine's real size. Overcommitting is
// harmless, because the jobs mostly sleep.
const (
	agentCPUs      = 4
	agentResources = "cpus:4;mem:4096;disk:4096"
)

// cluster is a running `mezzo local`.
type cluster struct {
	bin    string
	master string // host:port
	agents int
	cmd    *exec.Cmd
	ended  chan struct{} // closed when cmd has ended
	log    string        // path of its log
}

// startCluster runs `mezzo local` in dir and waits until all its agents have registered. dir must be
// a direct child of the directory that was passed to prepare, because executors load DPark's Python
// library from dir/../python/lib.
func startCluster(ctx context.Context, bin, dir string, agents int) (*cluster, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	port, err := freePort(ctx)
	if err != nil {
		return nil, err
	}
	c := &cluster{bin: bin, master: "127.0.0.1:" + port, agents: agents, ended: make(chan struct{}), log: filepath.Join(dir, "log")}
	log, err := os.Create(c.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	args := []string{"local", "--ip=127.0.0.1", "--port=" + port, "--agents=" + strconv.Itoa(agents), "--work_dir=" + filepath.Join(dir, "w"),
		"--containerd=private", "--allocation_interval=200ms", "--resources=" + agentResources,
		// DPark's executors need the shared library of the Python that newDPark copies.
		fmt.Sprintf("--executor_environment_variables={%q:%q,%q:%q}", "PATH", "/usr/local/bin:/usr/bin:/bin",
			"LD_LIBRARY_PATH", filepath.Join(filepath.Dir(dir), "python", "lib"))}
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err != nil {
		args = append(args, "--isolation=none") // limits can't be enforced without cgroups v2
	}
	c.cmd = exec.Command(bin, args...)
	c.cmd.Stdout, c.cmd.Stderr = log, log
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only this program, which stops the cluster
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { defer close(c.ended); _ = c.cmd.Wait() }()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		if s, err := c.state(ctx); err == nil && len(s.Slaves) == agents {
			return c, nil
		}
		select {
		case <-tick.C:
		case <-c.ended:
			log, _ := os.ReadFile(c.log)
			return nil, fmt.Errorf("mezzo local exited during startup:\n%s", log)
		case <-ctx.Done():
			c.stop()
			return nil, errors.New("mezzo local has no agents after 2 minutes")
		}
	}
}

// stopAll stops clusters at the same time; some may be nil.
func stopAll(clusters []*cluster) {
	var all sync.WaitGroup
	for _, c := range clusters {
		if c != nil {
			all.Go(c.stop)
		}
	}
	all.Wait()
}

// stop shuts down the cluster and its tasks. It resorts to SIGKILL after a minute.
func (c *cluster) stop() {
	_ = c.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	select {
	case <-c.ended:
	case <-time.After(time.Minute):
		_ = c.cmd.Process.Kill()
		<-c.ended
	}
}

// state is the part of the master's /state that this program reads.
type state struct {
	Slaves []struct {
		Used struct {
			CPUs float64 `json:"cpus"`
		} `json:"used_resources"`
	}
	Frameworks []struct {
		Name  string
		Tasks []struct{ State string }
	}
}

// allocated returns the number of CPUs allocated to tasks and executors.
func (s *state) allocated() (cpus float64) {
	for _, a := range s.Slaves {
		cpus += a.Used.CPUs
	}
	return cpus
}

func (c *cluster) state(ctx context.Context) (*state, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.master+"/state", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	s := new(state)
	return s, json.NewDecoder(resp.Body).Decode(s)
}

func freePort(ctx context.Context) (string, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	return port, err
}
