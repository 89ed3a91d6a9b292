package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// daemons tracks the server processes of etcd or ZooKeeper. Unlike the other systems in this
// benchmark, these run outside this process and are measured through their client libraries.
type daemons struct{ cmds []*exec.Cmd }

func (d *daemons) launch(dir string, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	d.cmds = append(d.cmds, cmd)
	return nil
}

func (d *daemons) kill() {
	for _, c := range d.cmds {
		_ = c.Process.Kill()
		_ = c.Wait()
	}
}

const (
	maxWriters     = 256 // writers in the largest workload
	writersPerConn = 16  // writers that share a connection
)

// etcd implements system with an etcd cluster. An append overwrites the writer's own key.
type etcd struct {
	daemons
	clients []*clientv3.Client
}

// openEtcd starts n etcd servers with their data in dir, and waits until they accept writes.
func openEtcd(dir string, n int) (system, error) {
	e := &etcd{}
	client, peer := addresses(n), addresses(n)
	var cluster []string
	for i := range n {
		cluster = append(cluster, fmt.Sprintf("n%d=http://%s", i, peer[i]))
	}
	for i := range n {
		err := e.launch(dir, "etcd", "--name", fmt.Sprint("n", i), "--data-dir", filepath.Join(dir, fmt.Sprint(i)),
			"--log-level", "error", "--snapshot-count", "100000",
			"--listen-client-urls", "http://"+client[i], "--advertise-client-urls", "http://"+client[i],
			"--listen-peer-urls", "http://"+peer[i], "--initial-advertise-peer-urls", "http://"+peer[i],
			"--initial-cluster", strings.Join(cluster, ","))
		if err != nil {
			e.kill()
			return nil, err
		}
	}
	for range maxWriters / writersPerConn {
		c, err := clientv3.New(clientv3.Config{Endpoints: client, DialTimeout: 30 * time.Second, Logger: zap.NewNop()})
		if err != nil {
			e.close()
			return nil, err
		}
		e.clients = append(e.clients, c)
	}
	deadline := time.Now().Add(time.Minute)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		// The cluster is ready once a write succeeds.
		_, err := e.clients[0].Put(ctx, "warm", "up")
		cancel()
		if err == nil {
			return e, nil
		}
		if time.Now().After(deadline) {
			e.close()
			return nil, fmt.Errorf("etcd does not serve: %w", err)
		}
	}
}

func (e *etcd) append(writer int, data []byte) error {
	_, err := e.clients[writer/writersPerConn].Put(context.Background(), fmt.Sprint("k", writer), string(data))
	return err
}

func (e *etcd) close() {
	for _, c := range e.clients {
		c.Close()
	}
	e.kill()
}

// zooKeeper implements system with a ZooKeeper ensemble. An append overwrites the writer's own
// znode.
type zooKeeper struct {
	daemons
	conns []*zk.Conn
}

// nopLogger discards the ZooKeeper client's log.
type nopLogger struct{}

func (nopLogger) Printf(string, ...any) {}

// openZooKeeper starts n ZooKeeper servers with their data in dir, and waits until they accept
// writes.
func openZooKeeper(dir string, n int) (system, error) {
	z := &zooKeeper{}
	// Each server has three addresses: for clients, for replication and for leader election.
	client := addresses(n)
	peer := addresses(n)
	vote := addresses(n)
	port := func(addr string) string { _, p, _ := net.SplitHostPort(addr); return p }
	main, servers := "org.apache.zookeeper.server.ZooKeeperServerMain", ""
	if n > 1 {
		main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
		servers = "initLimit=40\nsyncLimit=40\n"
		for i := range n {
			servers += fmt.Sprintf("server.%d=127.0.0.1:%s:%s\n", i+1, port(peer[i]), port(vote[i]))
		}
	}
	for i := range n {
		replicaDir := filepath.Join(dir, fmt.Sprint(i))
		if err := mkdir(filepath.Join(replicaDir, "data")); err != nil {
			return nil, err
		}
		conf := fmt.Sprintf("tickTime=500\ndataDir=%s/data\nclientPort=%s\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"+
			"maxClientCnxns=0\n%s", replicaDir, port(client[i]), servers)
		for name, text := range map[string]string{"zoo.cfg": conf, "data/myid": fmt.Sprint(i + 1)} {
			if err := os.WriteFile(filepath.Join(replicaDir, name), []byte(text), 0o600); err != nil {
				return nil, err
			}
		}
		err := z.launch(replicaDir, "java", "-Xmx1g", "-Djute.maxbuffer=4194304", "-cp", "/usr/share/java/zookeeper.jar",
			main, filepath.Join(replicaDir, "zoo.cfg"))
		if err != nil {
			z.kill()
			return nil, err
		}
	}
	for i := range maxWriters / writersPerConn {
		c, _, err := zk.Connect([]string{client[i%n]}, 30*time.Second, zk.WithLogger(nopLogger{}), zk.WithMaxBufferSize(4<<20))
		if err != nil {
			z.close()
			return nil, err
		}
		z.conns = append(z.conns, c)
	}
	deadline := time.Now().Add(time.Minute)
	// Create each writer's znode, retrying until the servers are up.
	for writer := range maxWriters {
		for {
			_, err := z.conns[writer/writersPerConn].Create(fmt.Sprint("/k", writer), nil, 0, zk.WorldACL(zk.PermAll))
			if err == nil || err == zk.ErrNodeExists {
				break
			}
			if time.Now().After(deadline) {
				z.close()
				return nil, fmt.Errorf("ZooKeeper does not serve: %w", err)
			}
		}
	}
	return z, nil
}

func (z *zooKeeper) append(writer int, data []byte) error {
	_, err := z.conns[writer/writersPerConn].Set(fmt.Sprint("/k", writer), data, -1) // -1 matches any version
	return err
}

func (z *zooKeeper) close() {
	for _, c := range z.conns {
		c.Close()
	}
	z.kill()
}
