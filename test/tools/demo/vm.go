package main

import (
	"context"
	"fmt"
	"time"

	"mezzo/test/e2e/cluster"
)

// onVM returns an environment that runs `mezzo local` in the VM of the end-to-end tests. The cluster's ports are
// forwarded to this machine, so that commands and the user can treat it like a local cluster.
func onVM(bin string) (*environment, error) {
	c, err := cluster.Load()
	if err != nil {
		return nil, err
	}
	node := c.Nodes[0]
	// The demo's own requests go through ssh, because the forwarded ports only admit other processes.
	env := &environment{description: "in the VM", bin: bin, ip: node.Address, dial: node.Dial, http: node.HTTPClient()}
	var process *cluster.Process
	env.start = func(ctx context.Context) error {
		if err := forward(ctx, node, masterPort, agentPort); err != nil {
			return err
		}
		if process, err = startOn(ctx, node, bin); err != nil {
			return err
		}
		env.ended = process.Done()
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
		if process == nil {
			return nil
		}
		return stop(ctx, process)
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

// startOn copies the mezzo binary to the VM, and starts `mezzo local` there.
func startOn(ctx context.Context, node *cluster.Node, bin string) (*cluster.Process, error) {
	if err := node.Push(ctx, bin, nodeDir+"/mezzo"); err != nil {
		return nil, err
	}
	// The shell only redirects the output to the log file.
	args := append([]string{"sh", "-c", `exec "$0" "$@" >` + nodeDir + `/mezzo.log 2>&1`, nodeDir + "/mezzo"},
		localArgs(nodeDir+"/work")...)
	// The process outlives ctx, so that an interrupted demo can still shut it down gracefully.
	return node.Start(context.WithoutCancel(ctx), cluster.Command{Args: args})
}
