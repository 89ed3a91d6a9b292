package install

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/e2e/cluster"
	"mezzo/test/e2e/machines"
)

var (
	debFlag   = flag.String("deb", "", "the package to install; without it, TestInstall is skipped")
	stepsFlag = flag.String("steps", "", "the steps to run, separated by commas; empty: all")
)

// TestInstall follows the first guide and docs/operation/install.md. Each step relies on those before it, so the first
// failure ends the test.
func TestInstall(t *testing.T) {
	if *debFlag == "" {
		t.Skip("needs three VMs and a long time; `make install-test` runs it")
	}
	c := cluster.Require(t)
	s := &site{Set: machines.Set{Cluster: c}, page: readPage(t), h1: c.Nodes[0]}
	steps := map[string]func(*testing.T){
		"prepare": s.prepare, "install": s.install, "join": s.join, "masters": s.masters, "up": s.up, "reboot": s.reboot,
		"restore": s.restore, "doctor": s.doctor, "restart": s.restart, "watchdog": s.watchdog, "remove": s.remove,
		"smallest": s.smallest, // needs another machine, so only `make smallest-test` runs it
	}
	all := "prepare,install,join,masters,up,reboot,restore,doctor,restart,watchdog,remove"
	names := strings.Split(all, ",")
	if *stepsFlag != "" {
		names = strings.Split(*stepsFlag, ",")
	}
	if slices.ContainsFunc(names, func(name string) bool { return steps[name] == nil }) {
		t.Fatalf("unknown step in %q; the steps are %s", *stepsFlag, all)
	}
	s.serveMirror(t)
	for i, name := range names {
		if !t.Run(name, steps[name]) {
			s.logJournals(t)
			t.Fatalf("if the VMs were kept, continue with: make install-test DEB=%s STEPS=%s", *debFlag, strings.Join(names[i:], ","))
		}
	}
}

func (s *site) logJournals(t *testing.T) {
	for _, n := range s.Nodes {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		out, _, err := s.Try(ctx, n, "for u in master agent; do journalctl -q -n 25 -u mezzo-$u; done")
		cancel()
		t.Logf("journal of %s (error: %v):\n%s", n.Name, err, out)
	}
}

// install checks that the package installs, and starts nothing. If it is repeated with another package, it upgrades.
func (s *site) install(t *testing.T) {
	isUpgrade := s.Everywhere(t, "rm -f mezzo_*.deb; command -v mezzo || true")[0] != ""
	for _, n := range s.Nodes {
		if err := n.Push(t.Context(), *debFlag, "/root/"+filepath.Base(*debFlag)); err != nil {
			t.Fatal(err)
		}
	}
	s.Everywhere(t, s.page["install"])
	if !isUpgrade {
		s.Everywhere(t, "if pgrep -a -x mezzo || systemctl is-enabled mezzo-master mezzo-agent; then exit 1; fi")
	}
}

// join forms a cluster with one master. It repeats each command, which must restart nothing.
func (s *site) join(t *testing.T) {
	machines.JoinLine(t, s.page["join"], "agent") // the page's example has the shape of the real line
	const daemons = "systemctl show -P MainPID mezzo-master mezzo-agent"
	var before []string
	for range 2 {
		line := machines.JoinLine(t, s.Sh(t, s.h1, s.page["init"]), "agent")
		for _, n := range s.Nodes[1:] {
			s.Sh(t, n, line)
		}
		now := s.Everywhere(t, daemons)
		if before != nil && !slices.Equal(before, now) {
			t.Errorf("repeating the commands restarted daemons: the processes were %q, and are %q", before, now)
		}
		before = now
	}
	s.awaitAgents(t)
	status := s.Sh(t, s.h1, `cd /proc/$(systemctl show -P MainPID mezzo-master); stat -c %U .; grep -E '^(CapBnd|Seccomp):' status`)
	if want := "mezzo CapBnd: 0000000000000000 Seccomp: 2"; strings.Join(strings.Fields(status), " ") != want {
		t.Errorf("the master's user and privileges are %q, want %q", status, want)
	}
}

func (s *site) awaitAgents(t *testing.T) {
	t.Helper()
	s.untilCount(t, s.page["agents"], "ACTIVE", len(s.Nodes))
}

// masters makes all machines masters.
func (s *site) masters(t *testing.T) {
	line := machines.JoinLine(t, s.Sh(t, s.h1, s.page["token"]), "master")
	for _, n := range s.Nodes[1:] {
		s.Sh(t, n, line)
	}
	s.awaitMasters(t)
}

func (s *site) awaitMasters(t *testing.T) {
	t.Helper()
	s.untilCount(t, s.page["masters"], "leads", 1)
	s.untilCount(t, s.page["masters"], "follows", len(s.Nodes)-1)
}

// helloFile is a project that emulated machines can run, unlike that of the second guide. notes writes the time of each of its
// starts to a volume, and web shows these times.
const helloFile = `name: hello
services:
  notes:
    image: busybox:1.36
    command: sh -c 'date >> /data/starts; exec httpd -f -h /data'
    volumes: ["data:/data"]
  web:
    image: busybox:1.36
    command: sh -c 'httpd -h /tmp; while sleep 5; do timeout 5 wget -q -O /tmp/index.html http://notes/starts; done'
    ports: ["8080:80"]
    deploy: {replicas: 2}
volumes:
  data:
`

// up runs helloFile.
func (s *site) up(t *testing.T) {
	s.Write(t, s.h1, "/root/compose.yaml", helloFile)
	s.Sh(t, s.h1, "sudo mezzo up; sudo mezzo services")
	s.awaitServices(t, func(starts string) bool { return starts != "" })
}

// awaitServices waits until both services are healthy, and the published port of each machine shows a list of starts that
// is as wanted. It returns the list.
func (s *site) awaitServices(t *testing.T, wanted func(starts string) bool) (starts string) {
	t.Helper()
	for _, n := range s.Nodes {
		client := n.HTTPClient()
		client.Timeout = s.ScaleTimeout(5 * time.Second)
		s.Until(t, "port 8080 of "+n.Name+" shows the starts of notes", func() error {
			defer client.CloseIdleConnections()
			resp, err := client.Get("http://" + net.JoinHostPort(n.Address, "8080"))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			starts = string(body)
			if err == nil && (resp.StatusCode != http.StatusOK || !wanted(starts)) {
				err = fmt.Errorf("%s: %q", resp.Status, starts)
			}
			return err
		})
	}
	s.untilCount(t, "mezzo services", "healthy", 2)
	return starts
}

// volumeFile matches the file that notes writes, on the machine that has the volume.
var volumeFile = testenv.Find("/var/lib/mezzo/agent", "-xdev -name starts -exec cat {} +")

// starts returns the lines in the volume, read from the disk of its machine.
func (s *site) starts(t *testing.T) string {
	t.Helper()
	lines := strings.Join(s.Everywhere(t, volumeFile), "")
	if lines == "" {
		t.Fatal("no machine has the volume's file")
	}
	return lines + "\n"
}

// reboot restarts all machines at once. The volume must then have its old lines, and a new one.
func (s *site) reboot(t *testing.T) {
	before := s.starts(t)
	s.Reboot(t, s.Nodes...)
	s.awaitMasters(t)
	s.awaitServices(t, func(starts string) bool { return strings.HasPrefix(starts, before) && starts != before })
	s.awaitAgents(t)
}

// keepsTasks runs change, and checks that the tasks, their shims and the agents' containerds are the same processes afterwards.
func (s *site) keepsTasks(t *testing.T, change func()) {
	t.Helper()
	// List containerd only on machines with containers: an agent without any stops its containerd on shutdown.
	// Likewise list only shims with containers.
	const processes = `for shim in $(pgrep -f '^\S*containerd-shim'); do if pgrep -P $shim >/dev/null; then echo $shim; fi; done
		if pgrep -f '^httpd '; then pgrep -f '^\S*containerd --config /var/lib/mezzo'; fi`
	starts := s.starts(t)
	s.awaitServices(t, func(now string) bool { return now == starts })
	before := s.Everywhere(t, processes)
	change()
	s.awaitAgents(t)
	s.awaitServices(t, func(now string) bool { return now == starts })
	if after := s.Everywhere(t, processes); !slices.Equal(before, after) {
		t.Errorf("the processes of tasks and containerd were %q, and are now %q", before, after)
	}
}

// restore deletes the files of all masters, and restores them from a backup.
func (s *site) restore(t *testing.T) {
	s.keepsTasks(t, func() {
		s.Sh(t, s.h1, s.page["key"]+s.page["backup"])
		s.Everywhere(t, s.page["stop-master"]+"rm -r /var/lib/mezzo/master")
		s.Sh(t, s.h1, strings.Replace(s.page["restore"], "/var/lib/mezzo/agent/repositories/masters", "mezzo.backup", 1)+s.page["resume"])
		s.masters(t)
	})
}

// restart restarts, stops, kills and upgrades the daemons of one machine after the other.
func (s *site) restart(t *testing.T) {
	const daemons = "systemctl is-active -q mezzo-master; systemctl is-active -q mezzo-agent; pgrep -f '^/usr/bin/mezzo (master|agent) '"
	s.keepsTasks(t, func() {
		for _, n := range s.Nodes {
			for _, restart := range []string{
				s.page["configure"],
				"systemctl stop mezzo-agent; systemctl start mezzo-agent",
				"systemctl kill --signal=KILL mezzo-agent; systemctl restart mezzo-agent",
			} {
				s.Sh(t, n, restart)
				s.awaitAgents(t) // if an agent stays away for too long, its tasks are replaced
			}
			before := strings.Fields(s.Sh(t, n, daemons))
			s.Sh(t, n, "dpkg -i mezzo_*.deb") // runs the scripts of an upgrade
			after := strings.Fields(s.Sh(t, n, daemons))
			if len(after) != 2 || slices.Contains(before, after[0]) || slices.Contains(before, after[1]) {
				t.Errorf("%s: the daemons were %q before the upgrade and are %q now, want two new ones", n.Name, before, after)
			}
			s.awaitMasters(t)
			s.awaitAgents(t)
		}
	})
}

// watchdog freezes a master, which systemd must replace. All other daemons must outlast the watchdog's timeout meanwhile.
func (s *site) watchdog(t *testing.T) {
	const restarts = "echo $(systemctl show -P NRestarts mezzo-master),$(systemctl show -P NRestarts mezzo-agent)"
	want := s.Everywhere(t, restarts)
	var master, agent int
	if _, err := fmt.Sscanf(want[0], "%d,%d", &master, &agent); err != nil {
		t.Fatal(err)
	}
	want[0] = fmt.Sprintf("%d,%d", master+1, agent)
	s.Sh(t, s.h1, "systemctl kill --signal=STOP mezzo-master")
	s.untilCount(t, restarts, want[0], 1)
	s.awaitMasters(t)
	if got := s.Everywhere(t, restarts); !slices.Equal(got, want) {
		t.Errorf("the restarts of each machine's master and agent are %q, want %q", got, want)
	}
}

// remove purges the package, which must keep the volume. It then brings the cluster back.
func (s *site) remove(t *testing.T) {
	line := machines.JoinLine(t, s.Sh(t, s.h1, s.page["token"]), "master")
	before := s.starts(t)
	s.Everywhere(t, s.page["remove"])
	s.Everywhere(t, "test ! -e /usr/bin/mezzo; test ! -e /etc/mezzo/agent.conf; ! pgrep -f '^/usr/bin/mezzo (master|agent) '")
	if after := s.starts(t); after != before {
		t.Fatalf("the volume had %q before the purge, and has %q now", before, after)
	}
	s.Everywhere(t, s.page["install"])
	// No master leads until a majority is back, so the commands must run at the same time.
	s.Everywhere(t, "if [ $(hostname) = h1 ]; then\n"+s.page["init"]+"else\n"+line+"\nfi")
	s.awaitMasters(t)
	s.awaitServices(t, func(starts string) bool { return strings.HasPrefix(starts, before) })
}
