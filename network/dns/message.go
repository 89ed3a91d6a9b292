package dns

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	wire "github.com/miekg/dns"

	"mezzo/network/dns/zone"
)

const (
	// ttl is how long a client may cache an answer of the cluster, or the lack of one, in seconds.
	ttl = 5
	// maxUDPSize bounds a message over UDP, in bytes. It needs no fragments on any usual link (DNS Flag Day 2020).
	maxUDPSize = 1232
	// maxRecords bounds the answers in a response. That many addresses fit into a message over TCP.
	maxRecords = 4000
	// minRecordSize is the length of the shortest answer, in bytes. It bounds how many answers fit into a message.
	minRecordSize = 16
	// headerSize is the length of a message's header, in bytes.
	headerSize = 12
)

// respond parses a query and returns its response. The response is nil if the query must be forwarded.
// Both are nil if the packet deserves no response. The caller must have the turn of the client's account.
func (s *Server) respond(c client, known bool, packet []byte, size func(*wire.Msg) int) (q, response *wire.Msg) {
	q = new(wire.Msg)
	if len(packet) > maxUDPSize { // names in records can unpack to 500 times their size, and no resolver sends that much
		packet = packet[:headerSize] // this has no question, so the response is FORMERR
	}
	err := q.Unpack(packet)
	if len(packet) < headerSize || q.Response {
		return nil, nil
	}
	switch {
	case err != nil || len(q.Question) != 1:
		q = &wire.Msg{MsgHdr: q.MsgHdr}
		return q, reply(q, wire.RcodeFormatError)
	case q.Opcode != wire.OpcodeQuery:
		return q, reply(q, wire.RcodeNotImplemented)
	case q.IsEdns0() != nil && q.IsEdns0().Version() != 0:
		return q, reply(q, wire.RcodeBadVers)
	}
	question := q.Question[0]
	// The site's servers may trust the agent's address with a transfer of their zones.
	if !known || question.Qclass != wire.ClassINET || question.Qtype == wire.TypeAXFR || question.Qtype == wire.TypeIXFR {
		return q, reply(q, wire.RcodeRefused)
	}
	s.mu.Lock()
	part := s.zone.For(c.Client)
	s.mu.Unlock()
	a := part.Lookup(c.Client, strings.ToLower(strings.TrimSuffix(question.Name, ".")))
	if !a.Exists && (a.Authority == "" || isBelowMesos(q)) {
		if c.Confined { // A query can carry data to the owner of a domain. Docker gives the same code.
			return q, reply(q, wire.RcodeServerFailure)
		}
		return q, nil
	}
	return q, answer(q, a, s.turn.Add(1), min(size(q)/minRecordSize, maxRecords))
}

func isBelowMesos(q *wire.Msg) bool {
	return strings.HasSuffix(strings.ToLower(q.Question[0].Name), "."+zone.MesosDomain+".")
}

// forward returns the response of the host's resolvers. They may include Mesos-DNS, which knows the tasks on the host's
// network. If they lack one of its names too, the response is the agent's own, which clients cache only briefly.
func (s *Server) forward(ctx context.Context, q *wire.Msg) *wire.Msg {
	m := s.forwarder.forward(ctx, q)
	if m.Rcode != wire.RcodeSuccess && isBelowMesos(q) {
		return answer(q, zone.Answer{Authority: zone.MesosDomain}, 0, 0)
	}
	return m
}

// reply returns a response to q without records.
func reply(q *wire.Msg, code int) *wire.Msg {
	m := new(wire.Msg).SetRcode(q, code)
	m.RecursionAvailable = true
	return m
}

// answer returns the response for a name of the cluster. turn selects the first record, because most
// clients use only that one. most limits the records of each kind.
func answer(q *wire.Msg, a zone.Answer, turn uint32, most int) *wire.Msg {
	m := reply(q, wire.RcodeSuccess)
	m.Authoritative = true
	name, kind := q.Question[0].Name, q.Question[0].Qtype
	wants := func(t uint16) bool { return kind == t || kind == wire.TypeANY }
	first := turn
	if own, ok := slices.BinarySearchFunc(a.Addresses, a.Own, netip.Addr.Compare); ok {
		first = uint32(own)
	}
	for _, addr := range rotate(a.Addresses, first, most) {
		if rr := addressRecord(name, addr); wants(rr.Header().Rrtype) {
			m.Answer = append(m.Answer, rr)
		}
	}
	if wants(wire.TypeSRV) {
		listed := make(map[string]bool)
		for _, t := range rotate(a.Targets, turn, most) {
			m.Answer = append(m.Answer, &wire.SRV{Hdr: header(name, wire.TypeSRV), Weight: 1, Port: t.Port, Target: t.Host + "."})
			if !listed[t.Host] && t.Address.IsValid() {
				m.Extra = append(m.Extra, addressRecord(t.Host+".", t.Address))
			}
			listed[t.Host] = true
		}
	}
	if wants(wire.TypePTR) && a.Name != "" {
		m.Answer = append(m.Answer, &wire.PTR{Hdr: header(name, wire.TypePTR), Ptr: a.Name + "."})
	}
	if len(m.Answer) > 0 {
		return m
	}
	// A name that exists must never get NXDOMAIN: musl would discard its A records because of the AAAA query.
	isApex := strings.EqualFold(name, a.Authority+".")
	if !a.Exists && !isApex {
		m.Rcode = wire.RcodeNameError
	}
	if a.Authority == "" {
		return m
	}
	soa := &wire.SOA{ // tells caches how long to remember that there is no answer (RFC 2308)
		Hdr: header(a.Authority+".", wire.TypeSOA), Ns: zone.Domain + ".", Mbox: "root." + zone.Domain + ".",
		Serial: 1, Refresh: 60, Retry: 60, Expire: 600, Minttl: ttl,
	}
	if isApex && wants(wire.TypeSOA) {
		m.Answer = []wire.RR{soa}
	} else {
		m.Ns = []wire.RR{soa}
	}
	return m
}

// rotate returns up to most elements of list, beginning at the position turn and wrapping around.
func rotate[T any](list []T, turn uint32, most int) []T {
	out := make([]T, min(len(list), most))
	for i := range out {
		out[i] = list[(uint64(turn)+uint64(i))%uint64(len(list))]
	}
	return out
}

func header(name string, kind uint16) wire.RR_Header {
	return wire.RR_Header{Name: name, Rrtype: kind, Class: wire.ClassINET, Ttl: ttl}
}

// addressRecord returns an A or AAAA record.
func addressRecord(name string, addr netip.Addr) wire.RR {
	if addr.Is4() {
		return &wire.A{Hdr: header(name, wire.TypeA), A: addr.AsSlice()}
	}
	return &wire.AAAA{Hdr: header(name, wire.TypeAAAA), AAAA: addr.AsSlice()}
}

// udpSize returns the size of the largest response to q over UDP, in bytes.
func udpSize(q *wire.Msg) int {
	if opt := q.IsEdns0(); opt != nil {
		return min(max(int(opt.UDPSize()), wire.MinMsgSize), maxUDPSize)
	}
	return wire.MinMsgSize
}

// encode returns a response to q in at most size bytes. The response has an OPT record if and only if q has
// one (RFC 6891). It is marked as truncated only if more than additional records are missing (RFC 2181, 9).
func encode(q, m *wire.Msg, size int) []byte {
	if opt := q.IsEdns0(); opt != nil {
		m.SetEdns0(maxUDPSize, opt.Do())
	}
	needed := len(m.Answer) + len(m.Ns)
	m.Truncate(size)
	m.Truncated = len(m.Answer)+len(m.Ns) < needed && size < wire.MaxMsgSize // over TCP, a client can't get more
	packet, err := m.Pack()
	if err != nil || len(packet) > size { // a resolver of the site sent something odd
		packet, _ = reply(q, wire.RcodeServerFailure).Pack()
	}
	return packet
}
