package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"mezzo/test/e2e/cluster"
)

// This file implements the subcommands that use existing VMs (nodes): run, push, throttle and status.

// run replaces this program with ssh, which runs a command or a shell on a node.
func (w *workspace) run(name string, args []string) error {
	c, err := cluster.Load()
	if err != nil {
		return err
	}
	n := c.Node(name)
	if n == nil {
		return fmt.Errorf("unknown node %q", name)
	}
	host, port, _ := strings.Cut(n.SSH, ":")
	ssh := []string{"-q", "-F", "none", "-i", n.Key, "-p", port,
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null"}
	// Allocate a remote terminal if stdin looks like a terminal.
	if info, err := os.Stdin.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
		ssh = append(ssh, "-t")
	}
	ssh = append(ssh, n.User+"@"+host)
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	if len(args) > 0 {
		ssh = append(ssh, cluster.Quote(args...))
	}
	cmd := c.Command(context.Background(), "ssh", ssh...) // runs in the nodes' network namespace
	if cmd.Err != nil {
		return cmd.Err
	}
	return syscall.Exec(cmd.Path, cmd.Args, os.Environ())
}

// push copies a file to the named node, or to all nodes if nodeName is empty.
func (w *workspace) push(ctx context.Context, nodeName, src, dst string) error {
	c, err := cluster.Load()
	if err != nil {
		return err
	}
	defer c.Close()
	nodes := c.Nodes
	if nodeName != "" {
		n := c.Node(nodeName)
		if n == nil {
			return fmt.Errorf("unknown node %q", nodeName)
		}
		nodes = []*cluster.Node{n}
	}
	if strings.HasSuffix(dst, "/") {
		dst += filepath.Base(src)
	}
	for _, n := range nodes {
		if err := n.Push(ctx, src, dst); err != nil {
			return err
		}
	}
	w.log("push: %s is on %d nodes", src, len(nodes))
	return nil
}

// throttle limits what each node reads and writes on its disk, in MiB/s.
func (w *workspace) throttle(ctx context.Context, mib int) error {
	for _, node := range w.nodes() {
		q, err := dialQMP(ctx, machine{dir: w.nodeDir(node)})
		if err != nil {
			return err
		}
		limits := object{"device": rootDisk, "bps": mib << 20, "bps_rd": 0, "bps_wr": 0, "iops": 0, "iops_rd": 0, "iops_wr": 0}
		err = q.do("block_set_io_throttle", limits, nil)
		q.close()
		if err != nil {
			return err
		}
	}
	return nil
}

// status prints the network namespace, the state directory, and each node's state and SSH login.
func (w *workspace) status() error {
	fmt.Printf("namespace %s\nstate     %s\n", w.netns(), w.state)
	for _, node := range w.nodes() {
		state := "down"
		if p := pid(w.nodeDir(node), w.machineName(node)); p != 0 {
			state = fmt.Sprintf("up, pid %d", p)
		}
		fmt.Printf("%-9s %s\n", node, state)
	}
	c, err := cluster.Load()
	if err != nil {
		fmt.Println(err)
		return nil
	}
	for _, n := range c.Nodes {
		fmt.Printf("%-9s %s@%s, key %s\n", n.Name, n.User, n.SSH, n.Key)
	}
	return nil
}
