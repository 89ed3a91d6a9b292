package sitenet

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/network/nettest"
)

// TestNetworks gives a machine one sign of each kind, each in another /16.
func TestNetworks(t *testing.T) {
	testenv.NeedRoot(t, "creates namespaces")
	testenv.NeedProgram(t, "ip")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	space, err := nettest.New()
	check(err)
	defer space.Close()
	router, err := nettest.New()
	check(err)
	defer router.Close()
	_, err = space.Shell(`ip link set lo up; ip link add eth0 up type veth peer eth0 netns ` + router.Path() + `
		ip addr add 10.1.0.5/24 dev eth0; ip route add 10.2.3.0/24 dev eth0 table 7; ip route add 0.0.0.0/1 via 10.3.0.1 dev eth0 onlink
		ip route add blackhole 10.65.0.0/24 proto 109 metric 1000; ip route add 10.65.0.0/24 dev eth0 proto 109`)
	check(err)
	_, err = router.Shell(`ip link set lo up; ip link set eth0 up
		for a in 10.3.0.1 10.4.0.9 10.65.0.1; do ip addr add $a/8 dev eth0; done`)
	check(err)
	var server net.Listener
	check(router.Do(func() (err error) { server, err = net.Listen("tcp4", ":80"); return err }))
	defer server.Close()
	var got []netip.Prefix
	check(space.Do(func() error {
		// Only this thread sees the files of systemd-resolved.
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return err
		}
		for _, step := range []func() error{
			func() error { return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") },
			func() error { return unix.Mount("etc", "/etc", "tmpfs", 0, "") },
			func() error { return unix.Mount("run", "/run", "tmpfs", 0, "") },
			func() error { return os.MkdirAll("/run/systemd/resolve", 0o755) },
			func() error {
				return os.WriteFile("/etc/resolv.conf", []byte("nameserver 127.0.0.53\nnameserver 10.6.0.2\n"), 0o644)
			},
			func() error {
				return os.WriteFile("/run/systemd/resolve/resolv.conf", []byte("nameserver 10.7.0.2\n"), 0o644)
			},
		} {
			if err := step(); err != nil {
				return err
			}
		}
		for _, peer := range []string{"10.4.0.9", "10.65.0.1"} { // the second is a task
			conn, err := net.Dial("tcp4", peer+":80")
			if err != nil {
				return err
			}
			defer conn.Close()
		}
		got, err = Networks()
		return err
	}))
	slices.SortFunc(got, netip.Prefix.Compare)
	got = slices.DeleteFunc(got, func(p netip.Prefix) bool { return p.Addr().IsLoopback() })
	if want := "[10.1.0.0/16 10.2.0.0/16 10.3.0.0/16 10.4.0.0/16 10.6.0.0/16 10.7.0.0/16]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
