package faults

import (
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
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

var older = flag.String("release", "", "path of the older mezzo for TestLastRelease, as test/last-release.sh prints it")

// upgrade is a workload whose machines change between two releases. The workload's commands stay the older ones.
type upgrade struct {
	*workload
	newer, image string

	// Residents are containers that must outlive all steps. Each has a process that matches residentProcess.
	residents []string               // the names of those that print, and have a secret
	processes map[*netns.Host]string // the process IDs of all
}

const residentProcess = "^sleep 4242424"

// TestLastRelease follows docs/operation/upgrades.md: it upgrades a busy cluster that an older mezzo has created, one
// machine at a time, rolls it back, and upgrades it again. No step may end a task. In each phase, each kind of volume keeps its data.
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

		u.replaceMasters(u.newer)
		k.findsData(u.newer, "new masters and old agents")
		k.cannotPurge()
		u.replace(u.newer, u.Agents[0])
		k.move(u.newer, u.Agents[0])
		k.move(u.newer, u.Agents[1])
		for _, a := range u.Agents[1:] {
			u.replace(u.newer, a)
		}
		k.purge()
		ids := k.awaitIDs()
		k.findsData(u.newer, "the new release")
		u.addData()
		k.run(u.newer, "volumes", "rm", "spare")

		for _, a := range u.Agents {
			u.replace(*older, a)
		}
		k.findsData(*older, "agents that were rolled back")
		u.replaceMasters(*older)
		u.addResidents(*older, "third")
		k.findsData(*older, "the old release")

		u.replaceMasters(u.newer)
		u.replace(u.newer, u.Agents...)
		u.newDataIsBack()
		k.undeleteSpare()
		k.keepsIDs(ids)
		k.findsData(u.newer, "the second upgrade")
		k.goBack()

		k.rename()
		u.replaceMasters(*older)
		k.isRefused()
		u.replaceMasters(u.newer)
		k.expectSame("the return of the new masters")
		k.dropAlias()

		u.replaceMasters(*older)
		k.findsData(*older, "old masters and new agents")
		k.move(*older, netns.Without(u.Agents, k.holders[movingHolder].host)[0])
		u.replaceMasters(u.newer)
		k.findsData(u.newer, "new masters again")

		k.run(u.newer, "down", "--volumes", "kinds")
		u.removeResidents()
		u.finish()
		u.checkNoTaskWasEnded()
	})
}

// replaceMasters replaces the followers, and then the leader.
func (u *upgrade) replaceMasters(binary string) {
	leader := u.Leader()
	for _, m := range append(netns.Without(u.Masters, leader), leader) {
		u.replace(binary, m)
		u.awaitReplicas()
	}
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

// addData lets the newer release store services, routes, a login and a lent guarantee.
func (u *upgrade) addData() {
	u.addResidents(u.newer, "second")
	before := u.countResidents()
	u.retry(u.newer, "up", "-f", u.compose("front", "ports: ['8080:80']", "sleep 4242424; true"))
	u.retry(u.newer, "up", "-f",
		u.compose("store", "network_mode: host, volumes: ['data:/data']", "echo started >>/data/starts; sleep 4242424; true"))
	u.awaitResidents(before + 2)
	u.command(u.newer, "user", "add", "ann", "--no-team")
	u.retry(u.newer, "quota", "set", "lender", "--guarantee=cpus:1", "--lend")
}

// newDataIsBack checks that the older masters have preserved what addData has stored.
func (u *upgrade) newDataIsBack() {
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
	if !slices.ContainsFunc(quotas, func(q *quota.QuotaConfig) bool { return q.GetRole() == "lender" && q.GetLending() != nil }) {
		u.t.Errorf("the role lender no longer lends")
	}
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
