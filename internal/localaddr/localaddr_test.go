package localaddr_test

import (
	"errors"
	"net"
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/internal/localaddr"
	"mezzo/internal/testenv"
)

func TestIs(t *testing.T) {
	testenv.NeedRoot(t, "a network namespace")
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}
	route := func(to string, r netlink.Route) error {
		_, r.Dst, _ = net.ParseCIDR(to)
		return netlink.RouteAdd(&r)
	}
	if err := errors.Join(netlink.LinkSetUp(lo),
		route("192.0.2.0/24", netlink.Route{LinkIndex: 1, Type: unix.RTN_LOCAL, Table: unix.RT_TABLE_LOCAL, Scope: netlink.SCOPE_HOST}),
		route("198.51.100.0/24", netlink.Route{Type: unix.RTN_BLACKHOLE}),
	); err != nil {
		t.Fatal(err)
	}
	for addr, want := range map[string]bool{
		"127.0.0.2": true, "::": true, "192.0.2.7": true, "::ffff:192.0.2.7": true,
		"198.51.100.1": false, "203.0.113.1": false, "2001:db8::1": false,
	} {
		if got, err := localaddr.Is(netip.MustParseAddr(addr)); got != want || err != nil {
			t.Errorf("%s: got %t, %v", addr, got, err)
		}
	}
}
