package dns

import (
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// maxBacklogBytes bounds the waiting queries of one account. Each counts at least minDatagramBytes.
	maxBacklogBytes  = 256 << 10
	minDatagramBytes = 256
	// socketBytes is the room for the queries that arrive while the reader waits for a CPU. The default holds about 250.
	socketBytes = 4 << 20
)

// datagram is a query over UDP.
type datagram struct {
	client client
	known  bool
	from   net.Addr
	packet []byte
}

func (d datagram) bytes() int { return max(len(d.packet), minDatagramBytes) }

// backlog has a queue of datagrams for each account. The zero value is ready for concurrent use.
type backlog struct {
	mu     sync.Mutex
	byLane map[string]*queue // only those that a goroutine serves
}

type queue struct {
	waiting []datagram
	bytes   int
}

// push adds d, unless its queue is full. If isNew is set, the caller must call pop until that fails.
func (b *backlog) push(lane string, d datagram) (isNew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byLane == nil {
		b.byLane = make(map[string]*queue)
	}
	if isNew = b.byLane[lane] == nil; isNew {
		b.byLane[lane] = &queue{}
	}
	if q := b.byLane[lane]; q.bytes+d.bytes() <= maxBacklogBytes {
		q.waiting = append(q.waiting, d)
		q.bytes += d.bytes()
	}
	return isNew
}

// pop removes the oldest datagram of a queue, or else the queue.
func (b *backlog) pop(lane string) (d datagram, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.byLane[lane]
	if len(q.waiting) == 0 {
		delete(b.byLane, lane)
		return d, false
	}
	d, q.waiting[0] = q.waiting[0], datagram{}
	q.waiting = q.waiting[1:]
	q.bytes -= d.bytes()
	return d, true
}

// enlarge gives a socket socketBytes, or without the privilege as many as the machine allows. It works with fewer too.
func enlarge(udp net.PacketConn) {
	socket, ok := udp.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBytes) != nil {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, socketBytes)
			}
		})
	}
}
