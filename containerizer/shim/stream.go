package shim

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/containerizer/logger"
	"mezzo/containerizer/shim/bootstrap"
	"mezzo/internal/taskstream"
)

const (
	// lastOutputBytes is how much a stream takes beyond its window once the container has exited. A task can enlarge each of its two
	// pipes to 1 MiB, and the log must get their content without waiting for the client.
	lastOutputBytes = 2<<20 + 64<<10
	// agentPatience is how long a stream waits for an agent that is down, as a multiple of Stream.Patience.
	agentPatience = 8
	// looks is how often a stream checks its client within Stream.Patience.
	looks = 60
)

// stream connects a container's first process to its client. It reads the output ahead of the log, and so slows the container
// while the client's window is full:
//
//	container ──pipes──▶ stream ──pipes──▶ output ──▶ the log
//	    ▲                 │  ▲
//	    └──────stdin──────┘  └──socket──▶ agent ──▶ client
//
// A stream lasts until the container has exited, and the client has left or stayed silent. So it can outlive the container.
type stream struct {
	Stream
	pipe     *taskstream.Pipe
	listener *net.UnixListener
	sources  [2]int      // descriptors of the container's stdout and stderr, which the stream owns; negative until tap
	toLog    [2]*os.File // the write ends of the pipes that output reads
	stdin    *os.File    // the write end of the container's stdin, which the stream owns; nil with a terminal, or without input
	release  func()      // ends the process of holdInput; nil without one
}

// streamTarget is what a stream needs of its container.
type streamTarget struct {
	exited   <-chan struct{} // closed when the first process has exited
	released <-chan struct{} // closed when the container is deleted
	hasBegun func() bool     // after the exit: whether the command has run
	kill     func()
	terminal *os.File // its master, or nil
	resize   func(rows, columns uint32) error
}

// newStream listens for the client. The caller must call tap, and then run or close.
func newStream(config Stream) (*stream, error) {
	// The socket gets its name only when it listens, because the agent removes one that refuses connections.
	temp := filepath.Join(filepath.Dir(config.Socket), "..", filepath.Base(config.Socket))
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: temp})
	if err != nil {
		return nil, fmt.Errorf("listen for the task's client: %w", err)
	}
	if err := os.Rename(temp, config.Socket); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return &stream{Stream: config, pipe: taskstream.NewPipe(taskstream.MaxUnreadInput), listener: listener, sources: [2]int{-1, -1}}, nil
}

// tap puts the stream between the container and the log: it takes the sources of o, and gives o new ones.
func (s *stream) tap(o *output) error {
	s.sources, o.sources = o.sources, [2]int{-1, -1}
	for i := range s.toLog {
		var pipe [2]int
		if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
			return os.NewSyscallError("pipe2", err)
		}
		o.sources[i], s.toLog[i] = pipe[0], os.NewFile(uintptr(pipe[1]), "log")
	}
	return nil
}

// close releases all that the stream has. s may be nil.
func (s *stream) close() {
	if s == nil {
		return
	}
	removeSocket(s.Socket)
	s.listener.Close()
	s.pipe.Close()
	s.closeInput()
	s.closeOutput()
}

// holdInput starts a process that keeps s.stdin open until closeInput. If the shim dies, the container runs on until containerd kills
// it. It must not see an end of its input meanwhile.
func (s *stream) holdInput(h *host) error {
	return control(s.stdin, func(fd int) error {
		holder, err := h.children.start("/proc/self/exe", []string{logger.HolderName},
			append([]string{"GOMAXPROCS=1"}, bootstrap.Environment...), []uintptr{h.null.Fd(), uintptr(fd), h.null.Fd()})
		if err == nil {
			s.release = func() { _, _ = h.children.signal(holder, syscall.SIGKILL) } // it may have exited
		}
		return err
	})
}

// closeInput lets the container see the end of its input. It can be called again.
func (s *stream) closeInput() {
	s.stdin.Close() // it may be nil or closed
	if s.release != nil {
		s.release()
	}
}

func (s *stream) closeOutput() {
	for i, fd := range s.sources {
		if fd >= 0 {
			syscall.Close(fd)
		}
		s.sources[i] = -1
		s.toLog[i].Close() // it may be nil or closed
	}
}

// run serves the client, and returns when the stream has ended.
func (s *stream) run(t streamTarget) {
	// This comes only after the exit, so the container never takes it for the end of its input.
	defer s.close()
	_, _ = s.pipe.Write(taskstream.Record(taskstream.Stderr, s.Preface)) // the pipe is new
	go s.accept()
	go s.copyInput(t)
	var copying sync.WaitGroup
	copying.Go(func() {
		complete := s.copyOutput(t)
		s.closeOutput()
		// The client leaves at the end of the output. A process that has closed its stdout and stderr may still need input.
		if <-t.exited; complete && t.hasBegun() {
			s.pipe.CloseWrite()
		} else {
			s.pipe.Close()
		}
	})
	s.supervise(t)
	copying.Wait()
}

// accept passes each connection of the client to the pipe.
func (s *stream) accept() {
	for {
		conn, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // the shim is out of descriptors or memory
			time.Sleep(loggerRetry)
			continue
		}
		go func() {
			defer conn.Close()
			// A client begins with a frame. The agent's check for a dead shim sends nothing, and must not replace the client.
			in := bufio.NewReader(conn)
			if _, err := in.Peek(1); err == nil {
				_ = s.pipe.Serve(bufferedConn{in, conn}) // the client connects again
			}
		}()
	}
}

type bufferedConn struct {
	io.Reader
	io.WriteCloser
}

// copyOutput copies the container's output to the log and to the client, and reports whether it has reached the end of both pipes.
func (s *stream) copyOutput(t streamTarget) (complete bool) {
	in, err := logger.NewReader(s.sources[0], s.sources[1])
	for ; err != nil; in, err = logger.NewReader(s.sources[0], s.sources[1]) { // as in output.copy
		select {
		case <-t.released:
			return false
		case <-time.After(loggerRetry):
		}
	}
	defer in.Close()
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		in.CopyTo(s, func(int) bool { return true })
	}()
	select {
	case <-copied:
		return true
	case <-t.released:
	}
	select {
	case <-copied:
		return true
	case <-time.After(lastOutputTimeout): // The container has passed a pipe to a process that outlives it.
	}
	s.pipe.Close()
	in.Close()
	<-copied
	return false
}

// Write passes output to the log and to the client. Each gets its part even if the other has failed.
func (s *stream) Write(from logger.Stream, b []byte) {
	kind, log := taskstream.Stdout, s.toLog[0]
	if from == logger.Stderr {
		kind, log = taskstream.Stderr, s.toLog[1]
	}
	_, _ = log.Write(b)                             // fails only if the log has ended
	_, _ = s.pipe.Write(taskstream.Record(kind, b)) // after a failure, the client never sees the end of the output
}

// copyInput passes the client's input and window sizes to the container. Only the client's own end of input closes stdin.
func (s *stream) copyInput(t streamTarget) {
	to := s.stdin
	if s.Input && t.terminal != nil {
		to = t.terminal
	}
	err := taskstream.ReadRecords(s.pipe, func(kind taskstream.Kind, data []byte) error {
		switch {
		case kind == taskstream.Stdin && to != nil:
			_, err := to.Write(data) // If the container has closed its stdin, the rest stays with the client.
			return err
		case kind == taskstream.Resize && len(data) == 4:
			_ = t.resize(uint32(binary.BigEndian.Uint16(data[2:])), uint32(binary.BigEndian.Uint16(data))) // the container may have exited
		}
		return nil
	})
	switch {
	case err == nil:
		s.closeInput() // the user of a terminal types Ctrl-D instead
	case errors.Is(err, io.ErrUnexpectedEOF) && s.Input && !isClosed(t.exited):
		// The input has ended within a record. The rest can never come, and closing stdin would pass a part off as the whole.
		s.killFor(t, "its input was cut off within a record")
	}
}

// supervise keeps a silent client from holding the container or the shim forever. It returns when the container has exited and the
// pipe is closed.
//
// The time counts only while the agent runs, because no client can reach the shim otherwise. It is counted in ticks, so that it stands
// still while the machine or the shim does.
func (s *stream) supervise(t streamTarget) {
	tick := time.NewTicker(s.Patience / looks)
	defer tick.Stop()
	exited, closed := t.exited, s.pipe.Done() // each is nil once it has happened
	var seen uint64
	for silent, agentDown, killed := 0, 0, false; exited != nil || closed != nil; {
		select {
		case <-exited:
			exited = nil
			s.pipe.Widen(lastOutputBytes)
			s.markEnded()
			continue
		case <-closed:
			closed = nil
			continue
		case <-tick.C:
		}
		frames, blocked := s.pipe.Activity()
		switch {
		case frames != seen:
			seen, silent, agentDown = frames, 0, 0
		case agentDown < agentPatience*looks && !agentRuns(filepath.Dir(s.Socket)):
			silent = 0
			agentDown++
		default:
			silent++
		}
		if silent < looks {
			continue
		}
		if exited != nil && !killed && s.Input && !isClosed(s.pipe.Received()) {
			// Nobody else can send the rest of the input, and closing stdin would pass a part off as the whole.
			killed = true
			go s.killFor(t, fmt.Sprintf("the client that sends its input has been silent for %v", s.Patience))
		}
		if blocked || exited == nil {
			s.pipe.Close()
		}
	}
}

// markEnded makes the stream count for MaxEndedStreams. If that fails, the stream works all the same.
func (s *stream) markEnded() { _ = os.Symlink(s.Socket, s.Socket+endedSuffix) }

// killFor kills the container, and says why in its log.
func (s *stream) killFor(t streamTarget, reason string) {
	timer := time.AfterFunc(time.Second, t.kill) // the log may hang
	fmt.Fprintf(s.toLog[1], "\n[mezzo: killing the task, because %s]\n", reason)
	timer.Reset(0)
}

// inputPipe returns an anonymous pipe for the stdin of a process. Every user of the container can open the read end again as
// /dev/stdin. A named pipe would not do: opening it waits for a writer, and the input may have ended already.
func (c *container) inputPipe() (read, write *os.File, err error) {
	if read, write, err = os.Pipe(); err != nil {
		return nil, nil, err
	}
	if err := c.lend([]*os.File{read}); err != nil {
		return nil, nil, errors.Join(err, read.Close(), write.Close())
	}
	return read, write, nil
}

// pipeInput returns the stdin for an extra process, and copies the agent's named pipe to it. Without input, both are nil. The caller must
// close the result.
func (c *container) pipeInput(p *process, named *os.File) (*os.File, error) {
	if named == nil {
		return nil, nil
	}
	read, write, err := c.inputPipe()
	if err != nil {
		return nil, err
	}
	p.keep(write)
	go func() {
		defer named.Close()
		defer write.Close()
		_, _ = io.Copy(struct{ io.Writer }{write}, struct{ io.Reader }{named}) // either side may go away
	}()
	return read, nil
}

// startStream runs the stream of a container whose first process exists.
func (c *container) startStream(h *host, first *child) {
	t := streamTarget{
		exited: first.exited, released: c.output.stop, resize: c.first.resize,
		kill: func() { _ = c.signal(c.first, unix.SIGKILL) }, // it may have exited
		hasBegun: func() (begun bool) {
			c.first.busy.Lock() // a short command exits before start has returned
			defer c.first.busy.Unlock()
			c.first.locked(func() { begun = c.first.started })
			return begun
		},
	}
	c.first.locked(func() { t.terminal = c.first.terminal })
	h.streams.Add(1)
	go func() {
		defer h.noteRelease()
		defer h.streams.Add(-1)
		c.stream.run(t)
	}()
}
