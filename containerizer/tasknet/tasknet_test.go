package tasknet_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	"mezzo/containerizer/hostids"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/setns"
	"mezzo/internal/testenv"
	"mezzo/network"
	"mezzo/network/cni"
)

// machine stands for the kernel and the plugins, which outlive an agent. Before and after each change it calls
// mishap, which may return an error or end the goroutine, as if the agent were killed.
type machine struct {
	connected map[string]network.Attachment
	leased    map[ids.ContainerID]bool
	addresses int
	mishap    func() error
}

func (m *machine) change(do func()) error {
	if err := m.mishap(); err != nil {
		return err
	}
	do()
	return m.mishap()
}

func (m *machine) Connect(_ context.Context, e network.Endpoint) (network.Attachment, error) {
	m.addresses++
	a := network.Attachment{Endpoint: e, Address: netip.AddrFrom4([4]byte{10, 0, byte(m.addresses >> 8), byte(m.addresses)})}
	return a, m.change(func() { m.connected[e.ID] = a })
}

var errReserved = errors.New("the address is reserved for another principal")

func (m *machine) ReserveForUDP(string) error { return errReserved }

func (m *machine) Disconnect(id string) error { return m.change(func() { delete(m.connected, id) }) }

func (m *machine) Recover(live []network.Attachment) error {
	maps.DeleteFunc(m.connected, func(id string, _ network.Attachment) bool {
		return !slices.ContainsFunc(live, func(a network.Attachment) bool { return a.ID == id })
	})
	return nil
}

func (m *machine) Add(_ context.Context, r cni.Request) ([]cni.Attachment, error) {
	return []cni.Attachment{{Network: "lab"}}, m.change(func() { m.leased[r.ID] = true })
}

func (m *machine) Del(_ context.Context, id ids.ContainerID) error {
	return m.change(func() { delete(m.leased, id) })
}

func (m *machine) Containers() ([]ids.ContainerID, error) {
	return slices.Collect(maps.Keys(m.leased)), nil
}

func newMachine() *machine {
	return &machine{connected: map[string]network.Attachment{}, leased: map[ids.ContainerID]bool{}, mishap: func() error { return nil }}
}

func specOf(owner ids.ContainerID) tasknet.Spec {
	return tasknet.Spec{Owner: owner, Request: request.Request{
		Networks: []request.Network{{Name: request.Default}}, CNI: []request.CNINetwork{{Name: "lab"}},
	}}
}

func (m *machine) start(t *testing.T, dir string) (*tasknet.Store, []ids.ContainerID) {
	s := tasknet.New(dir, tasknet.Links{Cluster: m, Plugins: m}, slog.New(slog.DiscardHandler))
	members, err := s.Recover()
	if err != nil {
		t.Fatal(err)
	}
	return s, members
}

// TestUDPNeedsAReservation checks that any member of a namespace fails if it publishes a UDP port on all agents without a reservation.
func TestUDPNeedsAReservation(t *testing.T) {
	testenv.NeedRoot(t, "makes network namespaces")
	store, _ := newMachine().start(t, t.TempDir())
	for i, row := range []struct {
		port request.Port
		want error
	}{
		{request.Port{UDP: true}, errReserved},
		{request.Port{}, nil},
		{request.Port{UDP: true, Scope: request.Local}, nil},
		{request.Port{UDP: true}, errReserved},
	} {
		id, spec := ids.ContainerID(fmt.Sprint("task", i)), specOf("group")
		spec.Request.Ports = []request.Port{row.port}
		if _, err := store.Join(t.Context(), id, spec, nil, nil); !errors.Is(err, row.want) {
			t.Errorf("%s: got %v, want %v", id, err, row.want)
		}
		defer func() {
			if err := store.Leave(t.Context(), id); err != nil {
				t.Error(err)
			}
		}()
	}
}

// TestRandomHistory lets containers join and leave three namespaces, while calls fail and the agent is killed. The
// model is the set of running containers: each keeps its address, and nothing exists without one.
func TestRandomHistory(t *testing.T) {
	testenv.NeedRoot(t, "makes network namespaces")
	dir, m, random := t.TempDir(), newMachine(), rand.New(rand.NewPCG(1, 2))
	store, _ := m.start(t, dir)
	running := map[ids.ContainerID]*tasknet.Namespace{}
	calm := m.mishap
	leave := func(id ids.ContainerID) {
		if err := store.Leave(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	for range 200 {
		owner := ids.ContainerID(fmt.Sprint("group", random.IntN(3)))
		id := owner + ids.ContainerID(fmt.Sprint("-task", random.IntN(2)))
		killed := false
		m.mishap = func() error {
			switch random.IntN(20) {
			case 0:
				killed = true
				runtime.Goexit()
			case 1:
				return errors.New("mishap")
			}
			return nil
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			if running[id] != nil {
				delete(running, id)
				_ = store.Leave(t.Context(), id) // repeated below
			} else if ns, err := store.Join(t.Context(), id, specOf(owner), nil, nil); err == nil {
				running[id] = ns
			}
		}()
		<-done
		m.mishap = calm
		toCheck := []ids.ContainerID{id}
		if killed {
			store, toCheck = m.start(t, dir)
		}
		for _, id := range toCheck {
			if running[id] == nil {
				leave(id)
			}
		}
		store.Sweep(t.Context())
		m.check(t, dir, store, running)
	}
	for id := range running {
		leave(id)
	}
	m.check(t, dir, store, nil)
}

func (m *machine) check(t *testing.T, dir string, store *tasknet.Store, running map[ids.ContainerID]*tasknet.Namespace) {
	t.Helper()
	owners := map[ids.ContainerID]bool{}
	for id, ns := range running {
		owners[ns.Owner] = true
		if want := ns.Cluster.Address; store.Of(id).Cluster.Address != want || m.connected[string(ns.Owner)].Address != want {
			t.Fatalf("%s has lost the address %s", id, want)
		}
	}
	dirs, _ := filepath.Glob(dir + "/*")
	mounts, _ := os.ReadFile("/proc/self/mounts")
	pins := strings.Count(string(mounts), dir)
	if n := len(owners); len(m.connected) != n || len(m.leased) != n || len(dirs) != n || pins != n {
		t.Fatalf("%v are in use, but connected are %v, leased %v, recorded %v, and pinned %d", owners, m.connected, m.leased, dirs, pins)
	}
}

// TestUserNamespace checks that a namespace with a mapping is prepared, and keeps its owner until its member leaves.
func TestUserNamespace(t *testing.T) {
	testenv.NeedRoot(t, "makes network namespaces")
	store, _ := newMachine().start(t, t.TempDir())
	ns, err := store.Join(t.Context(), "task", specOf("task"), hostids.Mapping{{HostID: hostids.Lowest, Size: hostids.Size}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var lowest []byte
	err = setns.Network(ns.Path(), func() (err error) {
		lowest, err = os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
		return err
	})
	if string(lowest) != "0\n" {
		t.Errorf("the lowest unprivileged port is %q, %v; want 0", lowest, err)
	}
	users, err := ns.OpenUsers()
	if err != nil {
		t.Fatal(err)
	}
	defer users.Close()
	owner, before := users.Stat()
	if own, _ := os.Stat("/proc/self/ns/user"); os.SameFile(owner, own) {
		t.Error("the host's user namespace owns the network")
	}
	err = store.Leave(t.Context(), "task")
	if _, after := os.Stat(ns.Dir); before != nil || err != nil || after == nil {
		t.Errorf("the user namespace: %v; Leave: %v; the directory afterwards: %v", before, err, after)
	}
}

// TestSocketCounts opens a port from outside any container, as nsenter would.
func TestSocketCounts(t *testing.T) {
	testenv.NeedRoot(t, "makes network namespaces")
	store, _ := newMachine().start(t, t.TempDir())
	ns, err := store.Join(t.Context(), "task", specOf("task"), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	before := store.SocketCounts("task")
	if again := store.SocketCounts("task"); before == "" || again != before {
		t.Errorf("an idle namespace has the counts %q and then %q", before, again)
	}
	var listener net.Listener
	if err := setns.Network(ns.Path(), func() (err error) { listener, err = net.Listen("tcp", ":80"); return err }); err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if store.SocketCounts("task") == before {
		t.Errorf("the counts %q don't show a new socket", before)
	}
	if err := store.Leave(t.Context(), "task"); err != nil || store.SocketCounts("task") != "" {
		t.Errorf("Leave: %v; the counts afterwards: %q", err, store.SocketCounts("task"))
	}
}
