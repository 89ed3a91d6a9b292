package listeners

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"mezzo/internal/setns"
	"mezzo/internal/testenv"
)

// TestCount opens each kind of socket in a new namespace.
func TestCount(t *testing.T) {
	testenv.NeedRoot(t, "it creates a network namespace")
	holder := exec.Command("sleep", "600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = holder.Process.Kill(), holder.Wait() }()
	path := fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid)
	open := func(f func() (io.Closer, error)) (socket io.Closer) {
		t.Helper()
		if err := setns.Network(path, func() (err error) {
			if err = netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err == nil {
				socket, err = f()
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { socket.Close() })
		return socket
	}
	expect := func(what string, want int) {
		t.Helper()
		if got, err := Count(path); got != want || err != nil {
			t.Errorf("%s: got %d, %v; want %d", what, got, err, want)
		}
	}
	open(func() (io.Closer, error) { return net.Listen("unix", "@local") })
	expect("a Unix socket", 0)
	udp := open(func() (io.Closer, error) { return net.ListenPacket("udp", ":53") })
	expect("a UDP socket", 1)
	udp.Close()
	server := open(func() (io.Closer, error) { return (&net.ListenConfig{}).Listen(t.Context(), "tcp4", ":80") }).(net.Listener)
	open(func() (io.Closer, error) { return net.Dial("tcp4", "127.0.0.1:80") })
	open(func() (io.Closer, error) { return server.Accept() })
	if got, err := Count(path); got < 3 || err != nil { // A listener of Multipath TCP counts twice.
		t.Errorf("a listener and both ends of a connection: got %d, %v", got, err)
	}
	server.Close()
	expect("a connection whose listener is closed", 2)
}

func TestSumProtocolsRefusesAnUnknownFormat(t *testing.T) {
	for _, table := range []string{"", "protocol size sockets\nUDP 1 0\n", "protocol size sockets\nTCP 1 none\n"} {
		if got, err := sumProtocols(table); err == nil {
			t.Errorf("%q: got %d, want an error", table, got)
		}
	}
}
