package taskstream

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"time"

	"mezzo/internal/liveness"
)

// The types of frames. A frame without data is a heartbeat.
const (
	dataFrame  = 0
	lastFrame  = 1 // like dataFrame, and no byte follows its data
	closeFrame = 2 // the sender has closed its Pipe
)

// frame is the unit on a connection. Its header has the type, read, offset and the length of data, all big-endian.
type frame struct {
	kind   byte
	read   uint64 // how many bytes of the other direction the sender's reader has taken
	offset uint64 // of data in the sender's direction
	data   []byte
}

const (
	headerBytes = 1 + 8 + 8 + 2
	// maxFrameData is small enough for a slow link to deliver a frame before the connection counts as silent.
	maxFrameData = 32 << 10
	// MaxFrameBytes is the size of the largest frame that the format allows.
	MaxFrameBytes = headerBytes + math.MaxUint16
	// ackBytes is how much a reader takes before it tells the peer at once, instead of with the next frame.
	ackBytes = Window / 8

	heartbeat = liveness.Suspect
	// A connection is broken after so many heartbeats without a frame from the peer. They are counted instead of time, which also
	// passes while this process is suspended.
	maxMissedHeartbeats = 5
	// closeTimeout is how long a connection stays open after a closeFrame. A reset could otherwise overtake that frame.
	closeTimeout = time.Second
)

// session is one connection of a Pipe.
type session struct {
	conn         io.ReadWriteCloser
	sent         uint64 // the offset of the next byte to send
	acknowledged uint64 // frame.read of the latest frame that was sent
	sentLast     bool   // the lastFrame was sent
	heartbeatDue bool
	err          error // why the connection has ended; nil while it works
}

// Serve carries the stream over conn, and closes conn before it returns. A later call ends an earlier one. Serve returns nil when the
// Pipe is closed. After an error, call it again with a new connection.
func (p *Pipe) Serve(conn io.ReadWriteCloser) error {
	s := &session{conn: conn, heartbeatDue: true}
	var earlier *session
	p.change(func() { earlier, p.current = p.current, s })
	if earlier != nil {
		p.end(earlier, io.ErrClosedPipe)
	}
	receiverDone := make(chan struct{})
	go func() {
		defer close(receiverDone)
		p.end(s, p.receive(s))
	}()
	go p.supervise(s, receiverDone)
	// After an error in sending, the receiver goes on: the peer's last frames may still wait in the connection.
	if p.send(s) {
		select {
		case <-p.received: // The peer sends nothing more that could cause a reset.
		case <-receiverDone:
		case <-time.After(closeTimeout):
		}
		p.end(s, ErrClosed)
	}
	<-receiverDone
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return nil
	}
	return s.err
}

// end closes the connection of s. The first reason counts.
func (p *Pipe) end(s *session, reason error) {
	p.change(func() {
		if s.err == nil {
			s.err = reason
		}
	})
	s.conn.Close()
}

// supervise asks for heartbeats, and ends s if the peer is silent.
func (p *Pipe) supervise(s *session, stop <-chan struct{}) {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	seen, _ := p.Activity()
	for missed := 0; missed < maxMissedHeartbeats; {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		p.change(func() { s.heartbeatDue = true })
		missed++
		if frames, _ := p.Activity(); frames != seen {
			seen, missed = frames, 0
		}
	}
	p.end(s, fmt.Errorf("%w for %v", liveness.ErrSilent, maxMissedHeartbeats*heartbeat))
}

// send writes frames until s ends. It returns true if it has sent a closeFrame.
func (p *Pipe) send(s *session) (closed bool) {
	var encoded []byte
	for {
		if encoded = p.nextFrame(s, encoded[:0]); encoded == nil {
			return false
		}
		if _, err := s.conn.Write(encoded); err != nil {
			return false
		}
		if encoded[0] == closeFrame {
			return true
		}
	}
}

// owesAck reports whether the peer should learn now how much was read. The caller holds p.mu.
func (p *Pipe) owesAck(s *session) bool { return p.in.start-s.acknowledged >= ackBytes }

// nextFrame waits until there is something to send, and appends that frame to b. It returns nil when s has ended.
func (p *Pipe) nextFrame(s *session, b []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; s.err == nil; p.changed.Wait() {
		s.sent = max(s.sent, p.out.start)
		f := frame{kind: closeFrame, read: p.in.start, offset: s.sent}
		if p.err == nil {
			unsent := p.out.data.Bytes()[s.sent-p.out.start:]
			f.kind, f.data = dataFrame, unsent[:min(len(unsent), maxFrameData)]
			if p.out.ended && !s.sentLast && len(f.data) == len(unsent) {
				f.kind, s.sentLast = lastFrame, true
			}
		}
		if f.kind != dataFrame || len(f.data) > 0 || s.heartbeatDue || p.owesAck(s) {
			s.sent += uint64(len(f.data))
			s.acknowledged = f.read
			s.heartbeatDue = false
			b = binary.BigEndian.AppendUint64(append(b, f.kind), f.read)
			b = binary.BigEndian.AppendUint64(b, f.offset)
			return append(binary.BigEndian.AppendUint16(b, uint16(len(f.data))), f.data...)
		}
	}
	return nil
}

// receive applies the peer's frames until the connection fails, or the peer closes the stream. It never waits for the Pipe's reader,
// so a slow reader does not stall the connection, and heartbeats go on.
func (p *Pipe) receive(s *session) error {
	var header [headerBytes]byte
	var data []byte
	for {
		if _, err := io.ReadFull(s.conn, header[:]); err != nil {
			return err
		}
		n := int(binary.BigEndian.Uint16(header[17:]))
		if n > cap(data) {
			data = make([]byte, n)
		}
		f := frame{kind: header[0], read: binary.BigEndian.Uint64(header[1:]), offset: binary.BigEndian.Uint64(header[9:]), data: data[:n]}
		if _, err := io.ReadFull(s.conn, f.data); err != nil {
			return err
		}
		var err error
		p.change(func() {
			if err = p.apply(f); err != nil {
				p.closeWith(err)
			}
		})
		if err != nil {
			return err
		}
	}
}

// apply takes a frame from the peer. An error closes the Pipe. The caller holds p.mu.
func (p *Pipe) apply(f frame) error {
	p.frames++
	switch {
	case f.kind == closeFrame:
		return ErrPeerLeft
	case p.err != nil:
		return nil
	case f.kind > closeFrame, f.read > p.out.end(), f.offset > p.in.end():
		return ErrProtocol
	}
	if f.read > p.out.start {
		p.out.data.Next(int(f.read - p.out.start))
		p.out.start = f.read
	}
	repeated := min(p.in.end()-f.offset, uint64(len(f.data))) // an earlier connection has delivered these bytes
	fresh := f.data[repeated:]
	if len(fresh) > 0 && (p.in.ended || p.in.data.Len()+len(fresh) > p.maxUnread) {
		return ErrProtocol
	}
	p.in.data.Write(fresh)
	if f.kind == lastFrame && !p.in.ended {
		p.in.ended = true
		close(p.received)
	}
	return nil
}
