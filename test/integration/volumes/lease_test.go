package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// writerFile is a project whose task appends a word, which no other task has, to a shared file. Its arguments are
// the image, the directory, and the value of x-mezzo.failover.
const writerFile = `
services:
  writer:
    image: %s
    restart: always
    command: [sh, -c, 'me=$$(cat /proc/sys/kernel/random/uuid); while :; do echo $$me >>/data/log; sleep 0.05; done']
    volumes: ["%s:/data"]
    x-mezzo: {failover: %t}
`

const (
	writerProcess = "^sh -c me="
	sharedRoot    = "/mnt" // on each machine
)

// sharing is a site whose machines have the same directory at sharedRoot.
type sharing struct {
	*site
	dir string // as the test sees it
}

func startSharing(t *testing.T, n *netns.Network) *sharing {
	s := &sharing{dir: filepath.Join(n.Dir, "shared")}
	s.site = startSite(t, n, netns.Options{MasterFlags: []string{"--writer_lease=10s"}, AgentFlags: []string{"--shared_paths=" + sharedRoot}})
	s.Client.Sh(fmt.Sprintf("mkdir -p %[1]s/shop %[1]s/bank; chmod 777 %[1]s/shop; ln -s ../bank %[1]s/shop/link", s.dir))
	return s
}

func (s *sharing) mount(hosts ...*netns.Host) {
	for _, h := range hosts {
		h.Run("mount", "--bind", s.dir, sharedRoot)
	}
}

func (s *sharing) file(dir string, failover bool) string {
	return s.Write("shop/compose.yaml", fmt.Sprintf(writerFile, s.Busybox(), sharedRoot+dir, failover))
}

// writers returns the tasks in the order in which they have written. It fails the test if one wrote after its successor.
func (s *sharing) writers() []string {
	s.t.Helper()
	text, _ := os.ReadFile(s.Client.Path(s.dir + "/shop/log")) // it may not exist yet
	all := slices.Compact(strings.Fields(string(text[:strings.LastIndexByte(string(text), '\n')+1])))
	if len(slices.Compact(slices.Sorted(slices.Values(all)))) != len(all) {
		s.t.Fatalf("two tasks wrote at the same time: %.400q", strings.Join(all, " "))
	}
	return all
}

// replaced causes a fault on the writer's machine, waits for the next writer, and returns that machine.
func (s *sharing) replaced(what string, fault func(*netns.Host)) *netns.Host {
	s.t.Helper()
	s.await("mezzo services", "1/1")
	s.Until("a task writes", func() bool { return len(s.running(writerProcess)) == 1 && len(s.writers()) > 0 })
	before, h := len(s.writers()), s.running(writerProcess)[0]
	s.Logf("%s: %s", h, what)
	fault(h)
	s.Until("another task writes", func() bool { return len(s.writers()) > before })
	if on := s.running(writerProcess); len(on) != 1 {
		s.t.Fatalf("after %s, the writer runs on %v", what, on)
	}
	return h
}

func signalGuard(h *netns.Host, sig syscall.Signal) {
	h.Run("pkill", "-"+strconv.Itoa(int(sig)), "-x", "mezzo-lease")
}

// A service on a shared path needs its team's permission, never starts on a missing mount, and moves on a drain. With
// failover it also leaves an agent that was killed, and never has two writers.
func TestSharedPath(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		s := startSharing(t, n)
		s.member.Fails("mezzo up -f "+s.file("/shop", true), "mezzo acl allow shop use_host shared:/mnt/shop")
		s.Mezzo("acl", "allow", "shop", "use_host", "shared:/mnt/shop", "shared:/mnt/shop/link")
		run := "mezzo run --image " + s.Busybox() + " -v /mnt/%s:/data -- touch /data/x"
		early := s.member.SpawnMezzo(strings.Fields(fmt.Sprintf(run, "shop"))[1:]...)
		s.Until("the job waits for its mount", func() bool { return strings.Contains(early.Output(), "nothing is mounted at /mnt") })
		early.Signal(syscall.SIGINT)
		early.Wait()
		s.mount(s.Agents...)
		s.member.Fails(fmt.Sprintf(run, "bank"), "use_host shared:/mnt/bank")
		s.member.Fails(fmt.Sprintf(run, "shop/link"), "has a symlink")

		s.member.Succeeds("mezzo up -f "+s.file("/shop", true), "losing the masters for 10s stops writer")
		s.member.Succeeds("mezzo exec shop/writer -- grep /data /proc/mounts", "nosuid,nodev")
		drained := s.replaced("a drain", func(h *netns.Host) { s.Mezzo("drain", h.Name) })
		killed := s.replaced("kill -9 of the agent", func(h *netns.Host) { h.Daemon.Signal(syscall.SIGKILL) })
		if on := s.running(writerProcess)[0]; on == drained || on == killed {
			t.Errorf("the writer runs on %s", on)
		}
		s.writers()
	})
}

// Whatever fails, a writer with a lease has stopped before the next one starts. Brief faults don't stop it.
func TestLease(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		s := startSharing(t, n)
		s.mount(s.Agents...)
		s.Mezzo("acl", "allow", "shop", "use_host", "shared:/mnt/shop")
		s.member.Succeeds("mezzo up -f " + s.file("/shop", true))

		s.Logf("restarts of the agent and of all masters")
		home := s.running(writerProcess)[0]
		home.Daemon.Signal(syscall.SIGKILL)
		home.Daemon.Wait()
		home.Start()
		for _, h := range s.Masters {
			h.Master.Signal(syscall.SIGTERM)
			h.Master.Wait()
			h.StartMaster()
			s.await("mezzo services", "1/1")
		}
		lines := func() int { return strings.Count(s.Client.Run("cat", s.dir+"/shop/log"), "\n") }
		goal := lines() + 240 // which takes longer than the lease
		s.Until("the writer goes on", func() bool { return lines() > goal })
		if all := s.writers(); len(all) != 1 {
			t.Fatalf("the restarts have ended the writer: %v", all)
		}

		s.replaced("kill -9 of the guard", func(h *netns.Host) { signalGuard(h, syscall.SIGKILL) })
		s.await("mezzo services events shop", "which enforces its lease, was killed")

		h := s.replaced("SIGSTOP of agent and guard", func(h *netns.Host) {
			h.Daemon.Signal(syscall.SIGSTOP)
			signalGuard(h, syscall.SIGSTOP)
		})
		h.Daemon.Signal(syscall.SIGCONT)

		s.replaced("a partition", s.Isolate)
		s.Heal()

		s.replaced("the loss of all masters", func(*netns.Host) {
			for _, h := range s.Masters {
				h.Master.Signal(syscall.SIGKILL)
				h.Master.Wait()
			}
			s.Until("the writer stops", func() bool { return len(s.running(writerProcess)) == 0 })
			for _, h := range s.Masters {
				h.StartMaster()
			}
		})
		s.await("mezzo services events shop", "its lease ran out")
		s.writers()
	})
}

// A volume with failover is restored elsewhere when its agent is killed, but only after its writer has stopped.
func TestFailoverWaitsForLease(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{MasterFlags: []string{"--writer_lease=10s"}})
		s.up("shop", fmt.Sprintf(ledgerFile, s.Busybox(), "{}"))
		s.member.Succeeds("mezzo volumes protect shop_data --failover", "losing the masters stops")
		s.await("mezzo services", "has no lease")
		s.member.Succeeds("mezzo restart shop/db")
		s.member.Succeeds("mezzo volumes snapshot shop_data")
		home := s.running(ledger.process)[0]
		home.Daemon.Signal(syscall.SIGKILL)
		s.Until("the server runs elsewhere", func() bool {
			on := s.running(ledger.process)
			if len(on) > 1 {
				t.Fatalf("the server runs on %v", on)
			}
			return len(on) == 1 && on[0] != home
		})
	})
}
