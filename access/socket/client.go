package socket

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"mezzo/internal/tcpowner"
)

// Clients returns a function that names the user at the other end of a TCP connection. That function returns ""
// unless the client is another process on this machine, outside of any task, and runs as a trusted user. The
// trusted users are root, the user of this process, and the user with the given ID (negative for none).
//
// `mezzo local` uses it, so that browsers and frameworks of the user who started it need no login.
func Clients(owner int) func(net.Conn) string {
	c := &clients{trusted: []int{0, os.Geteuid()}, failures: rate.NewLimiter(failedStepsPerSecond, maxClientSteps)}
	if owner >= 0 {
		c.trusted = append(c.trusted, owner)
	}
	return c.userOf
}

// Budgets of searches, in processes and descriptors. A step takes a few microseconds.
const (
	maxClientSteps       = 500_000 // one search of Clients, which covers a whole desktop machine
	failedStepsPerSecond = 10_000  // all its searches that fail
	maxPeerSteps         = 2000    // one search of Peer.Env
)

// clients implements Clients.
type clients struct {
	trusted []int // user IDs

	mu sync.Mutex // serializes searches, so that clients can't keep more than one CPU busy
	// failures is charged for the steps of failed searches, which a task that runs as the host's root can
	// cause. While it is used up, all clients have to log in.
	failures *rate.Limiter
	searches int // how many there have been
}

func (c *clients) userOf(conn net.Conn) string {
	peer, ok := PeerOf(conn.RemoteAddr().String(), conn.LocalAddr().String())
	if !ok || !slices.Contains(c.trusted, peer.uid) {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures.Tokens() < 1 {
		return ""
	}
	c.searches++
	s := newSearch(peer.inode, maxClientSteps)
	// Never trust a socket of this process, which a child shares for a moment. `mezzo local` runs its
	// agents in it, and their checks connect to any port that a task names.
	if s.outsideTasks() && !s.holds(os.Getpid()) && s.steps > 0 {
		return userName(peer.uid)
	}
	c.failures.ReserveN(time.Now(), min(maxClientSteps-s.steps, c.failures.Burst()))
	return ""
}

// Peer is the socket at the other end of a TCP connection within this machine.
type Peer struct {
	uid   int // its owner
	inode uint32
}

// UID returns the user that owns the socket.
func (p Peer) UID() int { return p.uid }

// PeerOf returns the socket of a connection's client. Both addresses are "ip:port". It returns false if the
// client is on another machine.
func PeerOf(client, server string) (Peer, bool) {
	from, err1 := netip.ParseAddrPort(client)
	to, err2 := netip.ParseAddrPort(server)
	if err1 != nil || err2 != nil {
		return Peer{}, false
	}
	uid, inode, ok := tcpowner.Lookup(from, to) // the client's address is local to the client's socket
	return Peer{uid, inode}, ok
}

// maxEnvironBytes limits how much of a process's environment is read.
const maxEnvironBytes = 4 << 20

// Env returns the value of an environment variable of the process that has the socket open, as the process
// was started with it. It searches only the process root and its descendants, and returns "" if the socket
// is not among their first 2000 or so descriptors.
//
// An agent uses it to find the token of an executor that does not send its token.
func (p Peer) Env(root int, name string) string {
	pid, ok := newSearch(p.inode, maxPeerSteps).below(root)
	// The process must run as the socket's owner. Otherwise a tenant could pass its socket to another
	// tenant's process, and be credited with that process's token.
	if !ok || !runsAs(pid, p.uid) {
		return ""
	}
	for v := range strings.SplitSeq(readPrefix(fmt.Sprintf("/proc/%d/environ", pid), maxEnvironBytes), "\x00") {
		if value, found := strings.CutPrefix(v, name+"="); found {
			return value
		}
	}
	return ""
}

// runsAs reports whether uid is one of the user IDs of a process.
func runsAs(pid, uid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if the process has exited
	_, rest, _ := strings.Cut(string(status), "\nUid:")
	line, _, _ := strings.Cut(rest, "\n")
	return slices.Contains(strings.Fields(line), strconv.Itoa(uid))
}
