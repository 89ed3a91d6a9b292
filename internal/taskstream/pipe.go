package taskstream

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// Window is the number of bytes that an end may write before the other end has read them. One Write may exceed it.
const Window = 1 << 20

// The reasons for which a Pipe is closed.
var (
	ErrClosed   = errors.New("the stream is closed")
	ErrPeerLeft = errors.New("the other end has closed the stream")
	ErrProtocol = errors.New("the other end has lost its place in the stream, or has sent too much")
)

// Pipe is one end of a stream. It keeps each byte that is written until the other end has read it, and sends the byte again on each
// new connection. So a reader gets each byte once, and gets io.EOF only after the writer's CloseWrite. It is safe for concurrent use.
type Pipe struct {
	maxUnread int           // limits in.data, against a peer that ignores the window
	received  chan struct{} // closed when in.ended is set
	done      chan struct{} // closed when err is set

	mu      sync.Mutex // guards the fields below, and those of each session
	changed sync.Cond  // is signaled after any change
	out     queue      // written here, and not yet read by the peer
	in      queue      // received, and not yet read here
	extra   int        // bytes that Widen has added to the window
	waiting int        // calls of Write that wait for the peer
	frames  uint64     // counts the frames from the peer, on all connections
	err     error      // why the Pipe is closed; nil while it is open
	current *session   // the newest connection; may be nil
}

// queue is the part of one direction's bytes that an end holds.
type queue struct {
	data  bytes.Buffer
	start uint64 // the offset of the first byte of data in the whole stream
	ended bool   // no byte follows data
}

func (q *queue) end() uint64 { return q.start + uint64(q.data.Len()) }

// NewPipe returns an end without a connection. It closes itself if the peer sends more than maxUnread bytes ahead of Read.
func NewPipe(maxUnread int) *Pipe {
	p := &Pipe{maxUnread: maxUnread, received: make(chan struct{}), done: make(chan struct{})}
	p.changed.L = &p.mu
	return p
}

// change calls f while it holds p.mu, and wakes all that wait for a change.
func (p *Pipe) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

// Write appends all of b at once, so concurrent writes never mix. It first waits while the window is full.
//
// Errors: the reason for which p is closed; ErrClosed after CloseWrite.
func (p *Pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting++
	for p.err == nil && p.out.data.Len() >= Window+p.extra {
		p.changed.Wait()
	}
	p.waiting--
	switch {
	case p.err != nil:
		return 0, p.err
	case p.out.ended:
		return 0, ErrClosed
	}
	p.changed.Broadcast()
	return p.out.data.Write(b)
}

// Widen lets Write exceed the window by n bytes from now on.
func (p *Pipe) Widen(n int) { p.change(func() { p.extra = n }) }

// CloseWrite tells the peer that it has all bytes, once it has read those that were written so far.
func (p *Pipe) CloseWrite() { p.change(func() { p.out.ended = true }) }

// Read returns the next bytes from the peer, also those that arrived before p was closed.
//
// Errors: io.EOF after the peer's CloseWrite; otherwise the reason for which p is closed.
func (p *Pipe) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.in.data.Len() == 0 {
		switch {
		case p.in.ended:
			return 0, io.EOF
		case p.err != nil:
			return 0, p.err
		}
		p.changed.Wait()
	}
	n, _ := p.in.data.Read(b) // it is not empty
	p.in.start += uint64(n)
	if p.current != nil && p.owesAck(p.current) {
		p.changed.Broadcast()
	}
	return n, nil
}

// Close gives the stream up, and tells the peer if there is a connection. What the peer has not received is lost.
func (p *Pipe) Close() { p.change(func() { p.closeWith(ErrClosed) }) }

// closeWith closes p, unless it is closed already. The caller holds p.mu.
func (p *Pipe) closeWith(err error) {
	if p.err == nil {
		p.err = err
		p.out.data = bytes.Buffer{}
		close(p.done)
	}
}

// Done is closed when either end has closed the stream.
func (p *Pipe) Done() <-chan struct{} { return p.done }

// Received is closed when all bytes of the peer have arrived. Read may not have returned them yet.
func (p *Pipe) Received() <-chan struct{} { return p.received }

// Activity returns a number that grows with each sign of life from the peer, and whether a Write waits for the peer.
func (p *Pipe) Activity() (frames uint64, blocked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.frames, p.waiting > 0
}
