// Package join tests `mezzo init` and `mezzo join` on several hosts, and follows the guides of the first week, the recipes
// and the tutorial for batch work. Scripts stand in for systemd and apt; test/integration/install runs the packaged units.
package join

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// machine is a host with its own /etc and /var/lib, as after the installation of the package.
type machine struct {
	*netns.Host
	t   *testing.T
	env string // a shell command that puts mezzo and the stand-in for systemctl on PATH
}

func newMachine(t *testing.T, n *netns.Network, name string) machine {
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(n.Dir, "bin")
	n.Client.Sh(fmt.Sprintf("mkdir -p %s; ln -sf '%s' %[1]s/mezzo; ln -sf '%[3]s'/* %[1]s", bin, native.Binary(t), testdata))
	m := machine{Host: n.AddHost(name, 4096), t: t}
	m.env = fmt.Sprintf("export INSTALLED=%s/bin PATH=%[1]s/bin:%s:$PATH LOGS=%s; ", m.Disk, bin, n.Dir)
	m.mount()
	m.Sh(`cp /run/machine-id /etc/machine-id
		rm -rf /etc/mezzo; mkdir /etc/mezzo
		printf 'isolation=none\ncontainerd="private" # as in the package\n' >/etc/mezzo/agent.conf
		echo network_encryption=auto >/etc/mezzo/master.conf # many kernels of test machines have no WireGuard`)
	return m
}

// mount gives a host that has just booted its own /etc, /var/lib and /var/log.
func (m machine) mount() {
	m.Sh("cd " + m.Disk + `; mkdir -p etc etc.work lib log /run/systemd/system
		mount -t overlay -o lowerdir=/etc,upperdir=$PWD/etc,workdir=$PWD/etc.work etc /etc
		mount --bind lib /var/lib
		mount --bind log /var/log`)
}

// run runs a script, which must succeed, and returns its stdout.
func (m machine) run(script string) string {
	m.t.Helper()
	return m.Sh(m.env + script)
}

// says runs a script, and checks its exit code and that its output has a text. It returns the output.
func (m machine) says(script string, code int, want string) string {
	m.t.Helper()
	p := m.Spawn("sh", "-ec", m.env+script)
	if got := p.Wait(); got != code || !strings.Contains(p.Output(), want) {
		m.t.Fatalf("%s: %s: got the exit code %d, want %d and %q in:\n%s", m, script, got, code, want, p.Output())
	}
	m.t.Logf("%s$ %s\n%s%s", m, strings.TrimSpace(script), p.Stderr.String(), p.Stdout.String())
	return p.Output()
}

// state returns a text that changes when a daemon restarts, or its configuration or key is written.
func (m machine) state() string {
	return m.Sh("cat /run/systemd/*.pid; stat -c '%n %i %y' /etc/mezzo/*/* /var/lib/mezzo/*/identity/node.key")
}

// repeats checks that a command that has run before succeeds, and changes nothing.
func (m machine) repeats(command string) {
	m.t.Helper()
	before := m.state()
	var result struct{ Changed *bool }
	out := m.run(command + " -o json")
	if err := json.Unmarshal([]byte(out), &result); err != nil || result.Changed == nil || *result.Changed || m.state() != before {
		m.t.Errorf("%s: a repeat of %s printed %s (%v), and changed\n%sto\n%s", m, command, out, err, before, m.state())
	}
}

// joinLine returns the command for other machines in a text, without sudo.
func joinLine(t *testing.T, text string) string {
	t.Helper()
	m := regexp.MustCompile(`sudo (mezzo join \S+ --token mezzo-\S+)`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no join command in:\n%s", text)
	}
	return m[1]
}

// TestGrow follows docs/operation/join.md: one machine becomes three masters and an agent, and then loses the first master.
func TestGrow(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		h1, h2, h3, h4 := newMachine(t, n, "h1"), newMachine(t, n, "h2"), newMachine(t, n, "h3"), newMachine(t, n, "h4")
		const initLine = "mezzo init --set 'master.cluster=lab #1'"
		asAgent := joinLine(t, h1.run(initLine))
		asMaster := joinLine(t, h1.run("mezzo token master"))
		h1.repeats(initLine)
		firstMaster := h1.Sh("cat /run/systemd/mezzo-master.pid")

		// An agent, a task and a login that know only the first master. Only this agent has enough CPUs for the tasks.
		h4.says("echo "+strings.Fields(asAgent)[4]+" | mezzo join "+h1.IP+" --token-file - --set agent.resources=cpus:2000",
			0, "This machine is an agent of the cluster")
		h4.repeats(asAgent)
		h1.run("mezzo run --detach --name sleeper --host-files --cpus 900 -- sleep 7777")
		authority := filepath.Join(n.Dir, "authority.crt")
		h1.run("echo a-long-secret-for-ann | mezzo user add ann --access admin --secret-stdin; " +
			"cp /var/lib/mezzo/master/identity/authority.crt " + authority)
		ann := machine{n.Client, t, h1.env}
		ann.run(fmt.Sprintf("echo a-long-secret-for-ann | mezzo login --master=%s --ca_cert=%s ann", h1.IP, authority))
		n.Until("the task runs", func() bool { return h4.Processes("^sleep 7777") != "" })
		task := h4.Processes("^sleep 7777")

		h2.says(asMaster+" --no-agent", 0, "This machine is a standby master")
		h3.says("MEZZO_TOKEN="+strings.Fields(asMaster)[4]+" mezzo join "+h1.IP, 0, "any 2 of them keep it running")
		if now := h1.Sh("cat /run/systemd/mezzo-master.pid"); now != firstMaster {
			t.Errorf("the first master was process %s, and is %s", firstMaster, now)
		}
		n.Until("the agent and the login know three masters", func() bool {
			return strings.Contains(h4.Sh("cat /var/lib/mezzo/agent/meta/masters.json"), h3.IP) &&
				strings.Contains(ann.run("mezzo agents; mezzo context ls -o json"), h3.IP+":5050")
		})

		h1.PowerOff()
		// The old line still works. This one restarts the agent, which finds the leader although its --master is dead.
		h4.says(asAgent+" --set agent.max_log_files=8", 0, "wrote /etc/mezzo/agent.conf.d/50-cluster.conf: max_log_files=8\n")
		ann.says("mezzo run --host-files --cpus 900 -- hostname", 0, "h4")
		h3.repeats(asMaster)
		if now := h4.Processes("^sleep 7777"); now != task {
			t.Errorf("the task was %q, and is %q", task, now)
		}
		replaceMasters(t, n, h1, h2, h4)
	})
}

// replaceMasters makes the agent h4 a master in place of the dead h1. Then h2 loses its data and joins again,
// and a wrong flag keeps an agent from starting.
func replaceMasters(t *testing.T, n *netns.Network, h1, h2, h4 machine) {
	asMaster := joinLine(t, h2.run("mezzo token master"))
	h4.says(asMaster, 0, "This machine is a standby master")
	h2.run("mezzo admin replog rm " + h1.IP + ":5050")
	n.Until("h4 votes", func() bool { return strings.Contains(h4.run(asMaster), "any 2 of them keep it running") })

	h2.run("systemctl stop mezzo-master.service; rm -r /var/lib/mezzo/master")
	h2.says("mezzo master --config=/etc/mezzo/master.conf", 1, "--create_authority is off")
	h2.says("mezzo init", 1, "this machine was a master")
	h2.says(asMaster+" --no-agent", 0, "any 2 of them keep it running")
	h2.says("mezzo init --no-agent --set master.cluster=lab", 0, "The cluster runs")

	h4.says(asMaster+" --set agent.oci_runtime=/no/such/runc", 1, "the agent fails")
	h4.says(asMaster+" --set agent.oci_runtime=", 0, "removed oci_runtime")
}

// TestRestoreOnNewMachine follows docs/operation/backup.md on a machine that has only the name and the address of the lost one.
func TestRestoreOnNewMachine(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		h1, h2 := newMachine(t, n, "h1"), newMachine(t, n, "h2")
		h2.run(joinLine(t, h1.run("mezzo init")) + " --set agent.resources=cpus:2000")
		backup := filepath.Join(n.Dir, "mezzo.backup")
		h1.run("mezzo admin backup create --unencrypted " + backup)
		h1.run("mezzo run --detach --name sleeper --host-files --cpus 900 -- sleep 7777")
		n.Until("the task runs", func() bool { return h2.Processes("^sleep 7777") != "" })
		task := h2.Processes("^sleep 7777")
		h1.run("systemctl stop mezzo-master.service; systemctl stop mezzo-agent.service; rm -r /var/lib/mezzo /etc/mezzo/*.conf.d")

		h1.says("mezzo admin backup restore "+backup, 0, "Restored")
		h1.says("mezzo init --no-agent", 0, "The cluster runs")
		h1.says("mezzo admin authority revoke h1", 0, "agent h1 is revoked")
		h1.says("mezzo init", 0, "The cluster runs")
		h1.says("mezzo admin backup resume", 0, "The pause is over")
		n.Until("the master knows the task", func() bool { return strings.Contains(h1.run("mezzo ps"), "sleeper") })
		if now := h2.Processes("^sleep 7777"); now != task {
			t.Errorf("the task was %q, and is %q", task, now)
		}
	})
}
