package failover

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

var (
	deaths     = flag.Int("deaths", 20, "number of rounds in which processes are killed at random")
	deathsSeed = flag.Uint64("deaths-seed", 0, "random seed for the kills; 0 picks a new seed in each run")
)

// TestAgentCrashes kills the agent, its containerd or both at random moments. It checks that running
// tasks survive, that each short task runs at most once and reaches exactly one terminal state, and
// that no container is left behind. Short tasks record each run in a file on the host.
func TestAgentCrashes(t *testing.T) {
	t.Parallel()
	killAtRandom(t, false /* killTasks */)
}

// TestShimCrashes is like TestAgentCrashes, but also kills containerd shims and task processes. Tasks may then
// fail, but each must still reach exactly one terminal state, run at most once and leave no
// container behind.
func TestShimCrashes(t *testing.T) {
	t.Parallel()
	killAtRandom(t, true /* killTasks */)
}

// killAtRandom repeatedly kills the agent and containerd while a framework runs tasks. If killTasks
// is set, it also kills shims and the processes of long tasks.
func killAtRandom(t *testing.T, killTasks bool) {
	t.Helper()
	dir, archive := daemons.Workspace(t)
	seed := *deathsSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-deaths-seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	runsDir := filepath.Join(dir, "runs")
	if err := os.Mkdir(runsDir, 0o777); err != nil {
		t.Fatal(err)
	}
	addr := daemons.FreeAddrs(1)
	daemons.LaunchMasters(t, addr).AwaitLeader()
	work := dir + "/a"
	agent := daemons.LaunchAgent(t, addr[0], work)

	// The framework (framework_test.go) keeps three long tasks running and launches a stream of
	// short ones. It validates every status update; awaitProgress and finish report violations.
	f := newFramework(t, addr[0], "file://"+archive)
	f.runsDir, f.tasksMayDie = runsDir, killTasks
	f.launchLong(3)
	f.startShortTasks()
	restartAgent := func() {
		agent.Kill()
		agent.Start()
	}
	for round := range *deaths {
		// Wait for a random time, and at least until the cluster runs tasks again.
		pause := time.After(time.Duration(rng.Int64N(int64(700 * time.Millisecond))))
		f.awaitProgress(fmt.Sprintf("round %d", round))
		<-pause
		if killTasks {
			daemons.KillSome(rng, daemons.Shims(work))
			if rng.IntN(3) == 0 {
				// Long tasks run this command. The no-op ": of DIR" marks them as belonging to this test.
				daemons.KillSome(rng, testenv.Handles("sleep 100000; : of "+runsDir))
			}
		}
		switch rng.IntN(4) {
		case 0:
			daemons.KillContainerd(t, work)
		case 1:
			daemons.KillContainerd(t, work)
			restartAgent()
		case 2:
			// With killTasks, this round tests the kills above alone: the agent and containerd stay up.
			if !killTasks {
				restartAgent()
			}
		default:
			restartAgent()
		}
	}

	// Wait for the short tasks, expect three running long tasks, and tear the framework down.
	f.finish(3)
	f.check() // reports violations during the teardown
	t.Logf("%d launches failed", f.failedLaunches)
	checkRuns(t, f, runsDir)
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(work)) == 0 && len(testenv.Processes("of "+runsDir)) == 0 })
}

// checkRuns checks that no short task ran more than once, that each finished one did run, and that none ran whose launch has failed.
// Every run appends a line to the task's file in runsDir.
func checkRuns(t *testing.T, f *framework, runsDir string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, x := range f.tasks {
		if x.long {
			continue
		}
		ran, err := os.ReadFile(filepath.Join(runsDir, id))
		n := bytes.Count(ran, []byte("\n"))
		finished := x.status.GetState().String() == "TASK_FINISHED"
		launchFailed := x.status.GetReason().String() == "REASON_CONTAINER_LAUNCH_FAILED"
		switch {
		case n > 1, finished && n == 0, launchFailed && n > 0:
			t.Errorf("task %s ran %d times (%v) and ended as %v", id, n, err, x.status)
		}
	}
}
