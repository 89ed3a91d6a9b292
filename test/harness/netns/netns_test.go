package netns

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestPowerOff checks that a host loses its processes and unsynced writes, and keeps synced ones.
func TestPowerOff(t *testing.T) {
	Run(t, func(n *Network) {
		h := n.AddHost("h", 64)
		const bootID = "cat /proc/sys/kernel/random/boot_id"
		firstBoot := h.Sh(bootID)
		sleeper := h.Spawn("sleep", "infinity")
		// Another program's sync(2) may save the second line, so try until it is lost once.
		n.Until("only the unsynced line is lost", func() bool {
			h.Sh("cd " + h.Disk + "; echo synced >file; sync file .; echo cached >>file")
			h.PowerOff()
			h.Boot()
			return h.Sh("cat "+h.Disk+"/file") == "synced\n"
		})
		n.Until("the process has ended", sleeper.Ended)
		if h.Sh(bootID) == firstBoot {
			t.Error("the host has the same boot ID after a reboot")
		}
	})
}

// TestSilentFaults checks that connections fall silent without an error, and continue after Heal.
func TestSilentFaults(t *testing.T) {
	testenv.NeedRoot(t, "creates namespaces")
	testenv.NeedProgram(t, "busybox")
	Run(t, func(n *Network) {
		h := n.AddHost("h", 64)
		h.Spawn("busybox", "nc", "-ll", "-p", "7", "-e", "cat")
		dial := func() (conn net.Conn) {
			n.Until("the echo server listens", func() bool {
				conn, _ = net.Dial("tcp", "h:7")
				return conn != nil
			})
			return conn
		}
		echo := func(conn net.Conn, timeout time.Duration) error {
			check(t, conn.SetDeadline(time.Now().Add(timeout)))
			fmt.Fprintln(conn)
			_, err := bufio.NewReader(conn).ReadString('\n')
			return err
		}
		wantSilence := func(conn net.Conn) {
			t.Helper()
			if err := echo(conn, 200*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the echo ends with %v, want a timeout", err)
			}
		}
		old := dial()
		check(t, echo(old, testenv.Timeout))
		n.BlackHole([]*Host{h}, []*Host{n.Client})
		wantSilence(old)
		fresh := dial()
		check(t, echo(fresh, testenv.Timeout))
		n.Isolate(h)
		wantSilence(fresh)
		n.Heal()
		check(t, echo(old, testenv.Timeout))
		last := dial()
		h.PowerOff()
		wantSilence(last)
	})
}
