package netns

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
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

// TestStepClock checks that a step reaches the daemon of one host, also after a reboot, and no other host.
func TestStepClock(t *testing.T) {
	RunWithClocks(t, func(n *Network) {
		stepped, other := n.AddHost("stepped", 256), n.AddHost("other", 256)
		expectYear := func(h *Host, year int) {
			t.Helper()
			n.Until(fmt.Sprint("the master of ", h, " answers in the year ", year), func() bool {
				resp, err := http.Get("http://" + h.IP + ":5050/health")
				if err != nil {
					return false
				}
				defer resp.Body.Close()
				date, _ := http.ParseTime(resp.Header.Get("Date"))
				return date.Year() == year
			})
		}
		stepped.Start("master", "--insecure")
		other.Start("master", "--insecure")
		expectYear(stepped, time.Now().Year())
		stepped.StepClock(time.Until(time.Date(2070, time.June, 1, 0, 0, 0, 0, time.UTC)))
		expectYear(stepped, 2070)
		stepped.PowerOff()
		stepped.Boot()
		stepped.Start()
		expectYear(stepped, 2070)
		expectYear(other, time.Now().Year())
	})
}
