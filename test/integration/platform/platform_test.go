package platform

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/test/e2e/cluster"
	"mezzo/test/e2e/machines"
)

var (
	binFlag  = flag.String("bin", "", "mezzo for the machine's architecture; without it, no test runs")
	kindFlag = flag.String("kind", "", "the kind of the machine: arm64 or selinux")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *binFlag == "" {
		fmt.Println("this test needs a VM and a long time; `make platform-test` runs it")
		return
	}
	m.Run()
}

const image = "file:///srv/busybox.tar"

// machine runs a master and an agent.
type machine struct {
	machines.Set
	node *cluster.Node
}

func (m machine) sh(t *testing.T, script string) string {
	t.Helper()
	return m.Sh(t, m.node, script)
}

// await waits until a script succeeds.
func (m machine) await(t *testing.T, script string) {
	t.Helper()
	m.Until(t, "a script succeeds", func() error {
		_, err := m.Output(t.Context(), m.node, script)
		return err
	})
}

// install installs the program and its units. It uses no package, because the image for arm64 has no dpkg.
func (m machine) install(t *testing.T, arch string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	busybox, archive := filepath.Join(t.TempDir(), "busybox"), filepath.Join(t.TempDir(), "busybox.tar")
	must(m.node.Pull(t.Context(), "/usr/bin/busybox", busybox))
	commands := strings.Fields("cat head sh sleep tail yes")
	must(imagetest.WriteBusybox(archive, imagetest.Options{Busybox: busybox, Commands: commands, Arch: arch}))
	files := map[string]string{
		*binFlag: "/usr/bin/mezzo", archive: strings.TrimPrefix(image, "file://"),
		"../../../packaging/systemd/sysusers.conf": "/usr/lib/sysusers.d/mezzo.conf",
	}
	for pattern, dir := range map[string]string{"systemd/*.service": "/usr/lib/systemd/system", "etc/*.conf": "/etc/mezzo"} {
		found, err := filepath.Glob("../../../packaging/" + pattern)
		must(err)
		for _, file := range found {
			files[file] = filepath.Join(dir, filepath.Base(file))
		}
	}
	for from, to := range files {
		must(m.node.Push(t.Context(), from, to))
	}
	m.AllowForEmulation(t)
	m.Write(t, m.node, "/etc/mezzo/agent.conf.d/10-logs.conf", "max_log_size=1MB\n")
	m.sh(t, `if [ -e /sys/fs/selinux/enforce ]; then restorecon -RF /usr/bin/mezzo /usr/lib/systemd/system /etc/mezzo /srv; fi
		systemd-sysusers; systemctl daemon-reload`)
}

func TestPlatform(t *testing.T) {
	c := cluster.Require(t)
	m := machine{machines.Set{Cluster: c}, c.Nodes[0]}
	t.Cleanup(func() {
		if t.Failed() {
			out, _, err := m.Try(context.Background(), m.node, "journalctl -q -n 40 -u mezzo-agent; dmesg | grep avc: | tail -n 20")
			t.Logf("journal (error: %v):\n%s", err, out)
		}
	})
	if *kindFlag == "arm64" {
		m.sh(t, `test "$(uname -m)" = aarch64`)
		m.install(t, "arm64")
	} else {
		m.sh(t, `test "$(getenforce)" = Enforcing`)
		m.install(t, "amd64")
		// Follow the doctor's advice.
		m.sh(t, `programs="/usr/bin/containerd /usr/sbin/runc"; restorecon -F $programs
			mezzo doctor agent >/tmp/before || true; chcon -t bin_t $programs; mezzo doctor agent >/tmp/after || true
			grep -A4 selinux.confined /tmp/before; grep selinux.unlabeled /tmp/after; test "$(grep -c selinux.confined /tmp/after)" = 0`)
	}
	m.sh(t, "systemctl -q is-enabled mezzo-agent || mezzo init --set master.network_encryption=auto --address "+m.node.Address)
	m.await(t, "mezzo agents | grep -q ' ACTIVE'")
	t.Run("memory", m.memory)
	t.Run("cpu and output", m.cpuAndOutput)
}

// memory checks that a task is killed at its memory limit.
func (m machine) memory(t *testing.T) {
	out, code, err := m.Try(t.Context(), m.node, "mezzo run --cpus 1 --mem 32 "+image+" sh -c 'echo began; tail /dev/zero'")
	if err != nil || code != 137 || !strings.Contains(out, "began") || !strings.Contains(out, "memory limit") {
		t.Fatalf("exit code %d, error %v, want 137 and the reason:\n%s", code, err, out)
	}
	t.Log(out)
}

// cpuAndOutput checks that a task is throttled. On the way, it uses the code that each architecture has for itself: the init,
// which passes on the stop signal, and the rotation of the output in a logger.
func (m machine) cpuAndOutput(t *testing.T) {
	const command = `trap "echo stopped; exit" TERM; yes 123456789 | head -c 12000000; echo written; yes >/dev/null & yes >/dev/null & wait`
	id := m.sh(t, "mezzo run -d -q --wait 30m --cpus 0.5 --mem 64 --disk 10MiB --kill-grace 5m "+image+" "+cluster.Quote("sh", "-c", command))
	t.Cleanup(func() { _, _, _ = m.Try(context.Background(), m.node, "mezzo kill "+id) }) // it has usually ended
	m.await(t, "mezzo logs --tail 1 "+id+" | grep -x written")
	m.sh(t, "pgrep -f '^mezzo-logger'")
	m.sh(t, "mezzo exec -T "+id+` sh -c 'test -e "$MESOS_SANDBOX/.stdout.cut"' </dev/null`)

	// The kernel counts periods of 100 ms. Two busy processes use up their half of each. A starved guest overshoots a little.
	const stat = `cgroup=$(sed 's/^0:://; s|/ctr$||' "/proc/$(pgrep -ox yes)/cgroup")
		sed -En 's/^(usage_usec|nr_periods|nr_throttled) //p' "/sys/fs/cgroup$cgroup/cpu.stat"`
	var usec, periods, throttled int
	m.Until(t, "the task is throttled", func() error {
		out, err := m.Output(t.Context(), m.node, stat)
		if err == nil {
			_, err = fmt.Sscan(out, &usec, &periods, &throttled)
		}
		if err == nil && (throttled < 50 || usec > periods*75_000) {
			err = fmt.Errorf("it has used %d µs in %d periods, and was throttled in %d", usec, periods, throttled)
		}
		return err
	})
	t.Logf("the task has used %d µs in %d periods, and was throttled in %d", usec, periods, throttled)

	m.sh(t, "mezzo kill "+id)
	m.await(t, "mezzo logs --tail 1 "+id+" | grep -x stopped")
}
