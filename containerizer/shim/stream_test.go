package shim

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"mezzo/api/errs"
	"mezzo/containerizer/logger"
	"mezzo/internal/taskstream"
	"mezzo/internal/testenv"
)

// streamBed is a running stream. The test plays its container, its agent and its client.
type streamBed struct {
	t       *testing.T
	streams *Streams
	stream  *stream

	stdin, stdout *os.File // the container's ends
	exit          func()   // closes them, and tells the stream
	killed        atomic.Bool
	logged        atomic.Int64  // bytes of stdout that have reached the log
	logEnded      chan struct{} // closed at the end of the log's stdout
	done          chan struct{} // closed when the stream has ended
}

// openTestStreams returns Streams in a directory whose path is short enough for sockets.
func openTestStreams(t *testing.T) *Streams {
	dir, err := os.MkdirTemp("/tmp", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	streams, err := OpenStreams(filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { streams.dir.Close() })
	return streams
}

func newStreamBed(t *testing.T, input bool, patience time.Duration) *streamBed {
	b := &streamBed{t: t, streams: openTestStreams(t), logEnded: make(chan struct{}), done: make(chan struct{})}
	config, err := b.streams.New("team", "job", input)
	b.must(err)
	config.Patience = patience
	b.stream, err = newStream(*config)
	b.must(err)
	b.stdin, b.stream.stdin, err = os.Pipe()
	b.must(err)
	var log output
	ends, err := log.fromPipes()
	b.must(errors.Join(err, b.stream.tap(&log), ends[1].Close()))
	b.stdout = ends[0]
	go func() {
		defer close(b.logEnded)
		defer syscall.Close(log.sources[1])
		from := os.NewFile(uintptr(log.sources[0]), "log")
		defer from.Close()
		n, _ := io.Copy(io.Discard, from)
		b.logged.Store(n)
	}()
	exited := make(chan struct{})
	b.exit = sync.OnceFunc(func() {
		b.stdout.Close()
		close(exited)
	})
	go func() {
		defer close(b.done)
		b.stream.run(streamTarget{exited: exited, hasBegun: func() bool { return true }, kill: func() { b.killed.Store(true) }})
	}()
	t.Cleanup(func() {
		b.stream.pipe.Close()
		b.exit()
		<-b.done
		b.stdin.Close()
	})
	return b
}

func (b *streamBed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// connect connects a client, and returns the function that breaks the connection.
func (b *streamBed) connect(client *taskstream.Pipe) func() error {
	b.t.Helper()
	conn, err := b.streams.Dial("job")
	b.must(err)
	go func() { _ = client.Serve(conn) }()
	return conn.Close
}

// flood makes the container write n bytes, and exit.
func (b *streamBed) flood(n int) {
	go func() {
		defer b.exit()
		_, _ = b.stdout.Write(make([]byte, n))
	}()
}

func (b *streamBed) awaitBlocked() {
	testenv.Until(b.t, "the container waits for the client", func() bool { _, blocked := b.stream.pipe.Activity(); return blocked })
}

// wantOutput reads the client's end, which must have n bytes and then the end of the output.
func (b *streamBed) wantOutput(client *taskstream.Pipe, n int) {
	b.t.Helper()
	got := 0
	err := taskstream.ReadRecords(client, func(_ taskstream.Kind, data []byte) error { got += len(data); return nil })
	if got != n || err != nil {
		b.t.Errorf("the client got %d bytes and %v, want %d", got, err, n)
	}
}

func (b *streamBed) wantLog(n int) {
	b.t.Helper()
	if <-b.logEnded; b.logged.Load() != int64(n) {
		b.t.Errorf("the log got %d bytes, want %d", b.logged.Load(), n)
	}
}

// wantGone waits for the end of the stream, which must leave no file.
func (b *streamBed) wantGone() {
	b.t.Helper()
	<-b.done
	left, _ := b.streams.find("*")
	if _, err := b.streams.Dial("job"); !errors.Is(err, errs.NotFound) || len(left) > 0 {
		b.t.Errorf("the stream has ended, but Dial returns %v, and %v are left", err, left)
	}
}

const floodBytes = 5 * taskstream.Window

// TestStreamWaitsForClient checks that a container waits for a client that comes late, and that both client and log get all output.
func TestStreamWaitsForClient(t *testing.T) {
	b, client := newStreamBed(t, false /* input */, time.Hour), taskstream.NewPipe(floodBytes)
	b.flood(floodBytes)
	b.awaitBlocked()
	b.connect(client)
	b.wantOutput(client, floodBytes)
	b.wantLog(floodBytes)
	client.Close()
	b.wantGone()
}

// TestStreamOutlivesContainer checks that the log of an exited container is completed at once, although the client's window is full.
func TestStreamOutlivesContainer(t *testing.T) {
	b, client := newStreamBed(t, false /* input */, time.Hour), taskstream.NewPipe(floodBytes)
	n := 0
	for blocked := false; !blocked; _, blocked = b.stream.pipe.Activity() {
		written, err := b.stdout.Write(make([]byte, 4<<10))
		b.must(err)
		n += written
		if n > taskstream.Window-(32<<10) { // the stream must catch up, or the last write could find the pipe full
			testenv.Until(t, "the stream has read", func() bool {
				_, blocked := b.stream.pipe.Activity()
				unread, _ := unix.IoctlGetInt(int(b.stdout.Fd()), unix.TIOCINQ)
				return blocked || unread == 0
			})
		}
	}
	b.exit()
	b.wantLog(n)
	b.connect(client)
	b.wantOutput(client, n)
}

// TestStreamGivesUp checks that a client that never comes stops blocking the container, and then gets no end of the output.
func TestStreamGivesUp(t *testing.T) {
	b := newStreamBed(t, false /* input */, looks*time.Millisecond)
	b.flood(floodBytes)
	b.wantLog(floodBytes)
	b.wantGone()
	if b.killed.Load() {
		t.Error("a container that needs no input was killed")
	}
}

// TestStreamInput checks that a broken connection does not close stdin, and that the client's end of input does.
func TestStreamInput(t *testing.T) {
	b, client := newStreamBed(t, true /* input */, time.Hour), taskstream.NewPipe(floodBytes)
	disconnect := b.connect(client)
	_, _ = client.Write(taskstream.Record(taskstream.Stdin, []byte("one ")))
	_, err := io.ReadFull(b.stdin, make([]byte, len("one ")))
	b.must(errors.Join(err, disconnect()))
	_, _ = client.Write(taskstream.Record(taskstream.Stdin, []byte("two")))
	client.CloseWrite()
	b.connect(client)
	if rest, err := io.ReadAll(b.stdin); string(rest) != "two" || err != nil {
		t.Errorf("got %q and %v", rest, err)
	}
}

// TestStreamKillsForLostInput checks that a container whose client has left in the middle of the input is killed, with its stdin open.
func TestStreamKillsForLostInput(t *testing.T) {
	b := newStreamBed(t, true /* input */, looks*time.Millisecond)
	b.stream.pipe.Close()
	testenv.Until(t, "the container is killed", b.killed.Load)
	b.must(b.stdin.SetReadDeadline(time.Now().Add(10 * time.Millisecond)))
	if _, err := b.stdin.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("reading stdin: %v, want it to stay open", err)
	}
}

// TestInputOutlivesShim checks that a container's stdin stays open when the shim's descriptor is gone, as after kill -9, and that the
// client's end of input still closes it.
func TestInputOutlivesShim(t *testing.T) {
	r := newRig(t)
	config := result(openTestStreams(t).New("team", "job", true /* input */))
	request := r.request("c", "touch reading; cat; touch complete")
	request.Stdout = Log{Sandbox: r.path("c"), Stream: config}.URI()
	result(r.Create(r.ctx(), request))
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
	r.await("the container reads", func() bool { return r.has("reading") })
	s := r.containers["c"].stream
	t.Cleanup(s.pipe.Close)
	check(t, s.stdin.Close())
	if _, err := r.Wait(r.within(500*time.Millisecond), &taskapi.WaitRequest{ID: "c"}); err == nil || r.has("complete") {
		t.Error("the container has seen an end of its input")
	}
	client := taskstream.NewPipe(taskstream.Window)
	defer client.Close()
	client.CloseWrite()
	conn := result(dialStream(config.Socket))
	go func() { _ = client.Serve(conn) }()
	r.await("the container sees the end of its input", func() bool { return r.has("complete") })
}

// TestAgentRuns checks that a shim can tell whether its agent is down.
func TestAgentRuns(t *testing.T) {
	s := openTestStreams(t)
	if !agentRuns(s.dir.Name()) {
		t.Error("the agent counts as down")
	}
	s.dir.Close()
	testenv.Until(t, "the agent counts as down", func() bool { return !agentRuns(s.dir.Name()) })
}

// TestEndedStreamsAreLimited checks the limit for one tenant, and that the streams of dead shims don't count.
func TestEndedStreamsAreLimited(t *testing.T) {
	streams := openTestStreams(t)
	var last *stream
	for i := range MaxEndedStreams {
		config, err := streams.New("hog", strings.Repeat("x", i), false /* input */)
		if err == nil {
			last, err = newStream(*config)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(last.close)
		last.markEnded()
	}
	_, hog := streams.New("hog", "more", false /* input */)
	_, other := streams.New("other", "more", false /* input */)
	if !errors.Is(hog, errs.Exhausted) || other != nil {
		t.Errorf("got %v for the tenant at the limit, and %v for another", hog, other)
	}
	last.listener.Close()
	testenv.Until(t, "the dead shim's stream does not count", func() bool {
		_, err := streams.New("hog", "more", false /* input */)
		return err == nil
	})
}

// attached returns the request for a container "c" with a stream, and that stream's settings. change may alter them.
func (r *rig) attached(command string, change func(*Stream)) (*taskapi.CreateTaskRequest, *Stream) {
	config := result(openTestStreams(r.t).New("team", "job", false /* input */))
	if change != nil {
		change(config)
	}
	request := r.request("c", command)
	request.Stdout = Log{Sandbox: r.path("c"), Stream: config}.URI()
	return request, config
}

func withInput(s *Stream) { s.Input = true }

// client is the client of a stream. It collects the output in the background.
type client struct {
	*taskstream.Pipe
	r            *rig
	disconnected chan struct{}

	mu     sync.Mutex
	output map[taskstream.Kind]string
	ended  chan struct{} // closed when err is set
	err    error         // nil after the end of the output
}

func (r *rig) connect(config *Stream) *client {
	c := &client{
		Pipe: taskstream.NewPipe(floodBytes), r: r, output: map[taskstream.Kind]string{},
		disconnected: make(chan struct{}), ended: make(chan struct{}),
	}
	r.t.Cleanup(c.Close)
	conn := result(dialStream(config.Socket))
	go func() {
		defer close(c.disconnected)
		_ = c.Serve(conn)
	}()
	go func() {
		defer close(c.ended)
		c.err = taskstream.ReadRecords(c, func(kind taskstream.Kind, data []byte) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.output[kind] += string(data)
			return nil
		})
	}()
	r.await("the shim greets the client", func() bool { frames, _ := c.Activity(); return frames > 0 })
	return c
}

func (c *client) send(kind taskstream.Kind, data string) {
	result(c.Write(taskstream.Record(kind, []byte(data))))
}

func (c *client) got(kind taskstream.Kind) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.output[kind]
}

// complete waits until the stream ends, and reports whether the client was told that it has all output.
func (c *client) complete() bool {
	c.r.await("the client's output ends", func() bool { return isClosed(c.ended) })
	return c.err == nil
}

func (r *rig) createAndStart(request *taskapi.CreateTaskRequest) {
	result(r.Create(r.ctx(), request))
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: request.GetID()}))
}

// TestAttachedContainer follows a container and its client from the start until the client has left.
func TestAttachedContainer(t *testing.T) {
	r := newRig(t)
	request, config := r.attached("stat -Lc %a:%u /dev/stdin; cat; cat /dev/stdin; echo err >&2", func(s *Stream) {
		s.Input, s.Preface = true, []byte("preface\n")
	})
	r.createAndStart(request)
	c := r.connect(config)
	c.send(taskstream.Stdin, "one ")
	c.send(taskstream.Resize, "short")
	c.send(taskstream.Resize, "x")
	c.send(99, "of a later release")

	probe := result(dialStream(config.Socket)) // as by a new agent
	check(t, probe.(*net.UnixConn).CloseWrite())
	same(t, "the answer to a connection that sends nothing", string(result(io.ReadAll(probe))), "")
	probe.Close()
	same(t, "that connection has replaced the client's", isClosed(c.disconnected), false)

	c.send(taskstream.Stdin, "two")
	c.CloseWrite()
	stdout := fmt.Sprintf("666:%d\none two", rootID(os.Getuid()))
	same(t, "the log", []string{r.finish("c"), r.read("c/stderr")}, []string{stdout, "err\n"})
	same(t, "the client's output", []any{c.complete(), c.got(taskstream.Stdout), c.got(taskstream.Stderr)},
		[]any{true, stdout, "preface\nerr\n"})
	same(t, "Delete, and the streams that keep the shim alive", []any{r.remove("c", ""), r.host.streams.Load()}, []any{codes.OK, int32(1)})
	c.Close()
	r.await("the stream no longer keeps the shim alive", func() bool { return r.host.streams.Load() == 0 })
	r.wantNoFiles()
}

// TestEndOfOutput checks when a client learns that it has all output.
func TestEndOfOutput(t *testing.T) {
	t.Run("not before the exit", func(t *testing.T) {
		r := newRig(t)
		request, config := r.attached("cat; exec >&- 2>&-; "+until("end"), nil) // without input, cat reads /dev/null
		r.createAndStart(request)
		c := r.connect(config)
		r.await("the log is complete", func() bool { return isClosed(r.containers["c"].output.complete) })
		<-r.brief().Done()
		same(t, "the output has ended", isClosed(c.ended), false)
		r.write("end", "")
		same(t, "the output is complete", c.complete(), true)
	})
	t.Run("not before the last writer has gone", func(t *testing.T) {
		r := newRig(t)
		request, config := r.attached("("+until("end")+"echo last words) &", nil)
		r.createAndStart(request)
		c := r.connect(config)
		r.wait("c", "")
		r.containers["c"].abandon()
		<-r.brief().Done()
		r.write("end", "")
		same(t, "the output", []any{c.complete(), c.got(taskstream.Stdout)}, []any{true, "last words\n"})
	})
	t.Run("never if the command has not begun", func(t *testing.T) {
		r := newRig(t)
		request, config := r.attached("", nil)
		result(r.Create(r.ctx(), request))
		c := r.connect(config)
		same(t, "Delete, and the output is complete", []any{r.remove("c", ""), c.complete()}, []any{codes.OK, false})
	})
	t.Run("also if the command exits before Start returns", func(t *testing.T) {
		r := newRig(t)
		request, config := r.attached("", nil)
		result(r.Create(r.ctx(), request))
		c := r.connect(config)
		r.write("start.hook", "echo >$id/gate; "+until("go")+"exit 0")
		started := background(t, func() (any, error) { return r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}) })
		r.finish("c")
		<-r.brief().Done()
		r.write("go", "")
		same(t, "Start, and the output is complete", []any{started(), c.complete()}, []any{nil, true})
	})
}

// TestOutputThatNeverEnds lets a process outside the container keep its pipes open. That holds up neither Delete nor the client
// forever, and the client must not take its output for complete. The test sleeps for lastOutputTimeout.
func TestOutputThatNeverEnds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	request, config := r.attached("sleep 1000 & echo $! >c/holder", nil)
	r.createAndStart(request)
	r.run("plain", "sleep 1000 & echo $! >plain/holder")
	for _, id := range []string{"c", "plain"} {
		r.wait(id, "")
		defer syscall.Kill(r.readPID(id+"/holder"), syscall.SIGKILL)
	}
	c, plain := r.connect(config), r.containers["plain"]
	r.containers["c"].abandon()
	deleted := background(t, func() (any, error) { return r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: "plain"}) })
	same(t, "Delete, and the output is complete", []any{deleted(), c.complete()}, []any{nil, false})
	r.await("the stream has ended", func() bool { return r.host.streams.Load() == 0 })
	r.await("the log is closed", func() bool { return isClosed(plain.output.complete) })
}

// TestFloodThatNeverEnds is like TestOutputThatNeverEnds for a process that has filled the window of an absent client.
func TestFloodThatNeverEnds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	request, _ := r.attached(fmt.Sprintf("head -c %d /dev/zero &", floodBytes), func(s *Stream) { s.Patience = time.Hour })
	r.createAndStart(request)
	r.wait("c", "")
	r.containers["c"].abandon()
	r.await("the stream has ended", func() bool { return r.host.streams.Load() == 0 })
}

// TestIncompleteInput checks that a container never takes a part of its input for the whole.
func TestIncompleteInput(t *testing.T) {
	sendPart := func(r *rig) *client {
		request, config := r.attached("exec cat", withInput)
		r.createAndStart(request)
		c := r.connect(config)
		c.send(taskstream.Stdin, "part")
		r.await("the container reads", func() bool { return r.read("c/stdout") == "part" })
		return c
	}
	t.Run("the client leaves", func(t *testing.T) {
		r := newRig(t)
		sendPart(r).Close()
		same(t, "Wait", codeOf(r.Wait(r.brief(), &taskapi.WaitRequest{ID: "c"})), codes.DeadlineExceeded)
	})
	for part, length := range map[string]int{"header": 1, "data": 4} {
		t.Run("the input ends within a record's "+part, func(t *testing.T) {
			r := newRig(t)
			c := sendPart(r)
			result(c.Write(taskstream.Record(taskstream.Stdin, []byte("cut"))[:length]))
			c.CloseWrite()
			r.finish("c")
			same(t, "the exit code, and the reason in the log", []any{r.wait("c", ""), strings.Contains(r.read("c/stderr"), "input was cut off")},
				[]any{uint32(137), true})
		})
	}
	t.Run("the client never comes", func(t *testing.T) {
		r := newRig(t)
		request, _ := r.attached("", func(s *Stream) { s.Input, s.Patience = true, looks*time.Millisecond })
		result(r.Create(r.ctx(), request))
		r.finish("c")
		same(t, "the exit code, and the reason in the log", []any{r.wait("c", ""), strings.Contains(r.read("c/stderr"), "has been silent")},
			[]any{uint32(137), true})
		r.await("the holder of stdin has ended", func() bool { return len(ownChildren(logger.HolderName)) == 0 })
	})
}

func TestKillDoesNotWaitForLog(t *testing.T) {
	t.Parallel()
	unread, log, err := os.Pipe()
	check(t, err)
	defer unread.Close()
	defer log.Close()
	check(t, control(log, func(fd int) error {
		for {
			if _, err := unix.Write(fd, make([]byte, 4<<10)); err != nil {
				return nil // the pipe is full
			}
		}
	}))
	var killed atomic.Bool
	go (&stream{toLog: [2]*os.File{1: log}}).killFor(streamTarget{kill: func() { killed.Store(true) }}, "of a test")
	testenv.Until(t, "the container is killed", killed.Load)
}

// TestAttachedTerminal checks that a client sets the size of a terminal, and types only if it was asked to.
func TestAttachedTerminal(t *testing.T) {
	for _, input := range []bool{true, false} {
		r := newRig(t)
		request, config := r.attached(until("never"), func(s *Stream) { s.Input = input })
		request.Terminal = true
		created := background(t, func() (any, error) { return r.Create(r.ctx(), request) })
		terminal := r.sendTerminal(1, true)
		check(t, created())
		c := r.connect(config)
		c.send(taskstream.Stdin, "typed\n")
		c.send(taskstream.Resize, "\x00\x50\x00\x18")
		c.send(99, "size") // a record of a later release
		c.CloseWrite()
		<-r.brief().Done()
		r.await("the terminal has 80 columns and 24 rows", func() (has bool) {
			check(t, control(terminal, func(fd int) error {
				has = *result(unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ)) == unix.Winsize{Row: 24, Col: 80}
				return nil
			}))
			return has
		})
		screen := ""
		if input {
			screen = "typed\r\n"
			r.await("the echo", func() bool { return c.got(taskstream.Stdout) == screen })
		}
		result(terminal.WriteString("shown")) // The end of the input has not closed the terminal.
		r.await("the output", func() bool { return strings.Contains(c.got(taskstream.Stdout), "shown") })
		same(t, "the screen", c.got(taskstream.Stdout), screen+"shown")
	}
}

func TestFailedCreateWithStream(t *testing.T) {
	r := newRig(t)
	request, config := r.attached("", withInput)
	r.write("create.hook", "exit 1")
	same(t, "Create", codeOf(r.Create(r.ctx(), request)), codes.Unknown)
	same(t, "the sockets and the streams that are left",
		[]any{len(result(os.ReadDir(filepath.Dir(config.Socket)))), r.host.streams.Load()}, []any{0, int32(0)})
	r.await("the holder of stdin has ended", func() bool { return len(ownChildren(logger.HolderName)) == 0 })

	r.write("create.hook", "")
	request, _ = r.attached("", nil)
	request.Rootfs = []*types.Mount{{Type: "unknown"}}
	same(t, "Create without a root file system", codeOf(r.Create(r.ctx(), request)), codes.Unknown)
	for _, socket := range []string{r.path("missing/s/socket"), r.path("missing/socket")} { // the shim can't listen, or can't rename
		request, _ = r.attached("", func(s *Stream) { s.Socket = socket })
		same(t, "Create with the socket "+socket, []any{codeOf(r.Create(r.ctx(), request)), r.has("socket")}, []any{codes.Unknown, false})
	}
	r.wantNoFiles()
}

// TestStreamsDirectory checks that a client reaches only the stream that it names, and what happens to the sockets of dead shims.
func TestStreamsDirectory(t *testing.T) {
	streams := openTestStreams(t)
	dir := streams.dir.Name()
	listen := func(tenant, name string) *stream {
		s := result(newStream(*result(streams.New(tenant, name, false /* input */))))
		t.Cleanup(s.close)
		return s
	}
	die := func(s *stream) {
		s.markEnded()
		syscall.ForkLock.RLock() // A child that is being started would have the socket too.
		defer syscall.ForkLock.RUnlock()
		check(t, s.listener.Close())
	}
	same(t, "the mode of the directory", result(os.Stat(dir)).Mode().Perm(), os.FileMode(0o700))

	job := listen("ann", "job")
	listen("ann", "other")
	for _, name := range []string{"jo", "ann", "*", ""} {
		_, err := streams.Dial(name)
		same(t, "the stream "+name+" is missing", errors.Is(err, errs.NotFound), true)
	}
	earlier := job.Socket[:len(job.Socket)-8] + "00000000" // an earlier attempt at the same container, which Dial finds first
	die(result(newStream(Stream{Socket: earlier})))
	conn := result(streams.Dial("job"))
	defer conn.Close()
	check(t, job.listener.SetDeadline(time.Now().Add(time.Minute)))
	check(t, result(job.listener.Accept()).Close())
	same(t, "the files after Dial", len(result(os.ReadDir(dir))), 2)

	die(listen("bob", "dead"))
	check(t, os.Symlink("missing", filepath.Join(dir, "orphan"+endedSuffix)))
	check(t, result(OpenStreams(dir)).dir.Close())
	probe := result(job.listener.Accept())
	defer probe.Close()
	check(t, probe.SetDeadline(time.Now().Add(time.Minute)))
	same(t, "what the agent's check sends before it hangs up", len(result(io.ReadAll(probe))), 0)
	same(t, "the files after a restart of the agent", len(result(os.ReadDir(dir))), 2)

	for range MaxEndedStreams {
		listen("ann", "running")
	}
	listen("ann", "running streams have no limit")

	job.close()
	check(t, background(t, func() (any, error) { job.accept(); return nil, nil })()) // it ends with its stream

	check(t, os.RemoveAll(dir))
	_, newErr := streams.New("ann", "job", false /* input */)
	_, dialErr := streams.Dial("job")
	same(t, "without the directory: New fails, the stream is known to be gone, and the agent counts as running",
		[]bool{newErr != nil, errors.Is(dialErr, errs.NotFound), agentRuns(dir)}, []bool{true, false, true})
}
