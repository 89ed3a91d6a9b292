package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"mezzo/test/e2e/cluster"
)

// onVM boots the VM of the end-to-end tests and returns an environment that runs `mezzo local` in
// it. The reason tells the user why a VM is needed. If the cluster is to keep running after the
// demo, its ports are forwarded to this machine, so that the user can treat it like a local cluster.
func onVM(ctx context.Context, bin, reason string, keepRunning bool) (*environment, error) {
	heading("Starting a VM, because %s. The first time, this takes some minutes", reason)
	for _, cmd := range []*exec.Cmd{
		exec.CommandContext(ctx, "test/progress.sh", "install QEMU", "test/e2e/vm/host-deps.sh"),
		exec.CommandContext(ctx, "test/progress.sh", "build and boot the VM", "go", "run", "./test/e2e/vm", "up"),
	} {
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("%s: %w", cmd, err)
		}
	}
	c, err := cluster.Load()
	if err != nil {
		return nil, err
	}
	node := c.Nodes[0]
	ip := node.Address
	env := &environment{
		description: "in a VM (" + node.Name + ")", bin: bin, master: net.JoinHostPort(ip, masterPort),
		image: "file://" + nodeDir + "/busybox.tar", http: node.HTTPClient(), command: c.Command,
	}
	if keepRunning {
		// Listen on the VM's loopback interface. env.start forwards this machine's ports to it.
		// The demo's own requests go through ssh, because those ports only admit other processes.
		ip = "127.0.0.1"
		env.master = net.JoinHostPort(ip, masterPort)
		env.command = exec.CommandContext
	}
	var process *cluster.Process
	env.start = func(ctx context.Context) error {
		if process, err = startOn(ctx, node, bin, ip); err != nil {
			return err
		}
		env.ended = process.Done()
		if keepRunning {
			if err := forward(ctx, node, masterPort, agentPort); err != nil {
				return err
			}
		}
		return env.waitForAgent(ctx, nodeDir+"/mezzo.log on "+node.Name)
	}
	env.logTail = func(ctx context.Context) string {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		lines, err := node.Output(ctx, "tail", "-n", "30", nodeDir+"/mezzo.log")
		if err != nil {
			return "The VM does not answer: " + err.Error()
		}
		return lines
	}
	env.close = func(ctx context.Context) error {
		defer c.Close()
		var stopErr error
		if process != nil {
			stopErr = stop(ctx, process)
		}
		down := exec.CommandContext(ctx, "go", "run", "./test/e2e/vm", "down")
		down.Stderr = os.Stderr
		return errors.Join(stopErr, down.Run())
	}
	return env, nil
}

// stop interrupts `mezzo local` and waits for it to exit. It may have exited already, which happens
// when its agent is removed from the cluster.
func stop(ctx context.Context, process *cluster.Process) error {
	select {
	case <-process.Done():
	default:
		if err := process.Signal(ctx, "INT"); err != nil {
			return err
		}
	}
	code, err := process.Wait()
	if err != nil {
		return fmt.Errorf("mezzo local: %w", err)
	}
	if code != 0 {
		return fmt.Errorf("mezzo local ended with code %d", code)
	}
	return nil
}

// nodeDir is the directory of the demo's files in the VM.
const nodeDir = "/var/lib/mezzo-demo"

// startOn copies the image and the mezzo binary to the VM, and starts `mezzo local` there.
func startOn(ctx context.Context, node *cluster.Node, bin, ip string) (*cluster.Process, error) {
	archive := filepath.Join(os.TempDir(), fmt.Sprintf("mezzo-demo-%d.tar", os.Getpid()))
	defer os.Remove(archive)
	if err := writeImage(archive); err != nil {
		return nil, err
	}
	if err := node.Push(ctx, archive, nodeDir+"/busybox.tar"); err != nil {
		return nil, err
	}
	if err := node.Push(ctx, bin, nodeDir+"/mezzo"); err != nil {
		return nil, err
	}
	// The shell only redirects the output to the log file.
	args := append([]string{"sh", "-c", `exec "$0" "$@" >` + nodeDir + `/mezzo.log 2>&1`, nodeDir + "/mezzo"},
		localArgs(ip, nodeDir+"/work")...)
	// The process outlives ctx, so that an interrupted demo can still shut it down gracefully.
	return node.Start(context.WithoutCancel(ctx), cluster.Command{Args: args})
}
