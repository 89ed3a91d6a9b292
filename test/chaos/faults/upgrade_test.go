package faults

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/quota"
	"mezzo/api/wire/features"
	"mezzo/replog"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

var older = flag.String("release", "", "path of the older mezzo for TestLastRelease, as test/last-release.sh prints it")

// upgrade is a workload whose machines change between two releases. The workload's commands stay the older ones.
type upgrade struct {
	*workload
	newer, image string
	held         string // the ID of a job on hold

	// Residents are containers that must outlive all steps. Each has a process that matches residentProcess.
	residents []string               // the names of those that print, and have a secret
	processes map[*netns.Host]string // the process IDs of all
}

const residentProcess = "^sleep 4242424"

// TestLastRelease follows docs/operation/upgrades.md: it upgrades a busy cluster that an older mezzo has created, one
// machine at a time, and checks that the older mezzo then refuses the state. No step may end a task.
// In each phase, each kind of volume keeps its data. A rollout is in progress throughout, and no service changes its restart policy.
func TestLastRelease(t *testing.T) {
	if *older == "" {
		t.Skip("needs an older mezzo: run `make upgrade`")
	}
	netns.Run(t, func(n *netns.Network) {
		n.Binary = *older
		w := startWorkload(t, netns.StartCluster(n, netns.Options{}))
		u := &upgrade{workload: w, newer: native.Binary(t), image: n.Busybox()}
		u.Mezzo("secret", "put", "password", "--file="+u.Write("password", "opensesame"))
		u.addResidents(*older, "first")
		k := startKinds(u)
		u.addData(*older)
		ids := k.awaitIDs()
		k.run(*older, "volumes", "rm", "spare")
		r := startRolling(u)

		// Both releases lead in turn, and each reads what the other has written.
		first := u.Leader()
		upgraded := netns.Without(u.Masters, first)[0]
		u.replace(u.newer, upgraded)
		u.letLead(upgraded)
		k.findsData(u.newer, "a new leader among old masters")
		u.letLead(first)
		u.refusesToWait()
		k.findsData(*older, "an old leader after a new one")

		u.replaceMasters(u.newer)
		k.findsData(*older, "new masters and old agents")
		u.replace(u.newer, u.Agents[0])
		k.move(u.newer, u.Agents[0])
		k.move(u.newer, u.Agents[1])
		if u.isRaised() {
			t.Error("the cluster's release was raised while agents run the older one")
		}
		for _, a := range u.Agents[1:] {
			u.replace(u.newer, a)
		}
		u.Until("the cluster's release is raised", u.isRaised)
		r.finish()
		r.keepsPolicies()
		u.addResidents(u.newer, "second")
		k.findsData(u.newer, "the new release")

		u.refusesRollback(u.Agents[0], agentFiles)
		u.refusesRollback(u.Leader(), u.logContents)
		u.refusesBackup()
		k.findsData(u.newer, "the refused rollback")

		u.keepsData()
		k.undeleteSpare()
		k.keepsIDs(ids)
		k.goBack()
		k.rename()

		k.run(u.newer, "down", "--volumes", "kinds")
		u.removeResidents()
		u.finish()
		u.checkNoTaskWasEnded()
	})
}

// isRaised reports whether a leader has stored that the cluster is at the newer release.
func (u *upgrade) isRaised() bool {
	return slices.ContainsFunc(u.Masters, func(m *netns.Host) bool { return strings.Contains(m.Log(), "all masters and agents are upgraded") })
}

// replaceMasters replaces the followers, and then the leader.
func (u *upgrade) replaceMasters(binary string) {
	leader := u.Leader()
	for _, m := range append(netns.Without(u.Masters, leader), leader) {
		u.replace(binary, m)
		u.awaitReplicas()
	}
}

// letLead restarts the leaders until a master has won the election.
func (u *upgrade) letLead(m *netns.Host) {
	for u.awaitReplicas(); u.Leader() != m; u.awaitReplicas() {
		leader := u.Leader()
		u.replace(leader.Binary, leader)
	}
}

// agentFiles returns the checksums of an agent's state. Tasks still write to their volumes, so those count only with their labels.
func agentFiles(h *netns.Host) string {
	return h.Sh("cd " + h.WorkDir() + " && find meta volumes -name data -prune -o -type f -exec sha256sum {} + | sort")
}

// logContents returns the state and a checksum of the entries of a stopped master. Its files would differ: the write-ahead log does
// its own bookkeeping whenever it is opened.
func (u *upgrade) logContents(h *netns.Host) string {
	state, entries, err := replog.ReadDir(h.Path(h.WorkDir() + "/log"))
	check(u.t, err)
	return fmt.Sprintf("%v, %d entries, %x\n", state, len(entries), sha256.Sum256(fmt.Append(nil, entries)))
}

// refusesRollback checks that the older release exits on a host that has run the newer one, and leaves the result of state as it is.
// It then starts the newer release again.
func (u *upgrade) refusesRollback(h *netns.Host, state func(*netns.Host) string) {
	h.Daemon.Signal(syscall.SIGTERM)
	h.Daemon.Wait()
	before, logged := state(h), len(h.Log())
	h.Binary = *older
	h.Start()
	u.Until("the older release exits on "+h.Name, h.Daemon.Ended)
	u.Expect("the log of "+h.Name, h.Log()[logged:], "requires the feature", features.Release05, "start the release that wrote it")
	if code, after := h.Daemon.Wait(), state(h); code != 1 || after != before {
		u.t.Errorf("the older release has exited with code %d on %s. The state was:\n%sand is now:\n%s", code, h, before, after)
	}
	h.Binary = u.newer
	h.Start()
	u.recovers("the refused rollback of " + h.Name)
	u.checkProcesses()
}

// refusesToWait checks that the newer command changes nothing if the leader can't give it a verdict.
func (u *upgrade) refusesToWait() {
	p := u.Client.Spawn(u.commandLine(u.newer, []string{"restart", "front"})...)
	if p.Wait() == 0 {
		u.t.Error("the newer command has restarted a service without a verdict")
	}
	u.Expect("the restart", p.Output(), "runs an earlier release", "nothing has changed")
	u.checkProcesses()
}

// refusesBackup checks that the older release does not restore a backup of the newer one.
func (u *upgrade) refusesBackup() {
	file := filepath.Join(u.Dir, "new.backup")
	u.retry(u.newer, "admin", "backup", "create", file, "--unencrypted")
	p := u.Client.Spawn(*older, "admin", "backup", "restore", file, "--work-dir="+filepath.Join(u.Dir, "restored"))
	if p.Wait() == 0 {
		u.t.Error("the older release has restored the backup")
	}
	u.Expect("the restore", p.Output(), "requires the feature", features.Release05)
}

// replace restarts the daemons of hosts with another binary, and checks the whole cluster.
func (u *upgrade) replace(binary string, hosts ...*netns.Host) {
	for _, h := range hosts {
		u.restart(h, binary)
	}
	u.recovers(fmt.Sprintf("%v start %s", hosts, binary))
	for _, h := range hosts {
		if h.Daemon.Ended() {
			u.t.Fatalf("the daemon of %s has exited", h)
		}
	}
	u.checkProcesses()
	if slices.Contains(u.Agents, hosts[0]) && hosts[len(hosts)-1] == u.Agents[len(u.Agents)-1] {
		u.visitResidents(binary)
	}
}

// restart stops a daemon as systemd would, and starts another binary.
func (u *upgrade) restart(h *netns.Host, binary string) {
	h.Daemon.Signal(syscall.SIGTERM)
	h.Daemon.Wait()
	h.Binary = binary
	h.Start()
}

// command runs a command of one release, which must succeed. Both releases use the login that the older one has saved.
func (u *upgrade) command(binary string, args ...string) string {
	u.t.Helper()
	return u.Client.Run(u.commandLine(binary, args)...)
}

// retry is like command for one that is harmless to repeat. An overloaded machine can cost the cluster its leader.
func (u *upgrade) retry(binary string, args ...string) (stdout string) {
	u.t.Helper()
	u.Until(fmt.Sprintf("mezzo %q succeeds", args), func() bool {
		p := u.Client.Spawn(u.commandLine(binary, args)...)
		code := p.Wait()
		if code != 0 {
			u.Logf("mezzo %q: %s", args, p.Output())
			lasts(2 * time.Second)
		}
		stdout = p.Stdout.String()
		return code == 0
	})
	return stdout
}

func (u *upgrade) commandLine(binary string, args []string) []string {
	return append([]string{"env", "MEZZO_MASTER=" + u.MasterList, binary}, args...)
}

// compose writes a project with one service of the same name, and returns its path.
func (u *upgrade) compose(name, settings, script string) (path string) {
	return u.Write(name+".yaml", fmt.Sprintf(
		"{name: %s, services: {%[1]s: {image: %q, command: [sh, -c, %q], %s}}, volumes: {data: {}}}", name, u.image, script, settings))
}

// addResidents lets a release launch a task with a health check and a secret, and a task group.
func (u *upgrade) addResidents(binary, name string) {
	before := u.countResidents()
	u.command(binary, "run", "--detach", "--wait=1m", "--name="+name, "--image="+u.image, "--secret=password=PASSWORD",
		"--health-cmd=true", "--health-interval=5s", "--", "sh", "-c", "echo $PASSWORD; sleep 4242424; true")
	group := fmt.Sprintf(`{"tasks": [{"name": "%s-member", "command": {"value": "sleep 4242424; true"},
		"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": %q}}}}}]}`, name, u.image)
	u.Client.Spawn(u.commandLine(binary, []string{"run", "--group=" + u.Write("group.json", group)})...) // it ends with its task
	u.residents = append(u.residents, name)
	u.awaitResidents(before + 2)
}

func (u *upgrade) countResidents() (count int) {
	for _, a := range u.Agents {
		count += strings.Count(a.Processes(residentProcess), "\n")
	}
	return count
}

// awaitResidents waits until that many residents run, and remembers their processes.
func (u *upgrade) awaitResidents(count int) {
	u.Until(fmt.Sprint(count, " residents run"), func() bool { return u.countResidents() == count })
	u.processes = map[*netns.Host]string{}
	for _, a := range u.Agents {
		u.processes[a] = a.Processes(residentProcess)
	}
}

func (u *upgrade) checkProcesses() {
	for a, want := range u.processes {
		if got := a.Processes(residentProcess); got != want {
			u.t.Fatalf("the residents of %s were:\n%sand are now:\n%s", a, want, got)
		}
	}
}

// visitResidents checks that the agents still look after the residents, whichever release has launched them.
func (u *upgrade) visitResidents(binary string) {
	for _, name := range u.residents {
		for _, args := range [][]string{{"logs", name}, {"exec", name, "--", "sh", "-c", "echo $PASSWORD"}} {
			if got := u.retry(binary, args...); got != "opensesame\n" {
				u.t.Errorf("mezzo %q prints %q", args, got)
			}
		}
	}
}

// addData lets a release store services, routes, a login, a guarantee and a job on hold.
func (u *upgrade) addData(binary string) {
	before := u.countResidents()
	u.retry(binary, "up", "-f", u.compose("front", "ports: ['8080:80']", "sleep 4242424; true"))
	u.retry(binary, "up", "-f",
		u.compose("store", "restart: always, network_mode: host, volumes: ['data:/data']", "echo started >>/data/starts; sleep 4242424; true"))
	u.awaitResidents(before + 2)
	u.command(binary, "user", "add", "ann", "--no-team")
	u.retry(binary, "roles", "quota", "set", "owner", "--guarantee=cpus:1", "--force")
	u.held = strings.TrimSpace(u.command(binary, "run", "--detach", "--hold", "--image="+u.image, "--", "true"))
}

// keepsData checks that the newer masters have what addData has stored.
func (u *upgrade) keepsData() {
	u.retry(u.newer, "up", "-f", filepath.Join(u.Dir, "front.yaml"))
	u.retry(u.newer, "up", "-f", filepath.Join(u.Dir, "store.yaml"))
	u.checkProcesses()
	if starts := u.retry(u.newer, "exec", "store", "--", "cat", "/data/starts"); starts != "started\n" {
		u.t.Errorf("the volume of the service has %q", starts)
	}
	if users := u.retry(u.newer, "user", "ls"); !strings.Contains(users, "ann") {
		u.t.Errorf("the login ann is lost:\n%s", users)
	}
	quotas := u.Get(operator.Call_GET_QUOTA).GetGetQuota().GetStatus().GetConfigs()
	if !slices.ContainsFunc(quotas, func(q *quota.QuotaConfig) bool { return q.GetRole() == "owner" && len(q.GetGuarantees()) > 0 }) {
		u.t.Errorf("the guarantee is lost")
	}
	u.command(u.newer, "queue", "release", u.held)
	u.command(u.newer, "queue", "wait", u.held)
}

func (u *upgrade) removeResidents() {
	for _, name := range u.residents {
		u.command(u.newer, "kill", name, name+"-member")
	}
	u.command(u.newer, "down", "--volumes", "front")
	u.command(u.newer, "down", "--volumes", "store")
}

// checkNoTaskWasEnded checks that each task that has started has also finished. A launch that meets a restart may be dropped.
func (u *upgrade) checkNoTaskWasEnded() {
	journal := u.readJournal()
	for _, f := range u.frameworks() {
		for _, k := range f.launchedBefore(time.Now()) {
			if _, started := journal[note{"start", k.id()}]; started && !k.reached(v1.TaskState_TASK_FINISHED) {
				u.t.Errorf("a task has started, but not finished: %v", k)
			}
		}
	}
}
