package faults

import (
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

const endLending = "mezzo roles quota set owner --lend=false"

// TestLastReleaseLends checks that no step of an upgrade ends the lending of a guarantee unnoticed, or costs the cluster its leader.
func TestLastReleaseLends(t *testing.T) {
	if *older == "" {
		t.Skip("needs an older mezzo: run `make upgrade`")
	}
	preinstall, err := filepath.Abs("../../../packaging/scripts/preinstall.sh")
	check(t, err)
	netns.Run(t, func(n *netns.Network) {
		n.Binary = *older
		u := &upgrade{workload: &workload{Cluster: netns.StartCluster(n, netns.Options{Agents: 1}), t: t}, newer: native.Binary(t)}
		lend := func() { u.retry(*older, "roles", "quota", "set", "owner", "--guarantee=cpus:8;mem:4096", "--lend") }
		lends := func() bool { return strings.Contains(u.retry(*older, "roles", "quota", "ls"), "RECLAIMS AFTER") }
		end := func(binary string) { u.retry(binary, strings.Fields(endLending)[1:]...) }
		install := func(h *netns.Host) *netns.Process {
			return h.Spawn("sh", "-c", `mkdir -p "$0" && ln -sf "$1" "$0/mezzo" && PATH="$0:$PATH" exec sh "$2"`, u.Dir+"/bin", *older, preinstall)
		}
		lend()
		u.command(*older, "run", "--detach", "--wait=2m", "--name=loan", "--cpus=2", "--image="+n.Busybox(), "sh", "-c", "sleep 4242424; true")
		u.awaitResidents(1)
		u.refusesLendingBackup()

		// The package and the master refuse, and the older release goes on.
		last := u.Leader()
		others := netns.Without(u.Masters, last)
		for _, m := range []*netns.Host{others[0], last} {
			if p := install(m); p.Wait() == 0 || !strings.Contains(p.Output(), "--lend=false") {
				t.Errorf("the package does not refuse on %s: %s", m, p.Output())
			}
		}
		if p := u.Client.Spawn(u.commandLine(u.newer, []string{"roles", "quota", "set", "owner", "--limit=cpus:20"})...); p.Wait() == 0 ||
			!strings.Contains(p.Output(), "--lend=false") {
			t.Errorf("the newer command does not refuse to change the quota: %s", p.Output())
		}
		u.refusesLendingLog(others[0])
		u.awaitReplicas()
		if !lends() {
			t.Fatal("the refused upgrade has ended the lending")
		}

		end(*older)
		u.awaitSameLogs()
		for _, m := range others {
			if p := install(m); p.Wait() != 0 {
				t.Errorf("the package still refuses: %s", p.Output())
			}
			u.restart(m, u.newer)
			u.awaitReplicas()
		}

		// A role begins to lend in the middle of the upgrade. The upgraded masters vote, but leave the lead to the older one.
		for u.Leader() != last {
			u.restart(u.Leader(), u.newer)
			u.awaitReplicas()
		}
		lend()
		reports := func() bool { return strings.Contains(u.doctorText(), endLending) }
		last.Kill()
		u.Until("an upgraded master leads meanwhile, and doctor reports the role", reports)
		last.Start()
		u.Until("the older master leads again", func() bool { return u.Leader() == last })
		u.Expect("the logs", others[0].Log()+others[1].Log(), "master resigns.*"+endLending)
		if !lends() {
			t.Fatal("a leader of the newer release has ended the lending")
		}

		// The newer release can end the lending too.
		last.Kill()
		u.Until("doctor reports the role", reports)
		end(u.newer)
		u.Until("doctor no longer reports the role", func() bool { return !reports() })
		last.Start()
		u.awaitSameLogs()
		u.restart(last, u.newer)
		u.awaitReplicas()

		if p := u.Client.Spawn(u.commandLine(*older, []string{"roles", "quota", "set", "owner", "--lend"})...); p.Wait() == 0 ||
			!strings.Contains(p.Output(), "leave out the field lending") {
			t.Errorf("the older command gets: %s", p.Output())
		}

		// The task that has borrowed still runs.
		u.Expect("the quota", u.retry(u.newer, "roles", "quota", "ls"), "owner +cpus:8")
		u.checkProcesses()
	})
}

// awaitSameLogs waits until each master has all entries of the log.
func (u *upgrade) awaitSameLogs() {
	end := regexp.MustCompile(`(?m)^\S+ +(?:leads|follows) +\S+ +\d+ +(\d+)`)
	u.Until("all logs have the same end", func() bool {
		m := u.Leader()
		p := m.Spawn("env", "MEZZO_IDENTITY="+m.WorkDir()+"/identity", u.newer, "replog", "status", "--master="+u.MasterList)
		p.Wait()
		all := end.FindAllStringSubmatch(p.Output(), -1)
		return len(all) == 3 && all[0][1] == all[1][1] && all[0][1] == all[2][1]
	})
}

func (u *upgrade) doctorText() string {
	p := u.Client.Spawn(u.commandLine(u.newer, []string{"doctor"})...)
	p.Wait()
	return p.Output()
}

// refusesLendingLog checks that the newer release exits on a master, and changes none of its files. It starts the older one again.
func (u *upgrade) refusesLendingLog(m *netns.Host) {
	files := func() string { return m.Sh("find " + m.WorkDir() + " -type f -exec sha256sum {} + | sort") }
	u.awaitSameLogs()
	m.Daemon.Signal(syscall.SIGTERM)
	m.Daemon.Wait()
	before, logged := files(), len(m.Log())
	m.Binary = u.newer
	m.Start()
	u.Until("the newer release exits on "+m.Name, m.Daemon.Ended)
	u.Expect("the log of "+m.Name, m.Log()[logged:], "Nothing was changed", endLending, "lower --guarantee")
	if after := files(); after != before {
		u.t.Errorf("the files of %s were:\n%sand are now:\n%s", m, before, after)
	}
	m.Binary = *older
	m.Start()
}

// refusesLendingBackup checks that the newer release neither restores a backup in which a role lends, nor starts after the older one has.
func (u *upgrade) refusesLendingBackup() {
	file, dir := filepath.Join(u.Dir, "lending.backup"), filepath.Join(u.Dir, "restored")
	u.retry(*older, "admin", "backup", "create", file)
	refuses := func(args ...string) {
		p := u.Client.Spawn(append([]string{u.newer}, args...)...)
		u.Until("the newer release refuses the backup", p.Ended)
		u.Expect(args[0], p.Output(), "Nothing was changed", endLending)
	}
	refuses("admin", "backup", "restore", file, "--work-dir="+dir)
	u.Client.Run(*older, "admin", "backup", "restore", file, "--work-dir="+dir, "--force")
	refuses("master", "--work_dir="+dir)
}
