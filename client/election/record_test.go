package election

// Goal: arbitrary znode contents and arbitrary bytes from a server are either parsed correctly or
// rejected. Method: table tests and fuzzing.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// TestContenders checks that contenders sorts znodes by sequence number, and drops every name that
// is not "json.info_" followed by a number from 0 to 2^31-1.
func TestContenders(t *testing.T) {
	got := contenders([]string{
		"json.info_0000000010", "log_replicas", "json.info_0000000009", "info_0000000001", "json.info_",
		"json.info_-000000001", "json.info_x", "json.info_4294967296", "json.info_2147483647",
	})
	want := []string{"json.info_0000000009", "json.info_0000000010", "json.info_2147483647"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestAddress checks recordAddress on old, new and invalid records (the JSON in a master's znode).
// An empty want means an error. 50462986 is 0x0302010a, which is 10.1.2.3 in little-endian order.
func TestAddress(t *testing.T) {
	for _, tc := range []struct{ body, want string }{
		// As Mesos 1.11 writes it.
		{`{"address":{"hostname":"m1","ip":"10.1.2.3","port":5050},"capabilities":[{"type":"AGENT_UPDATE"}],"hostname":"m1","id":"7d4e-1","ip":50462986,"pid":"master@10.1.2.3:5050","port":5050,"version":"1.11.0"}`, "10.1.2.3:5050"},
		// As Mesos wrote it before 0.24, without "address".
		{`{"hostname":"m1","id":"7d4e-1","ip":50462986,"pid":"master@10.1.2.3:5050","port":5051}`, "10.1.2.3:5051"},
		{`{"address":{"ip":"fd00::1","port":5050},"ip":0,"port":5050}`, "[fd00::1]:5050"},
		{`{"address":{"hostname":"m1","port":5052},"ip":50462986,"port":5050}`, "10.1.2.3:5052"},
		{`{"ip":50462986}`, ""},
		{`{"port":5050}`, ""},
		{`{"ip":-1,"port":5050}`, ""},
		{`{"address":{"ip":"10.1.2.3","port":65536}}`, ""},
		{`null`, ""}, {``, ""}, {`{`, ""}, {`"10.1.2.3:5050"`, ""}, {"\x00\x01", ""},
	} {
		got, err := recordAddress([]byte(tc.body))
		if got != tc.want || (err == nil) != (tc.want != "") {
			t.Errorf("%s: got %q, %v, want %q", tc.body, got, err, tc.want)
		}
		if err != nil && !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v, want errs.Invalid", tc.body, err)
		}
	}
}

// FuzzAddress checks that recordAddress returns either an IP address with a port or errs.Invalid.
func FuzzAddress(f *testing.F) {
	for _, s := range []string{`{"address":{"ip":"10.1.2.3","port":5050}}`, `{"ip":50462986,"port":5050}`, `{"ip":1e3,"port":"5"}`, "[]", ""} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		addr, err := recordAddress(body)
		if err != nil {
			if !errors.Is(err, errs.Invalid) {
				t.Fatal(err)
			}
			return
		}
		if at, err := netip.ParseAddrPort(addr); err != nil || at.Port() == 0 {
			t.Fatalf("%q: %v", addr, err)
		}
	})
}

// FuzzRecord checks that recordAddress can parse every record that encodeRecord produces.
func FuzzRecord(f *testing.F) {
	f.Add("id", uint32(50462986), uint32(5050), "10.1.2.3", int32(5050), "h")
	f.Add("", uint32(0), uint32(0), "", int32(-1), "\xff")
	f.Fuzz(func(t *testing.T, id string, ip, port uint32, addr string, addrPort int32, host string) {
		body, err := encodeRecord(&v1.MasterInfo{
			Id: proto.String(id), Ip: proto.Uint32(ip), Port: proto.Uint32(port), Hostname: proto.String(host),
			Address: &v1.Address{Ip: proto.String(addr), Port: proto.Int32(addrPort), Hostname: proto.String(host)},
		})
		if err != nil {
			if !errors.Is(err, errs.Invalid) {
				t.Fatal(err)
			}
			return
		}
		if id == "" {
			t.Fatalf("encodeRecord accepted an empty ID: %s", body)
		}
		if _, err := recordAddress(body); err != nil {
			t.Fatalf("%s: %v", body, err)
		}
	})
}

// chunkedConn is a connection that reads from r, at most n bytes at a time.
type chunkedConn struct {
	net.Conn
	r io.Reader
	n int
}

func (c *chunkedConn) Read(p []byte) (int, error) { return c.r.Read(p[:min(len(p), c.n)]) }
func (c *chunkedConn) Close() error               { return nil }

// FuzzFrames checks that frameConn passes data through unchanged up to the first invalid length, and
// reports the granted session timeout, however the data is split into reads.
func FuzzFrames(f *testing.F) {
	// A ZooKeeper server sends a greeting and then replies, each after a 4-byte length.
	greeting := binary.BigEndian.AppendUint32(nil, 37)                           // length of the rest
	greeting = append(greeting, make([]byte, 4)...)                              // protocol version
	greeting = binary.BigEndian.AppendUint32(greeting, 4000)                     // session timeout in ms
	greeting = append(greeting, make([]byte, 29)...)                             // session ID and other fields
	reply := append(binary.BigEndian.AppendUint32(nil, 16), make([]byte, 16)...) // a bare reply header
	f.Add(slices.Concat(greeting, reply, reply), 3)
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"), 100)
	f.Add(greeting[:20], 1)
	f.Fuzz(func(t *testing.T, sent []byte, n int) {
		n = max(1, min(n, 1000))
		var granted []time.Duration
		c := newFrameConn(&chunkedConn{r: bytes.NewReader(sent), n: n}, time.Hour, func(d time.Duration) { granted = append(granted, d) })
		defer c.Close()
		// Compute the expected results by parsing the whole input at once. low and high are the
		// length limits: those of the greeting for the first message, and those of a reply after it.
		var want []byte
		var wantGranted []time.Duration
		var hasBadLength bool // the input contains an invalid length
		for rest, low, high := sent, minGreeting, maxGreeting; len(rest) > 0; low, high = minFrame, maxFrame {
			if len(rest) < 4 {
				want = append(want, rest...)
				break
			}
			size := int(binary.BigEndian.Uint32(rest))
			hasBadLength = size < low || size > high
			if hasBadLength {
				break
			}
			whole := len(rest) >= 4+size
			if isGreeting := low == minGreeting; isGreeting && whole {
				if ms := int32(binary.BigEndian.Uint32(rest[8:])); ms > 0 {
					wantGranted = append(wantGranted, time.Duration(ms)*time.Millisecond)
				}
			}
			end := min(len(rest), 4+size)
			want, rest = append(want, rest[:end]...), rest[end:]
		}
		// Up to 3 bytes of an invalid length prefix may pass before it can be checked.
		got, err := io.ReadAll(c)
		if !bytes.HasPrefix(got, want) || len(got) > len(want)+3 {
			t.Fatalf("got %x, %v, want %x", got, err, want)
		}
		if hasBadLength != errors.Is(err, errs.Corrupt) {
			t.Fatalf("got %v; want errs.Corrupt: %v", err, hasBadLength)
		}
		if !slices.Equal(granted, wantGranted) {
			t.Fatalf("granted %v, want %v", granted, wantGranted)
		}
	})
}
