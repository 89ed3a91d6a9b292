package listeners

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/reasons"
)

func TestMissing(t *testing.T) {
	ports := []request.Port{{Port: 8080, Target: 80}, {Port: 8081, Target: 80}, {Port: 53, Target: 53, UDP: true}}
	for open, want := range map[string]string{
		"0.0.0.0:80 u0.0.0.0:53":            "",
		"[::]:80 127.0.0.1:80 u10.0.0.2:53": "",
		"":                                  "nothing listens on port 53/udp, 80",
		"0.0.0.0:80 0.0.0.0:53":             "nothing listens on port 53/udp, only on 53",
		"0.0.0.0:8000 [::]:8000 127.0.0.1:99 u0.0.0.0:53": "nothing listens on port 80, only on 8000",
		"[::1]:80 u0.0.0.0:53":                            "port 80 is open only at a loopback address; make the program listen at 0.0.0.0",
	} {
		var sockets []Socket
		for text := range strings.FieldsSeq(open) {
			addr, udp := strings.CutPrefix(text, "u")
			sockets = append(sockets, Socket{Addr: netip.MustParseAddrPort(addr), UDP: udp})
		}
		wantCode := reasons.NotListening
		if want == "" {
			wantCode = ""
		} else if strings.Contains(want, " only ") {
			wantCode = reasons.ListensElsewhere
		}
		if got, code := Missing(ports, sockets); got != want || code != wantCode {
			t.Errorf("with %q: got %q with the code %q, want %q", open, got, code, want)
		}
	}
}

// TestParseKernelTable finds a real socket in the kernel's table.
func TestParseKernelTable(t *testing.T) {
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 9)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	table, err := os.Open("/proc/net/udp")
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	want := Socket{Addr: netip.MustParseAddrPort(conn.LocalAddr().String()), UDP: true, Inode: inodeOf(t, conn)}
	if got, err := parse(table, true); err != nil || !slices.Contains(got, want) {
		t.Errorf("got %v, %v; want a list with %v", got, err, want)
	}
}

// TestAskForListeners finds a real listener, and does not mistake a connection for one.
func TestAskForListeners(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	want := Socket{Addr: netip.MustParseAddrPort(l.Addr().String()), Inode: inodeOf(t, l.(*net.TCPListener))}
	isConnection := func(s Socket) bool { return s.Addr.String() == conn.LocalAddr().String() }
	got, err := askForListeners()
	if errors.Is(err, errs.Unsupported) {
		t.Skip("the kernel lacks tcp_diag:", err)
	}
	if err != nil || !slices.Contains(got, want) || slices.ContainsFunc(got, isConnection) {
		t.Errorf("got %v, %v; want a list with %v, and without %v", got, err, l.Addr(), conn.LocalAddr())
	}
}

func inodeOf(t *testing.T, socket interface{ File() (*os.File, error) }) uint32 {
	f, err := socket.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return uint32(info.Sys().(*syscall.Stat_t).Ino)
}

func TestAskForListenersIsBounded(t *testing.T) {
	for n := range maxSockets + 1 {
		l, err := net.Listen("tcp4", netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 9, byte(n >> 8), byte(n)}), 19_999).String())
		if err != nil {
			t.Skip("the machine does not allow so many sockets:", err)
		}
		defer l.Close()
	}
	if got, err := askForListeners(); !errors.Is(err, errs.Exhausted) && !errors.Is(err, errs.Unsupported) {
		t.Errorf("got %d sockets and %v, want errs.Exhausted", len(got), err)
	}
}

// TestOnlyIPv6 looks at real sockets. Go sets IPV6_V6ONLY for "tcp6", as nginx does.
func TestOnlyIPv6(t *testing.T) {
	for _, network := range []string{"tcp", "tcp6"} {
		l, err := net.Listen(network, "[::]:0")
		if err != nil {
			t.Skip("the machine has no IPv6:", err)
		}
		defer l.Close()
		sockets, err := askForListeners()
		if err != nil {
			t.Fatal(err)
		}
		ports := []request.Port{{Target: netip.MustParseAddrPort(l.Addr().String()).Port()}}
		text, _ := Missing(ports, sockets)
		served, hidden := Ports(sockets)
		closed, port := network == "tcp6", int(ports[0].Target)
		if strings.Contains(text, "only for IPv6") != closed || slices.Contains(served, port) == closed || slices.Contains(hidden, port) != closed {
			t.Errorf("%s: got %q, the served ports %v, and the hidden ports %v", network, text, served, hidden)
		}
	}
}

func TestParseIsBounded(t *testing.T) {
	const listens = "0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 77\n"
	const connected = "1: 00000000:0051 00000000:1234 01 0:0 0:0 0 0 0 78\n"
	got, err := parse(strings.NewReader("header\n"+listens+strings.Repeat(connected, 2*maxSockets)), false)
	if want := []Socket{{Addr: netip.MustParseAddrPort("[::]:80"), Inode: 77}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("with many connections: got %v, %v; want %v", got, err, want)
	}
	if _, err := parse(strings.NewReader("header\n"+strings.Repeat(listens, maxSockets+1)), false); !errors.Is(err, errs.Exhausted) {
		t.Errorf("with many listeners: got %v, want errs.Exhausted", err)
	}
}
