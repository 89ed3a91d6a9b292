package shim

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/taskstream"
)

// supervised is a stream of which only supervise runs, with a fake clock. The expected times come from the comments of Stream.Patience
// and agentPatience.
type supervised struct {
	*stream
	t      *testing.T
	agent  *Streams
	client *taskstream.Pipe
	exited chan struct{}
	kills  atomic.Int32
	done   chan struct{} // closed when supervise has returned
}

const (
	testPatience = 2 * time.Minute
	// slack covers the ticks and the heartbeats by which a stream measures silence.
	slack = testPatience / 10
)

func whileSupervised(t *testing.T, name string, input bool, test func(s *supervised)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &supervised{
				t: t, agent: result(OpenStreams(t.TempDir())), client: taskstream.NewPipe(taskstream.MaxUnreadInput),
				exited: make(chan struct{}), done: make(chan struct{}),
			}
			s.stream = &stream{Stream: *result(s.agent.New("team", "job", input)), pipe: taskstream.NewPipe(taskstream.MaxUnreadInput)}
			s.Patience = testPatience
			go func() {
				defer close(s.done)
				s.supervise(streamTarget{exited: s.exited, kill: func() { s.kills.Add(1) }})
			}()
			defer func() {
				s.pipe.Close()
				s.client.Close()
				if !isClosed(s.exited) {
					close(s.exited)
				}
				<-time.After(time.Minute) // for the end of the connections
				s.agent.dir.Close()
			}()
			test(s)
		})
	})
}

// connect connects the client, which sends heartbeats and reads nothing. It returns the function that breaks the connection.
func (s *supervised) connect() (disconnect func() error) {
	near, far := net.Pipe()
	go func() { _ = s.pipe.Serve(near) }()
	go func() { _ = s.client.Serve(far) }()
	synctest.Wait()
	return near.Close
}

// block makes the container wait for the client.
func (s *supervised) block() {
	result(s.pipe.Write(make([]byte, taskstream.Window)))
	go func() { _, _ = s.pipe.Write([]byte("more")) }()
}

// after lets time pass, and checks what the stream has done since its start.
func (s *supervised) after(d time.Duration, want string) {
	s.t.Helper()
	<-time.After(d)
	synctest.Wait()
	got := ""
	for range s.kills.Load() {
		got += "kills, "
	}
	switch {
	case isClosed(s.done):
		got += "ends"
	case isClosed(s.pipe.Done()):
		got += "drops the client"
	default:
		got += "waits"
	}
	if got != want {
		s.t.Fatalf("after %v, the stream %s; want: %s", d, got, want)
	}
}

func TestSilentClient(t *testing.T) {
	whileSupervised(t, "may come back to a container that it does not block", false /* input */, func(s *supervised) {
		s.after(3*testPatience, "waits")
	})
	whileSupervised(t, "stops blocking the container", false /* input */, func(s *supervised) {
		s.block()
		s.after(testPatience-slack, "waits")
		s.after(2*slack, "drops the client")
		close(s.exited)
		s.after(0, "ends")
	})
	whileSupervised(t, "has its container killed once if input is missing", true /* input */, func(s *supervised) {
		s.after(testPatience-slack, "waits")
		s.after(2*slack, "kills, waits")
		s.after(testPatience, "kills, waits")
	})
	whileSupervised(t, "has no container killed after the end of its input", true /* input */, func(s *supervised) {
		s.client.CloseWrite()
		check(s.t, s.connect()())
		s.after(3*testPatience, "waits")
	})
	whileSupervised(t, "stops holding the shim after the exit", true /* input */, func(s *supervised) {
		ended := func() bool { _, err := os.Readlink(s.Socket + endedSuffix); return err == nil }
		s.after(0, "waits")
		same(s.t, "a running container counts as ended", ended(), false)
		close(s.exited)
		s.after(testPatience-slack, "waits")
		same(s.t, "an exited container counts as ended", ended(), true)
		s.after(2*slack, "ends")
	})
}

func TestCutRecord(t *testing.T) {
	for input, want := range map[bool]string{true: "kills, waits", false: "waits"} {
		whileSupervised(t, fmt.Sprint("with input: ", input), input, func(s *supervised) {
			result(s.client.Write([]byte{byte(taskstream.Resize)}))
			s.client.CloseWrite()
			s.connect()
			s.copyInput(streamTarget{exited: s.exited, kill: func() { s.kills.Add(1) }})
			s.after(slack, want)
		})
	}
}

func TestSlowClient(t *testing.T) {
	whileSupervised(t, "has no time limit while it sends heartbeats", true /* input */, func(s *supervised) {
		s.block()
		s.connect()
		s.after(3*testPatience, "waits")
		close(s.exited)
		s.after(3*testPatience, "waits")
		s.client.Close()
		s.after(0, "ends")
	})
	whileSupervised(t, "gets the whole time again after each contact", true /* input */, func(s *supervised) {
		for range 3 {
			s.after(testPatience-slack, "waits")
			check(s.t, s.connect()())
		}
		s.after(testPatience+slack, "kills, waits")
	})
}

func TestClientWithoutAgent(t *testing.T) {
	stopAgent := func(s *supervised) {
		syscall.ForkLock.RLock() // A child that is being started would have the agent's lock too.
		defer syscall.ForkLock.RUnlock()
		check(s.t, s.agent.dir.Close())
	}
	startAgent := func(s *supervised) { s.agent = result(OpenStreams(filepath.Dir(s.Socket))) }
	whileSupervised(t, "gets more time, but not forever", true /* input */, func(s *supervised) {
		stopAgent(s)
		s.after((agentPatience+1)*testPatience-slack, "waits")
		s.after(2*slack, "kills, waits")
	})
	whileSupervised(t, "gets the whole time again when the agent is back", true /* input */, func(s *supervised) {
		s.after(testPatience-slack, "waits")
		stopAgent(s)
		s.after(testPatience, "waits")
		startAgent(s)
		s.after(testPatience-slack, "waits")
		s.after(2*slack, "kills, waits")
	})
	whileSupervised(t, "outlasts a second outage after a contact", true /* input */, func(s *supervised) {
		for range 2 {
			stopAgent(s)
			s.after(agentPatience*testPatience, "waits")
			startAgent(s)
			check(s.t, s.connect()())
		}
	})
}
