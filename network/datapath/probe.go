package datapath

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// Probe sends a small and a full-sized ping through the tunnel to each peer's subnet, and waits until all are
// answered or the timeout has passed. If mtu is 0, it sends only the small one, which then counts as full-sized.
// It may run concurrently with anything else.
func Probe(ctx context.Context, own netip.Prefix, peers []netip.Prefix, mtu int, timeout time.Duration,
) (map[netip.Prefix]wiring.Echo, error) {
	conn, err := net.ListenIP("ip4:icmp", &net.IPAddr{IP: wiring.HostAddress(own).AsSlice()})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	// The large ping must not be split, whatever the kernel has learned about the path.
	controlErr := raw.Control(func(fd uintptr) {
		err = errors.Join(unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE),
			unix.SetsockoptInt(int(fd), unix.SOL_RAW, unix.ICMP_FILTER, ^(1<<ipv4.ICMPTypeEchoReply))) // other pings would fill the socket
	})
	if err := errors.Join(err, controlErr); err != nil {
		return nil, err
	}
	const headers = 28 // IP and ICMP
	small := []byte(rand.Text())
	full := append(bytes.Clone(small), make([]byte, max(0, mtu-headers-len(small)))...)
	results := map[netip.Prefix]wiring.Echo{}
	for _, peer := range peers {
		results[peer] = wiring.NoEcho
		for _, data := range slices.CompactFunc([][]byte{small, full}, bytes.Equal) {
			ping, _ := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Data: data}}).Marshal(nil) // fails only for other types
			_, _ = conn.WriteToIP(ping, &net.IPAddr{IP: wiring.HostAddress(peer).AsSlice()})               // it then gets no answer
		}
	}
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	buffer := make([]byte, headers+len(full))
	extended := false
	for waiting := len(results); waiting > 0; {
		n, from, err := conn.ReadFromIP(buffer)
		if os.IsTimeout(err) && !extended && hasPacket(raw) { // this process was late, not the answer
			extended = true
			_ = conn.SetReadDeadline(time.Now().Add(timeout))
			continue
		}
		if err != nil {
			break
		}
		peer := netip.PrefixFrom(address(from.IP), own.Bits())
		known, asked := results[peer]
		isAnswer := n >= 8 && buffer[0] == byte(ipv4.ICMPTypeEchoReply) && bytes.HasPrefix(buffer[8:n], small)
		if !isAnswer || !asked || known == wiring.FullEcho {
			continue
		}
		results[peer] = wiring.SmallEcho
		if n == 8+len(full) {
			results[peer] = wiring.FullEcho
			waiting--
		}
	}
	return results, ctx.Err()
}

// hasPacket reports whether a packet waits in a socket.
func hasPacket(raw syscall.RawConn) bool {
	size := 0
	_ = raw.Control(func(fd uintptr) { size, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
	return size > 0
}
