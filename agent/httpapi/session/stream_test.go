package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/internal/liveness"
	"mezzo/internal/taskstream"
)

// streamed is a session with a stream. Its process reads up to 10 bytes of input, and then exits with 7.
type streamed struct {
	containerizer.Process
	sessions  *Sessions
	client    *taskstream.Pipe
	session   *Session
	losesCode bool

	input    string // valid after ended
	inputErr error  // nil if the process has seen the end of its input
	size     containerizer.Window
	ended    chan struct{}
}

func (s *streamed) Wait(context.Context) (int, bool, error) {
	<-s.ended
	return 7, s.losesCode, nil
}
func (s *streamed) Resize(_ context.Context, w containerizer.Window) error { s.size = w; return nil }
func (*streamed) Close(context.Context) error                              { return nil }

func withStream(t *testing.T, input bool, test func(*testing.T, *streamed)) {
	synctest.Test(t, func(t *testing.T) {
		s := &streamed{client: taskstream.NewPipe(taskstream.Window), ended: make(chan struct{})}
		s.sessions = New(func(_ context.Context, _ ids.ContainerID, _ containerizer.ExecSpec, streams containerizer.Streams) (
			containerizer.Process, error,
		) {
			go func() {
				defer close(s.ended)
				data, err := io.ReadAll(io.LimitReader(streams.Stdin, 10))
				s.input, s.inputErr = string(data), err
			}()
			return s, nil
		})
		serve, err := s.sessions.LaunchStream("ann", "key", input, func() (_ *Session, err error) {
			s.session, _, err = s.sessions.Launch(t.Context(), "ann", "id", "task", containerizer.ExecSpec{})
			return s.session, err
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			serve(t.Context())
			_ = s.session.Close(t.Context())
		}()
		test(t, s)
		s.client.Close()
		<-time.After(time.Hour)
	})
}

// finish connects the client, and returns its records and how they end.
func (s *streamed) finish(t *testing.T) (got string) {
	conn, err := s.sessions.Dial("ann", "key")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.client.Serve(conn) }()
	err = taskstream.ReadRecords(s.client, func(kind taskstream.Kind, data []byte) error {
		got += fmt.Sprintf("%v %v ", kind, data)
		return nil
	})
	<-s.ended
	return got + fmt.Sprint(err)
}

// TestInputCutAtEveryByte lets the client stop after each byte of its records. The process may see the end of its input only if the
// client has ended it, and not within a record.
func TestInputCutAtEveryByte(t *testing.T) {
	empty, first := []byte{byte(taskstream.Stdin), 0, 0}, taskstream.Record(taskstream.Stdin, []byte("one"))
	all := slices.Concat(empty, first, taskstream.Record(taskstream.Stdin, []byte("two")))
	complete := map[int]string{0: "", len(empty): "", len(empty) + len(first): "one", len(all): "onetwo"}
	for n := range len(all) + 1 {
		for _, ends := range []bool{true, false} {
			withStream(t, true /* input */, func(t *testing.T, s *streamed) {
				_, _ = s.client.Write(all[:n])
				if ends {
					s.client.CloseWrite()
				} else {
					time.AfterFunc(time.Second, s.client.Close)
				}
				got := s.finish(t)
				want, isComplete := complete[n]
				isComplete = isComplete && ends
				if (s.inputErr == nil) != isComplete || (got == "4 [7] <nil>") != isComplete || isComplete && s.input != want {
					t.Errorf("%d bytes, ended: %t: the process got %q and %v, and the client %s", n, ends, s.input, s.inputErr, got)
				}
			})
		}
	}
}

// TestStreamWithoutInput checks that a client without the permission for input can only set the window's size.
func TestStreamWithoutInput(t *testing.T) {
	withStream(t, false /* input */, func(t *testing.T, s *streamed) {
		if got := s.finish(t); got != "4 [7] <nil>" || s.inputErr != nil {
			t.Errorf("the client got %s, and the process %v", got, s.inputErr)
		}
		_, _ = s.client.Write(slices.Concat(taskstream.Record(taskstream.Stdin, []byte("x")),
			taskstream.Record(taskstream.Resize, []byte{0, 80, 0, 24}), taskstream.Record(taskstream.Resize, []byte{1})))
		if synctest.Wait(); s.size != (containerizer.Window{Columns: 80, Rows: 24}) {
			t.Errorf("the window is %+v", s.size)
		}
	})
}

// TestUnreadInput checks that a process may exit before the end of its input, as head does, and that unknown records are skipped.
func TestUnreadInput(t *testing.T) {
	withStream(t, true /* input */, func(t *testing.T, s *streamed) {
		_, _ = s.client.Write(append(taskstream.Record(99, []byte("size")), taskstream.Record(taskstream.Stdin, []byte("0123456789 more"))...))
		if got := s.finish(t); got != "4 [7] <nil>" || s.input != "0123456789" || s.size != (containerizer.Window{}) {
			t.Errorf("the client got %s, and the process %q and the window %+v", got, s.input, s.size)
		}
	})
}

// TestStreamOfStoppingAgent checks that the client learns at once that its command is lost.
func TestStreamOfStoppingAgent(t *testing.T) {
	withStream(t, true /* input */, func(t *testing.T, s *streamed) {
		time.AfterFunc(time.Second, func() { s.sessions.Close(t.Context()) })
		if got := s.finish(t); got != taskstream.ErrPeerLeft.Error() || s.inputErr == nil {
			t.Errorf("the client got %s, and the process %v", got, s.inputErr)
		}
	})
}

func TestStreamWithLostExitCode(t *testing.T) {
	withStream(t, true /* input */, func(t *testing.T, s *streamed) {
		s.losesCode = true
		s.client.CloseWrite()
		if got := s.finish(t); got != "<nil>" {
			t.Errorf("the client got %s", got)
		}
	})
}

// TestClientNeverConnects checks that the process is killed then, and that its key is free again, also after a failed launch.
func TestClientNeverConnects(t *testing.T) {
	withStream(t, true /* input */, func(t *testing.T, s *streamed) {
		launch := func() error {
			_, err := s.sessions.LaunchStream("ann", "key", true, func() (*Session, error) { return nil, errs.NotFound })
			return err
		}
		start, early := time.Now(), launch()
		<-s.ended
		if s.inputErr == nil || time.Since(start) != liveness.CallTimeout {
			t.Errorf("the process got %v after %v", s.inputErr, time.Since(start))
		}
		if late, again := launch(), launch(); !errors.Is(early, errs.Exists) || !errors.Is(late, errs.NotFound) || !errors.Is(again, errs.NotFound) {
			t.Errorf("launches with the same key: %v, %v and %v", early, late, again)
		}
	})
}
