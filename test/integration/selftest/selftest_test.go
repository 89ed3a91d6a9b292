package selftest

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

type lab struct {
	*netns.Cluster
	t *testing.T
}

func start(t *testing.T, n *netns.Network) lab {
	return lab{netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2}), t}
}

// runsTasks reports whether a process of the selftest's tasks exists.
func (l lab) runsTasks() bool {
	return slices.ContainsFunc(l.Agents, func(h *netns.Host) bool { return h.Processes("selftest (compute|serve)") != "" })
}

// startLong starts a selftest of ten minutes, and waits until it keeps a CPU busy.
func (l lab) startLong() *netns.Process {
	p := l.SpawnMezzo("selftest", "--yes")
	l.Until("a task of the selftest runs", func() bool { return p.Ended() || l.runsTasks() })
	if p.Ended() {
		l.t.Fatalf("the command has ended:\n%s", p.Output())
	}
	return p
}

func (l lab) expectNothingLeft() {
	l.t.Helper()
	if got := l.Mezzo("queue") + l.Mezzo("image", "ls") + l.Mezzo("services"); strings.Contains(got, "selftest") || l.runsTasks() {
		l.t.Errorf("a task still runs, or the cluster lists something of the selftest:\n%s", got)
	}
}

func TestSelftest(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		l := start(t, n)

		l.Logf("an empty cluster needs no consent, and limits that nothing enforces are not ok")
		p := l.SpawnMezzo("selftest", "--duration=30s")
		code, report := p.Wait(), p.Stdout.String()
		l.Logf("%s", p.Output())
		if code != 2 {
			t.Errorf("the exit code is %d, want 2", code)
		}
		l.Expect("the report", report, `2 of 2 agents .* no other work$`, `hardware.* CPUs?\b`, `kernel +\d+\.\d+`, `containerd \S+`,
			`^task start +measured`, `^CPU limit +(FAILED|UNKNOWN)`, `(?s)^memory limit +FAILED.*^memory limit +FAILED`, `^batch work +UNKNOWN`)
		for _, private := range []string{l.Secret, l.Agents[0].IP, l.Masters[0].IP, " " + l.Agents[0].Name, l.Dir} {
			if strings.Contains(report, private) {
				t.Errorf("the report contains %q", private)
			}
		}
		l.expectNothingLeft()

		l.Logf("a cluster with other work needs consent")
		l.Mezzo("run", "--detach", "--name=other", "--cpus=0.1", "--mem=32", l.Busybox(), "sleep", "3600")
		user := l.Client.Shell().With("MEZZO_MASTER=" + l.MasterList)
		user.Fails("mezzo selftest", "1 other task", "add --yes")
		user.Fails("echo no | script -qec '"+l.Binary+" selftest' /dev/null", "Load the cluster anyway?", "nothing has changed")
		l.AddTeam(l.Client, "ann").Fails("mezzo selftest", "add --yes") // a member can't see the task
		l.expectNothingLeft()

		l.Logf("Ctrl-C removes the selftest's jobs and its image, and nothing else")
		p = l.startLong()
		l.Expect("the uploads", l.Mezzo("image", "ls"), "selftest-")
		p.Signal(syscall.SIGINT)
		if code := p.Wait(); code != 130 || p.Stdout.String() != "" {
			t.Errorf("the exit code is %d, want 130 and no report:\n%s", code, p.Output())
		}
		l.expectNothingLeft()
		l.Expect("the tasks", l.Mezzo("ps"), `other.*(?i:running)`)
	})
}

// TestKilled checks that the cluster ends the tasks of a command that had no chance to clean up.
func TestKilled(t *testing.T) {
	testenv.Long(t) // the cluster waits a minute for the command's return
	netns.Run(t, func(n *netns.Network) {
		l := start(t, n)
		l.startLong().Signal(syscall.SIGKILL)
		l.Until("the jobs have ended", func() bool { return !l.runsTasks() && !strings.Contains(l.Mezzo("queue"), "selftest") })
	})
}
