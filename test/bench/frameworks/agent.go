package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"mezzo/internal/testenv"
)

// daemon is a process that runs in the background.
type daemon struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when cmd has ended
	log   string        // path of its log
}

func startDaemon(bin, logPath string, args ...string) (*daemon, error) {
	return startCommand(exec.Command(bin, args...), logPath)
}

func startCommand(cmd *exec.Cmd, logPath string) (*daemon, error) {
	log, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only this program, which stops the daemon
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &daemon{cmd: cmd, ended: make(chan struct{}), log: logPath}
	go func() { defer close(d.ended); _ = cmd.Wait() }()
	return d, nil
}

func (d *daemon) kill() {
	_ = d.cmd.Process.Kill() // it may have ended
	<-d.ended
}

// tail returns the end of the daemon's log.
func (d *daemon) tail() []byte {
	log, _ := os.ReadFile(d.log) // only for an error message
	return log[max(0, len(log)-4000):]
}

// agent is a running `mezzo agent` with a containerd of its own.
type agent struct {
	process  *daemon
	hostname string
	workDir  string
	killed   sync.Once
}

// addAgent starts an agent with the given resources. It enforces no limits, so that it needs no cgroups v2.
func (c *cluster) addAgent(resources string) error {
	port := testenv.FreePort()
	c.mu.Lock()
	defer c.mu.Unlock()
	number := strconv.Itoa(len(c.agents) + 1)
	a := &agent{hostname: "127.0.0." + number, workDir: filepath.Join(c.dir, "agent"+number)}
	var err error
	a.process, err = startDaemon(c.kit.bin, a.workDir+".log", "agent", "--insecure", "--master="+c.master,
		"--ip="+a.hostname, "--hostname="+a.hostname, "--port="+port, "--work_dir="+a.workDir,
		"--containerd=private", "--isolation=none", "--resources="+resources,
		// DPark's executors need the shared library of the Python that newDPark copies.
		fmt.Sprintf("--executor_environment_variables={%q:%q,%q:%q}", "PATH", "/usr/local/bin:/usr/bin:/bin",
			"LD_LIBRARY_PATH", filepath.Join(c.kit.dir, "python", "lib")))
	if err == nil {
		c.agents = append(c.agents, a)
	}
	return err
}

// kill ends the agent without warning, and then its tasks and its containerd.
func (a *agent) kill(ctx context.Context) {
	a.killed.Do(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		a.process.kill()
		dir := filepath.Join(a.workDir, "containerd")
		sum := sha256.Sum256([]byte(dir))
		runDir := "/run/mezzo/" + hex.EncodeToString(sum[:6]) // as in containerizer/daemon
		ctr := []string{"--address", runDir + "/containerd.sock", "--namespace", "mezzo", "tasks"}
		// Errors mean that there is nothing to remove.
		tasks, _ := exec.CommandContext(ctx, "ctr", append(ctr, "list", "--quiet")...).Output()
		var all sync.WaitGroup
		for id := range strings.FieldsSeq(string(tasks)) {
			all.Go(func() { _ = runQuietly(ctx, "ctr", append(ctr[:len(ctr):len(ctr)], "delete", "--force", id)...) })
		}
		all.Wait()
		testenv.Kill(a.workDir + "/") // containerd and loggers
		testenv.Kill(runDir + "/")    // shims
		_ = os.RemoveAll(runDir)
	})
}
