package lease

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"mezzo/api/ids"
)

const cgroupRoot = "/sys/fs/cgroup"

// Guard starts the guard of a container whose first process, pid, still waits for its start. It returns when the guard
// enforces the lease. After an error, the container must not start.
//
// Errors: ErrRunOut.
func (t *Table) Guard(ctx context.Context, id ids.ContainerID, pid int) error {
	t.mu.Lock()
	r := t.all[id]
	valid := r != nil && r.left() > 0
	t.mu.Unlock()
	if !valid {
		return ErrRunOut
	}
	if err := startGuard(ctx, t.path(id), id, pid); err != nil {
		return fmt.Errorf("start the guard of its lease: %w", err)
	}
	return nil
}

func startGuard(ctx context.Context, path string, id ids.ContainerID, pid int) error {
	shim, err := parentOf(pid)
	if err != nil {
		return err
	}
	own := cgroupOf(pid)
	if !strings.Contains(own, string(id)) { // it shares a cgroup with other processes
		own = ""
	}
	answers, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer answers.Close()
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName, path, strconv.Itoa(pid), own}, Env: []string{"GOMAXPROCS=2"}, Dir: "/",
		Stdout: w, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	err = cmd.Start()
	w.Close() // the guard has its own copy
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // ends with the container
	stop := context.AfterFunc(ctx, func() { answers.Close() })
	defer stop()
	answer, err := bufio.NewReader(answers).ReadString('\n')
	if err == nil && answer != ready {
		err = errors.New(strings.TrimSpace(answer))
	}
	// systemd kills all processes in the agent's cgroup when the agent stops. The container's shim is in a cgroup that stays.
	if home := cgroupOf(shim); err == nil && home != cgroupOf(cmd.Process.Pid) {
		err = os.WriteFile(filepath.Join(home, "cgroup.procs"), []byte(strconv.Itoa(cmd.Process.Pid)), 0)
	}
	if err != nil {
		_ = cmd.Process.Kill() // it may have exited
	}
	return err
}

func parentOf(pid int) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "\nPPid:")
	line, _, _ := strings.Cut(rest, "\n")
	return strconv.Atoi(strings.TrimSpace(line))
}

// cgroupOf returns the directory of the cgroup by which systemd tracks a process, or "" if there is none.
func cgroupOf(pid int) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // empty if the process has ended
	root, marker := cgroupRoot, "0::"
	if _, err := os.Stat(cgroupRoot + "/cgroup.controllers"); err != nil { // cgroups v1
		root, marker = cgroupRoot+"/systemd", ":name=systemd:"
	}
	for line := range strings.Lines(string(text)) {
		if _, path, ok := strings.Cut(line, marker); ok {
			return filepath.Join(root, strings.TrimSpace(path))
		}
	}
	return ""
}
