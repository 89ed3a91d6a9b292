package server

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// TestBandwidth has a service with one connection compete with one that has eight, on the public card. One is on the host's network, and
// the other in the cluster's.
func TestBandwidth(t *testing.T) {
	s := setUp(t)
	s.await(t, s.n1, "mezzo doctor | grep 'eno1 is shared at 1Gbit' | grep 'eno2 is shared at 1Gbit'") // as the cards report
	const dropIn = "/etc/mezzo/agent.conf.d/90-bandwidth.conf"
	s.undo(t, s.n1, "rm "+dropIn+"; systemctl restart mezzo-agent")
	s.Sh(t, s.n1, "echo bandwidth=eno1:8Mbit >"+dropIn+"; systemctl restart mezzo-agent") // an emulated CPU can fill that
	s.await(t, s.n1, "tc qdisc show dev eno2 root | grep -v htb")
	s.awaitAgents(t)

	sink := func() (target string, arrived *atomic.Int64) {
		l, err := s.Listen(t.Context(), "tcp", s.PublicHost+":0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		arrived = new(atomic.Int64)
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go countBytes(c, arrived)
			}
		}()
		return strings.Replace(l.Addr().String(), ":", " ", 1), arrived
	}
	toDB, ofDB := sink()
	toHog, ofHog := sink()
	compose := func(dbCPUs, hogCPUs float64) string {
		return fmt.Sprintf(`services:
  db:
    image: %[1]s
    command: sh -c 'nc %[2]s </dev/zero'
    init: true
    network_mode: host
    deploy: {resources: {reservations: {cpus: "%[4]v", memory: 64m}}}
  hog:
    image: %[1]s
    command: sh -c 'for i in 1 2 3 4 5 6 7 8; do nc %[3]s </dev/zero & done; wait'
    init: true
    deploy: {resources: {reservations: {cpus: "%[5]v", memory: 128m}}}
`, busybox, toDB, toHog, dbCPUs, hogCPUs)
	}
	awaitShare := func(percent int64) {
		t.Helper()
		db0, hog0, got := ofDB.Load(), ofHog.Load(), int64(-100)
		s.Until(t, fmt.Sprintf("db gets %d %% of the link", percent), func() error {
			if db, hog := ofDB.Load()-db0, ofHog.Load()-hog0; db+hog > 4<<20 {
				db0, hog0, got = db0+db, hog0+hog, 100*db/(db+hog)
			}
			if got < percent-10 || got > percent+10 {
				return fmt.Errorf("it has got %d %%", got)
			}
			return nil
		})
	}
	s.up(t, "shares", compose(0.3, 0.3))
	awaitShare(50)
	s.Write(t, s.n1, "/root/resized.yaml", "name: shares\n"+compose(0.3, 0.1))
	s.Sh(t, s.n1, "mezzo up -d -f /root/resized.yaml")
	awaitShare(75)
	filter := s.Sh(t, s.n1, "tc filter show dev eno1; systemctl restart mezzo-agent")
	s.await(t, s.n1, `test "$(tc filter show dev eno1 | xargs)" != "`+strings.Join(strings.Fields(filter), " ")+`"`)
	awaitShare(75)
}

func countBytes(c net.Conn, sum *atomic.Int64) {
	defer c.Close()
	for {
		n, err := io.CopyN(io.Discard, c, 16<<10)
		if sum.Add(n); err != nil {
			return
		}
	}
}

// TestSocketMemory has a task leave more data unread than the machine allowed before the agent's start. The kernel must not begin to
// save memory at the expense of all sockets. A low limit stands for the kernel's default, which takes hundreds of connections to reach.
func TestSocketMemory(t *testing.T) {
	s := setUp(t)
	s.Sh(t, s.n1, "echo 1000 1000 1000 >/proc/sys/net/ipv4/tcp_mem; systemctl restart mezzo-agent")
	s.awaitAgents(t)
	s.up(t, "unread", `services:
  hog:
    image: `+busybox+`
    command: >
      sh -c 'for p in 1 2 3 4 5 6 7 8; do nc -l -p 900$$p -e sleep 9999 &
      (until nc 127.0.0.1 900$$p </dev/zero; do sleep 1; done) & done; wait'
    init: true
    mem_limit: 128m
`)
	s.await(t, s.n1, "test $(grep ^TCP: /proc/net/sockstat | cut -d' ' -f11) -gt 2000")
	s.await(t, s.n1, "grep -E '^sock [0-9]{7}' /sys/fs/cgroup/mezzo.slice/mezzo-tasks.service/tasks/memory.stat") // the task pays
	if out := s.Sh(t, s.n1, "grep '^TCP ' /proc/net/protocols"); strings.Fields(out)[4] != "no" {
		t.Errorf("TCP is short of memory: %s", out)
	}
}
