package taskstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/liveness"
)

// peer plays the other end of a connection, frame by frame.
type peer struct {
	t      *testing.T
	conn   net.Conn
	result chan error // of Serve

	mu     sync.Mutex
	frames []string // received since the last call of expect
}

// withPeer runs a test with a fake clock, and a Pipe that has greeted its peer.
func withPeer(t *testing.T, name string, test func(t *testing.T, p *Pipe, c *peer)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			p := NewPipe(Window)
			c := newPeer(t, p)
			c.expect("type 0, read 0, 0 at 0")
			test(t, p, c)
		})
	})
}

func newPeer(t *testing.T, p *Pipe) *peer {
	near, far := net.Pipe()
	t.Cleanup(func() { far.Close() })
	c := &peer{t: t, conn: far, result: make(chan error, 1)}
	go func() { c.result <- p.Serve(near) }()
	go func() {
		for header := make([]byte, headerBytes); ; {
			text := "end"
			_, err := io.ReadFull(far, header)
			if err == nil {
				n, _ := io.CopyN(io.Discard, far, int64(binary.BigEndian.Uint16(header[17:])))
				text = fmt.Sprintf("type %d, read %d, %d at %d", header[0], binary.BigEndian.Uint64(header[1:]), n, binary.BigEndian.Uint64(header[9:]))
			}
			c.mu.Lock()
			c.frames = append(c.frames, text)
			c.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return c
}

func (c *peer) send(f frame) {
	_, _ = c.conn.Write(encode(f))
	synctest.Wait()
}

// take returns the new frames, without letting time pass.
func (c *peer) take() string {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	got := strings.Join(c.frames, "; ")
	c.frames = nil
	return got
}

func (c *peer) expect(want string) {
	c.t.Helper()
	if got := c.take(); got != want {
		c.t.Errorf("the peer got %q, want %q", got, want)
	}
}

func encode(f frame) []byte {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{f.kind}, f.read), f.offset)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(f.data))), f.data...)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// TestFrames checks which frames an end sends, and that it does not wait for a heartbeat to send them.
func TestFrames(t *testing.T) {
	withPeer(t, "data, and one end", func(t *testing.T, p *Pipe, c *peer) {
		_, _ = p.Write([]byte("abc"))
		c.expect("type 0, read 0, 3 at 0")
		p.CloseWrite()
		c.expect("type 1, read 0, 0 at 3")
		if _, err := p.Write([]byte("late")); !errors.Is(err, ErrClosed) {
			t.Errorf("a write after the end: %v", err)
		}
		<-time.After(heartbeat)
		c.expect("type 0, read 0, 0 at 3")
	})
	withPeer(t, "an acknowledgement", func(_ *testing.T, p *Pipe, c *peer) {
		for offset := uint64(0); offset < ackBytes; offset += maxFrameData {
			c.send(frame{offset: offset, data: make([]byte, maxFrameData)})
		}
		_, _ = io.ReadFull(p, make([]byte, ackBytes-1))
		c.expect("")
		_, _ = p.Read(make([]byte, 1))
		c.expect(fmt.Sprintf("type 0, read %d, 0 at 0", ackBytes))
	})
	withPeer(t, "a reader waits for data", func(t *testing.T, p *Pipe, c *peer) {
		time.AfterFunc(time.Second, func() { _, _ = c.conn.Write(encode(frame{data: []byte("x")})) })
		if n, err := p.Read(make([]byte, 2)); n != 1 || err != nil {
			t.Errorf("Read returns %d and %v", n, err)
		}
	})
	withPeer(t, "a new connection replaces the old one, and repeats what is unread", func(t *testing.T, p *Pipe, c *peer) {
		_, _ = p.Write([]byte("abc"))
		c.send(frame{read: 2})
		c.send(frame{read: 1})
		c.take()
		newPeer(t, p).expect("type 0, read 0, 1 at 2")
		c.expect("end")
	})
}

// TestClosing checks when a connection ends, and what the users of a Pipe learn.
func TestClosing(t *testing.T) {
	withPeer(t, "the peer gets time to read the last frame", func(t *testing.T, p *Pipe, c *peer) {
		p.Close()
		c.expect("type 2, read 0, 0 at 0")
		c.send(frame{kind: lastFrame}) // too late
		if _, err := p.Read(nil); !errors.Is(err, ErrClosed) || !isClosed(p.Done()) {
			t.Errorf("Read returns %v; Done is closed: %t", err, isClosed(p.Done()))
		}
		<-time.After(closeTimeout)
		c.expect("end")
	})
	withPeer(t, "a peer that has sent everything needs no time", func(t *testing.T, p *Pipe, c *peer) {
		c.send(frame{kind: lastFrame})
		if !isClosed(p.Received()) {
			t.Error("Received is not closed")
		}
		p.Close()
		c.expect("type 2, read 0, 0 at 0; end")
	})
	withPeer(t, "the peer leaves", func(t *testing.T, p *Pipe, c *peer) {
		c.send(frame{kind: closeFrame})
		p.Close()
		if _, err := p.Read(nil); !errors.Is(err, ErrPeerLeft) || len(c.result) == 0 || <-c.result != nil {
			t.Errorf("Read returns %v, or Serve has not returned nil", err)
		}
	})
	withPeer(t, "the peer is silent", func(t *testing.T, _ *Pipe, c *peer) {
		start := time.Now()
		if err := <-c.result; !errors.Is(err, liveness.ErrSilent) || time.Since(start) != maxMissedHeartbeats*heartbeat {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

// TestWindow checks exactly when a writer waits, and what releases it.
func TestWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, results := NewPipe(Window), make(chan error, 1)
		_, _ = p.Write(make([]byte, Window))
		for _, release := range []func(){func() { p.Widen(1) }, p.Close} {
			go func() { _, err := p.Write([]byte("x")); results <- err }()
			synctest.Wait()
			_, before := p.Activity()
			release()
			err := <-results
			if _, after := p.Activity(); !before || after || (err != nil) != isClosed(p.Done()) {
				t.Errorf("the writer waits before: %t, and after: %t; it got %v", before, after, err)
			}
		}
	})
}

// TestFramesCutAtEveryByte checks that a reader gets io.EOF only after the whole last frame.
func TestFramesCutAtEveryByte(t *testing.T) {
	all := append(encode(frame{data: []byte("ab")}), encode(frame{kind: lastFrame, offset: 2, data: []byte("cd")})...)
	for n := range len(all) + 1 {
		p := NewPipe(len("abcd"))
		_ = p.Serve(struct {
			io.ReadCloser
			io.Writer
		}{io.NopCloser(strings.NewReader(string(all[:n]))), io.Discard})
		p.Close()
		if got, err := io.ReadAll(p); (err == nil) != (n == len(all)) || err == nil && string(got) != "abcd" {
			t.Errorf("after %d of %d bytes: got %q and %v", n, len(all), got, err)
		}
	}
}
