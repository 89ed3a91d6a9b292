package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"mezzo/test/e2e/cluster"
)

const maxNodes = 99

func nodeName(i int) string { return fmt.Sprintf("n%d", i) }

func (w *workspace) netns() string                  { return "mezzo-" + w.id }
func (w *workspace) nodeDir(node string) string     { return filepath.Join(w.state, node) }
func (w *workspace) machineName(node string) string { return w.netns() + "-" + node }

// up starts n nodes (test VMs) from the template, a snapshot of a booted guest. It then writes the
// cluster file, which tells tests how to reach the nodes. If exactly n nodes from that template are
// already running, they are reused unless fresh is set.
func (w *workspace) up(ctx context.Context, n int, k *kind, s size, fresh bool) error {
	if n < 1 || n > maxNodes {
		return fmt.Errorf("up: %d nodes, want 1 to %d", n, maxNodes)
	}
	unlock, err := w.lock(ctx, w.state+".lock")
	if err != nil {
		return err
	}
	defer unlock()
	t, err := w.template(ctx, k, s)
	if err != nil {
		return err
	}
	c := w.cluster(n, t)
	if !fresh && w.isUp(n, t) {
		w.log("%d nodes are up", n)
		return c.Save(w.root)
	}
	start := func() error {
		if err := w.stop(ctx); err != nil {
			return err
		}
		return w.restoreAll(ctx, c, t)
	}
	err = start()
	if err != nil && ctx.Err() == nil { // An emulated guest can hang as it starts; see keepCPUQuota. No test has used it yet.
		w.log("up: trying once more after: %v", err)
		err = start()
	}
	if err != nil {
		return errors.Join(err, w.stop(context.WithoutCancel(ctx)))
	}
	if err := c.Save(w.root); err != nil {
		return err
	}
	w.log("up: %d nodes, see %s", n, filepath.Join(w.root, cluster.File))
	return nil
}

// cluster returns the content of the cluster file for n nodes. Factor says how many times slower they
// are than real hardware.
func (w *workspace) cluster(n int, t template) *cluster.Cluster {
	c := &cluster.Cluster{Netns: w.netns(), Host: private.host(), Factor: t.accel.Slow}
	for i := 1; i <= n; i++ {
		node := &cluster.Node{
			Name: nodeName(i), Address: private.address(i), SSH: private.address(i) + ":22", User: "root", Key: filepath.Join(w.state, "key"),
		}
		if t.image.kind.isPublic {
			c.PublicHost, node.PublicAddress = public.host(), public.address(i)
		}
		c.Nodes = append(c.Nodes, node)
	}
	return c
}

// isUp reports whether exactly n nodes are running and were started from t.
func (w *workspace) isUp(n int, t template) bool {
	// restoreAll records the template in this file.
	id, err := os.ReadFile(filepath.Join(w.state, "template"))
	nodes := w.nodes()
	if err != nil || string(id) != t.id() || len(nodes) != n {
		return false
	}
	for _, node := range nodes {
		if pid(w.nodeDir(node), w.machineName(node)) == 0 {
			return false
		}
	}
	return true
}

// nodes returns the names of the nodes that have a directory.
func (w *workspace) nodes() []string {
	dirs, _ := filepath.Glob(filepath.Join(w.state, "n*")) // fails on a bad pattern only
	for i := range dirs {
		dirs[i] = filepath.Base(dirs[i])
	}
	return dirs
}

// restoreAll creates the state directory and the network, and starts all nodes of c in parallel.
func (w *workspace) restoreAll(ctx context.Context, c *cluster.Cluster, t template) error {
	if err := os.MkdirAll(w.state, 0o700); err != nil {
		return err
	}
	key, err := os.ReadFile(t.image.key())
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(w.state, "key"), key, 0o600); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(w.state, "template"), []byte(t.id()), 0o644); err != nil {
		return err
	}
	if err := w.makeNetwork(ctx, t.image.kind, len(c.Nodes)); err != nil {
		return err
	}
	w.log("up: starting %d nodes (%s, %d CPUs, %d MiB)", len(c.Nodes), t.accel.Name, t.size.CPUs, t.size.MemoryMiB)
	errs := make([]error, len(c.Nodes))
	var wg sync.WaitGroup
	for i := range c.Nodes {
		wg.Go(func() { errs[i] = w.restore(ctx, c, i+1, t) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// restore starts node i, counting from 1, and waits until its SSH port accepts connections.
func (w *workspace) restore(ctx context.Context, c *cluster.Cluster, i int, t template) error {
	node := nodeName(i)
	dir := w.nodeDir(node)
	m := machine{name: w.machineName(node), dir: dir, ram: t.ram(), node: i, image: t.image, size: t.size, accel: t.accel}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for _, disk := range t.image.kind.allDisks() {
		if err := overlay(ctx, diskFile(dir, disk), diskFile(t.dir, disk), "qcow2"); err != nil {
			return err
		}
	}
	proc, err := m.launch(w.netns())
	if err != nil {
		return err
	}
	go func() { _ = proc.Wait() }() // reap QEMU; its errors are in its log
	if t.image.kind.boots {
		err = m.awaitBoot(ctx)
	} else {
		err = w.resume(ctx, m, c, i, t)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return m.diagnose(err)
	}
	return poll(ctx, t.accel.timeout(20*time.Second), func() error {
		conn, err := c.Dial(ctx, "tcp", c.Nodes[i-1].SSH)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// awaitBoot waits until the guest has started all its units.
func (m machine) awaitBoot(ctx context.Context) error {
	s, err := dialSerial(ctx, m)
	if err != nil {
		return err
	}
	defer s.close()
	if err := s.ready(m.bootTimeout()); err != nil {
		return err
	}
	return s.run(awaitBoot, m.bootTimeout())
}

// resume loads the template's snapshot into QEMU, unpauses the guest, and gives it the name and address of
// node number i.
func (w *workspace) resume(ctx context.Context, m machine, c *cluster.Cluster, i int, t template) error {
	q, err := dialQMP(ctx, m)
	if err != nil {
		return err
	}
	defer q.close()
	if err := q.migrate(ctx, "migrate-incoming", "exec:cat "+cluster.Quote(t.state())); err != nil {
		return err
	}
	if err := q.do("cont", nil, nil); err != nil {
		return err
	}
	s, err := dialSerial(ctx, m)
	if err != nil {
		return err
	}
	defer s.close()
	// All nodes start as identical copies. guest/identity.sh gives this one its own name, MAC and IP
	// address, the current time and a random seed. The guest's printf expands the \n in hosts,
	// because a command on the serial port must be a single line.
	var hosts strings.Builder
	for _, n := range c.Nodes {
		fmt.Fprintf(&hosts, "%s %s\\n", n.Address, n.Name)
	}
	seed := make([]byte, 32)
	rand.Read(seed)
	now := float64(time.Now().UnixMilli()) / 1000
	script := fmt.Sprintf("identity %s %s %s/24 %.3f %x && printf '%s' >>/etc/hosts",
		nodeName(i), private.mac(i), private.address(i), now, seed, hosts.String())
	if t.accel.Name == tcg.Name && t.size.CPUs > 1 {
		script += " && " + keepCPUQuota
	}
	return s.run(script, t.accel.timeout(20*time.Second))
}

// keepCPUQuota creates an empty cgroup with a CPU quota. Linux rewrites its scheduler's code when the first quota appears, and when
// the last one goes. QEMU before 8.1 can miss such a change while another CPU runs that code, and the guest then hangs silently.
const keepCPUQuota = "echo +cpu >/sys/fs/cgroup/cgroup.subtree_control && " +
	"mkdir /sys/fs/cgroup/emulator && echo 100000 >/sys/fs/cgroup/emulator/cpu.max"

// down stops this checkout's nodes and deletes their files. It also removes the cluster file, unless
// that file describes another cluster.
func (w *workspace) down(ctx context.Context) error {
	unlock, err := w.lock(ctx, w.state+".lock")
	if err != nil {
		return err
	}
	defer unlock()
	return w.stop(ctx)
}

// stop implements down. The caller must hold the lock on the state directory.
func (w *workspace) stop(ctx context.Context) error {
	file := filepath.Join(w.root, cluster.File)
	if c, err := cluster.LoadFile(file); err == nil && c.Netns == w.netns() {
		if err := os.Remove(file); err != nil {
			return err
		}
	}
	for _, node := range w.nodes() {
		dir, name := w.nodeDir(node), w.machineName(node)
		if log, _ := os.ReadFile(filepath.Join(dir, "log")); len(log) > 0 && pid(dir, name) == 0 { // A test only sees a timeout then.
			fmt.Fprintf(os.Stderr, "vm: QEMU of %s had ended by itself: %s", node, log)
		}
		if err := kill(ctx, dir, name); err != nil {
			return err
		}
	}
	if err := w.removeNetwork(ctx); err != nil {
		return err
	}
	return os.RemoveAll(w.state)
}
