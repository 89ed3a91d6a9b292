package taskstream

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/liveness"
)

// brittle is a connection that breaks after some bytes, usually within a frame.
type brittle struct {
	net.Conn
	left int
}

func (c *brittle) Write(b []byte) (int, error) {
	if len(b) > c.left {
		n, _ := c.Conn.Write(b[:c.left])
		c.Close()
		return n, io.ErrClosedPipe
	}
	c.left -= len(b)
	return c.Conn.Write(b)
}

// connect serves both ends over one connection, which breaks after limit bytes in either direction.
func connect(a, b *Pipe, limit int) (err error) {
	x, y := net.Pipe()
	var other sync.WaitGroup
	other.Go(func() { _ = b.Serve(&brittle{y, limit}) })
	defer other.Wait()
	return a.Serve(&brittle{x, limit})
}

// TestBrokenConnections checks that each byte arrives once in both directions, however often the connection breaks.
func TestBrokenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.NewChaCha8([32]byte{})
		ends := []*Pipe{NewPipe(2 * Window), NewPipe(2 * Window)}
		var all sync.WaitGroup
		for i, p := range ends {
			want := make([]byte, 3*Window+i)
			_, _ = random.Read(want)
			all.Go(func() {
				_, _ = io.Copy(p, struct{ io.Reader }{bytes.NewReader(want)})
				p.CloseWrite()
			})
			all.Go(func() {
				if got, err := io.ReadAll(ends[1-i]); err != nil || !bytes.Equal(got, want) {
					t.Errorf("got %d bytes and %v, want the %d that were written", len(got), err, len(want))
				}
			})
		}
		go func() {
			for limits := rand.New(random); connect(ends[0], ends[1], limits.IntN(Window/2)) != nil; {
			}
		}()
		all.Wait()
		ends[0].Close()
	})
}

// TestPausedReader checks that a reader that pauses stops the writer, and breaks nothing.
func TestPausedReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer, reader := NewPipe(Window), NewPipe(2*Window)
		result := make(chan error)
		go func() { result <- connect(writer, reader, 1<<30) }()
		go func() {
			for range 100 {
				_, _ = writer.Write(make([]byte, Window/10))
			}
			writer.CloseWrite()
		}()
		<-time.After(time.Hour)
		if _, blocked := writer.Activity(); !blocked {
			t.Error("the writer does not wait")
		}
		if n, err := io.Copy(io.Discard, reader); n != 100*(Window/10) || err != nil {
			t.Errorf("got %d bytes and %v", n, err)
		}
		reader.Close()
		if err := <-result; err != nil {
			t.Errorf("the connection has broken: %v", err)
		}
	})
}

// TestNoFalseEnd checks that neither a silent connection nor a peer that gives up looks like the end of the bytes.
func TestNoFalseEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer, reader := NewPipe(Window), NewPipe(Window)
		silent, _ := net.Pipe()
		if err := reader.Serve(silent); !errors.Is(err, liveness.ErrSilent) {
			t.Errorf("a silent connection has ended with %v", err)
		}
		_, _ = writer.Write([]byte("half"))
		time.AfterFunc(time.Minute, writer.Close)
		_ = connect(writer, reader, 1<<30)
		if got, err := io.ReadAll(reader); string(got) != "half" || !errors.Is(err, ErrPeerLeft) {
			t.Errorf("got %q and %v", got, err)
		}
	})
}

// TestHostilePeer checks that a frame that does not fit the stream closes it.
func TestHostilePeer(t *testing.T) {
	for name, frames := range map[string][]frame{
		"a gap":                  {{offset: 1, data: []byte("x")}},
		"a gap before the end":   {{kind: lastFrame, offset: 1}},
		"has read the unwritten": {{read: 1}},
		"ignores the window":     {{data: make([]byte, 6)}, {offset: 6, data: make([]byte, 6)}},
		"writes after its end":   {{kind: lastFrame}, {data: []byte("x")}},
		"an unknown type":        {{kind: 9}},
	} {
		var in []byte
		for _, f := range frames {
			in = append(in, encode(f)...)
		}
		p := NewPipe(10)
		_ = p.Serve(struct {
			io.ReadCloser
			io.Writer
		}{io.NopCloser(bytes.NewReader(in)), io.Discard})
		if _, err := p.Write(nil); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
