package logger

import (
	"os"
	"sync"
	"syscall"
	"unsafe"
)

const (
	bufferBytes  = 64 << 10 // the usual capacity of a pipe, so that one read empties it
	maxPipeBytes = 1 << 20  // the capacity that a task can choose, by default
)

// buffers lets a Reader wait without a buffer of its own.
var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// Reader reads the two streams of a container in the order in which they got output. That order is exact as long as the Reader keeps
// up. Otherwise it reads all that has collected in one pipe before it turns to the other.
type Reader struct {
	epoll   *os.File // lists the sources in the order in which they became readable
	sources [2]int   // descriptors of stdout and stderr
	exists  [2]bool  // false for /dev/null
	open    int      // how many sources have not ended
}

var streams = [2]Stream{Stdout, Stderr}

// NewReader returns a Reader for two descriptors, which stay the caller's. Each is the read end of a pipe, the master of a terminal, or
// /dev/null for a stream that does not exist. NewReader makes them non-blocking.
func NewReader(stdout, stderr int) (*Reader, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	err = syscall.SetNonblock(fd, true) // so that Go's poller waits for it, and no thread does
	r := &Reader{epoll: os.NewFile(uintptr(fd), "epoll"), sources: [2]int{stdout, stderr}}
	for i := 0; i < len(r.sources) && err == nil; i++ {
		// With level triggering, a source would keep its place in the list after it was read.
		const edge = 1 << 31 // EPOLLET, which package syscall has as a negative number on some machines
		err = syscall.EpollCtl(fd, syscall.EPOLL_CTL_ADD, r.sources[i], &syscall.EpollEvent{Events: syscall.EPOLLIN | edge, Fd: int32(i)})
		switch err {
		case syscall.EPERM: // /dev/null
			err = nil
		case nil:
			r.exists[i] = true
			r.open++
			err = syscall.SetNonblock(r.sources[i], true)
		}
	}
	if err != nil {
		r.Close()
		return nil, os.NewSyscallError("epoll_ctl", err)
	}
	return r, nil
}

// Close ends a running CopyTo, and waits until that no longer uses the sources.
func (r *Reader) Close() { r.epoll.Close() }

// awaitHangUp blocks its thread until the writers of both streams are gone.
func (r *Reader) awaitHangUp() {
	for i, fd := range r.sources {
		if r.exists[i] {
			awaitHangUp(fd)
		}
	}
}

// awaitHangUp blocks its thread until nobody has the other end of fd open.
func awaitHangUp(fd int) {
	poll := struct { // struct pollfd; the kernel always reports a hang-up
		fd              int32
		events, revents int16
	}{fd: int32(fd)}
	for poll.revents == 0 {
		syscall.Syscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&poll)), 1, 0, 0, 0, 0)
	}
}

// Writer takes the output that a Reader copies. *Output implements it. It must not keep p.
type Writer interface{ Write(s Stream, p []byte) }

// CopyTo copies output until both streams have ended or r is closed, and then returns true. After each write to out it calls goOn with
// the number of bytes, unless the stream's writers are gone already. If goOn returns false, so does CopyTo. Only a new Reader for the
// same sources can continue then.
func (r *Reader) CopyTo(out Writer, goOn func(n int) bool) (ended bool) {
	conn, err := r.epoll.SyscallConn()
	if err != nil || r.open == 0 {
		return true
	}
	c := copying{Reader: r, out: out, goOn: goOn}
	for r.open > 0 && !c.refused && conn.Read(c.step) == nil {
	}
	return !c.refused
}

// copying is the state of one call of CopyTo.
type copying struct {
	*Reader
	out       Writer
	goOn      func(n int) bool
	readable  []int   // the sources that may have output, the earliest first
	hungUp    [2]bool // the source's writers are gone
	ended     [2]bool
	lastBytes int  // read after a hang-up; a task can open its pipe again, so these are bounded
	refused   bool // goOn has returned false
}

// step reads once from the source whose turn it is. It returns false if none is readable, and the caller must wait.
func (c *copying) step(epoll uintptr) bool {
	var events [2]syscall.EpollEvent
	n, err := syscall.EpollWait(int(epoll), events[:], 0)
	for _, e := range events[:max(n, 0)] {
		c.hungUp[e.Fd] = e.Events&syscall.EPOLLHUP != 0
		c.enqueue(int(e.Fd))
	}
	if len(c.readable) == 0 {
		return err == syscall.EINTR
	}
	i := c.readable[0]
	c.readable = append(c.readable[:0], c.readable[1:]...)
	buf := buffers.Get().(*[bufferBytes]byte)
	defer buffers.Put(buf)
	switch n, err := syscall.Read(c.sources[i], buf[:]); {
	case n > 0:
		// Look at once whether there is more. During the write, the other stream may get output that is older than this one's next.
		for n < bufferBytes {
			more, _ := syscall.Read(c.sources[i], buf[n:])
			if more <= 0 {
				break
			}
			n += more
		}
		if n == bufferBytes || c.hungUp[i] {
			c.enqueue(i)
		}
		c.out.Write(streams[i], buf[:n])
		if c.hungUp[i] && c.lastBytes < maxPipeBytes {
			c.lastBytes += n
		} else {
			c.refused = !c.goOn(n)
		}
	case err == syscall.EAGAIN:
	default: // EOF, or EIO from a terminal that nobody has open
		c.ended[i] = true
		c.open--
	}
	return true
}

func (c *copying) enqueue(source int) {
	for _, queued := range c.readable {
		if queued == source {
			return
		}
	}
	if !c.ended[source] {
		c.readable = append(c.readable, source)
	}
}
