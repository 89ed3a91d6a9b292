package shim

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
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
