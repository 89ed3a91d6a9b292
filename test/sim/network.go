package sim

import (
	"hash/crc32"
	"time"

	"google.golang.org/protobuf/proto"
)

// Linux repeats a lost TCP segment after minRetransmit, and then after twice the time before, up to maxRetransmit.
const (
	minRetransmit = 200 * time.Millisecond
	maxRetransmit = 2 * time.Minute
)

// reaches reports whether packets from m arrive at another machine.
func (m *machine) reaches(to *machine) bool {
	return m.faults.off == 0 && to.faults.off == 0 && m.faults.cut[to.index] == 0
}

// talksTo reports whether packets arrive in both directions.
func (m *machine) talksTo(other *machine) bool { return m.reaches(other) && other.reaches(m) }

// latency returns how long a packet from m takes.
func (m *machine) latency() time.Duration {
	if m.chance.oneIn(50) {
		return m.chance.between(time.Millisecond, 100*time.Millisecond)
	}
	return 100*time.Microsecond + time.Duration(m.chance.Int64N(int64(time.Millisecond)))
}

// socket is one end of a TCP connection. Messages arrive in order or not at all. A message is the function that its
// receiver runs.
type socket struct {
	host   *machine
	boot   int // host.boots when it was opened
	owner  *process
	peer   *socket
	broken func() // called when the peer has closed or reset the connection
	closed bool

	unsent  []func()
	stalled bool          // a segment or its acknowledgement was lost, so nothing new is sent until it has been repeated
	arrival time.Duration // when the last message arrives
}

// connect returns the two ends of a new connection.
func connect(from, to *machine, client, server *process) (*socket, *socket) {
	a, b := &socket{host: from, boot: from.boots, owner: client}, &socket{host: to, boot: to.boots, owner: server}
	a.peer, b.peer = b, a
	for _, s := range []*socket{a, b} {
		s.host.sockets = append(s.host.sockets, s)
	}
	return a, b
}

func (s *socket) send(receive func()) {
	if s.closed {
		return
	}
	s.unsent = append(s.unsent, receive)
	if !s.stalled {
		s.transmit()
	}
}

// close tells the peer, after the messages that were sent before.
func (s *socket) close() {
	s.send(s.peer.abort)
	s.closed = true
}

func (s *socket) abort() {
	s.closed = true
	s.broken()
}

func (s *socket) transmit() {
	peer := s.peer
	if s.host.reaches(peer.host) {
		for _, receive := range s.unsent {
			s.carry(receive)
		}
		s.unsent = s.unsent[:0]
	}
	switch {
	case !s.host.talksTo(peer.host):
		s.stalled = true
		s.retransmit(minRetransmit)
	case peer.closed && len(peer.unsent) == 0 || peer.owner.dead:
		peer.carry(s.abort) // its kernel answers with a reset
	}
}

// carry delivers a message to the peer.
func (s *socket) carry(receive func()) {
	now := s.owner.clock.elapsed
	s.arrival = max(s.arrival, now+s.host.latency())
	s.peer.owner.after(s.arrival-now, func() {
		if !s.peer.closed {
			receive()
		}
	})
}

func (s *socket) retransmit(wait time.Duration) {
	s.owner.clock.after(wait, func() {
		switch {
		case s.boot != s.host.boots:
		case s.host.talksTo(s.peer.host):
			s.stalled = false
			s.transmit()
		default:
			s.retransmit(min(2*wait, maxRetransmit))
		}
	})
}

func (w *world) marshal(m proto.Message) []byte {
	data, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(m)
	w.must(err)
	return data
}

// encode returns the bytes of a record, and adds them to the digest of the story.
func (w *world) encode(m proto.Message) []byte {
	data := w.marshal(m)
	w.record(data)
	if w.options.Verbose {
		w.logf("%T %v", m, m)
	}
	return data
}

func decode[T any, M interface {
	*T
	proto.Message
}](w *world, data []byte) M {
	m := M(new(T))
	w.must(proto.UnmarshalOptions{AllowPartial: true}.Unmarshal(data, m))
	return m
}

// transfer returns the message as its receiver gets it; see Options.Encode.
func transfer[T any, M interface {
	*T
	proto.Message
}](w *world, m M) M {
	w.record(nil)
	if w.options.Verbose {
		w.logf("%T %v", m, m)
	}
	if !w.options.Encode {
		return m
	}
	data := w.marshal(m)
	w.result.MessageDigest = crc32.Update(w.result.MessageDigest, crc32.IEEETable, data)
	return decode[T, M](w, data)
}
