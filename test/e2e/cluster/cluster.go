package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/internal/atomicfile"
	"mezzo/internal/testenv"
)

// Environment variables for Load and Require.
const (
	// EnvFile names the variable that overrides the path of the cluster file.
	EnvFile = "MEZZO_E2E_CLUSTER"
	// EnvRequired makes a test fail, instead of skip, if there are no machines.
	EnvRequired = "MEZZO_E2E_REQUIRED"
)

// File is the default path of the cluster file, below the root of the checkout.
const File = ".e2e/cluster.json"

// Cluster describes the machines (nodes) on which end-to-end tests run. It is the content of the
// cluster file, which test/e2e/vm or Vagrant writes when it creates them.
type Cluster struct {
	// Netns is the network namespace of the nodes. If empty, they are reachable directly.
	Netns string `json:"netns,omitempty"`
	// Host is the address of this machine in the nodes' network.
	Host string `json:"host"`
	// PublicHost is the address of this machine in the public network of servers, for which it is the gateway and the name
	// server. It is empty if the nodes have only one card.
	PublicHost string `json:"public_host,omitempty"`
	// Factor is how many times slower the nodes are than real hardware; at least 1.
	Factor float64 `json:"slow"`
	Nodes  []*Node `json:"nodes"`
}

// Load reads the cluster file.
//
// Errors: fs.ErrNotExist if there is none.
func Load() (*Cluster, error) {
	path := os.Getenv(EnvFile)
	if path == "" {
		root, err := Root()
		if err != nil {
			return nil, err
		}
		path = filepath.Join(root, File)
	}
	return LoadFile(path)
}

// LoadFile reads the cluster file at path.
func LoadFile(path string) (*Cluster, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no machines to test on (create them with `make vm`, or `vagrant up`): %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("read cluster file: %w", err)
	}
	c, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("cluster file %s: %w", path, err)
	}
	return c, nil
}

// Require returns the cluster and closes it when the test ends. Without a cluster the
// test is skipped, or fails if EnvRequired is set.
func Require(tb testing.TB) *Cluster {
	tb.Helper()
	testenv.NotShort(tb, "needs a VM")
	c, err := Load()
	if errors.Is(err, fs.ErrNotExist) && os.Getenv(EnvRequired) == "" {
		tb.Skip(err)
	}
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

// Root returns the root of the checkout: the closest directory at or above the working directory
// that contains a go.mod.
func Root() (string, error) {
	wd, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := wd; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("no go.mod in or above %s", wd)
		}
	}
}

// parse decodes and validates a cluster file.
func parse(b []byte) (*Cluster, error) {
	var c Cluster
	if err := json.Unmarshal(b, &c); err != nil {
		return nil, err
	}
	if c.Factor < 1 {
		return nil, fmt.Errorf("slow is %v, want at least 1", c.Factor)
	}
	if len(c.Nodes) == 0 {
		return nil, errors.New("no nodes")
	}
	seen := make(map[string]bool)
	for i, n := range c.Nodes {
		if n == nil || n.Name == "" || seen[n.Name] {
			return nil, fmt.Errorf("node %d: missing or duplicate name", i)
		}
		seen[n.Name] = true
		if _, err := netip.ParseAddr(n.Address); err != nil {
			return nil, fmt.Errorf("node %s: address: %w", n.Name, err)
		}
		if _, err := netip.ParseAddrPort(n.SSH); err != nil {
			return nil, fmt.Errorf("node %s: ssh: %w", n.Name, err)
		}
		if n.User == "" || n.Key == "" {
			return nil, fmt.Errorf("node %s: missing user or key", n.Name)
		}
		n.cluster = &c
	}
	return &c, nil
}

// Save writes the cluster file of the checkout at root, atomically.
func (c *Cluster) Save(root string) error {
	b, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if _, err := parse(b); err != nil {
		return fmt.Errorf("save cluster file: %w", err)
	}
	path := filepath.Join(root, File)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, append(b, '\n'), 0o644)
}

// Node returns the node with the given name, or nil if there is none.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// ScaleTimeout scales d, a timeout for real hardware, to the speed of the nodes.
func (c *Cluster) ScaleTimeout(d time.Duration) time.Duration {
	return time.Duration(float64(d) * c.Factor)
}

// Close closes the connections to all nodes.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		n.Close()
	}
}
