package failover

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// The releases that TestUpgrade simulates, oldest first. All are built from the current source; a
// linker flag tells package api/wire/features which release to imitate.
//
// A feature is a named change to stored data or to a protocol. If it is "required", a release must
// know the feature in order to read data that uses it.
const (
	releaseTested = ""      // the mezzo under test
	releaseNext   = "next"  // knows two more features, one of them a required feature
	releaseLater  = "later" // like releaseNext, but writes data that uses the required feature
)

// buildReleases returns the path of a binary for each release, building all but the mezzo under
// test. Only the linker has work to do.
func buildReleases(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{releaseTested: native.Binary(t)}
	var builds sync.WaitGroup
	dir := t.TempDir()
	for _, r := range []string{releaseNext, releaseLater} {
		bin := filepath.Join(dir, "mezzo-"+r)
		all[r] = bin
		builds.Go(func() {
			build := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w -X mezzo/api/wire/features.pretend="+r, "-o", bin, "mezzo/cmd/mezzo")
			build.Env = append(os.Environ(), "CGO_ENABLED=0")
			if out, err := build.CombinedOutput(); err != nil {
				t.Errorf("build release %q: %v\n%s", r, err, out)
			}
		})
	}
	builds.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return all
}

// fleet is a cluster whose masters and agent are upgraded one at a time.
type fleet struct {
	*daemons.Cluster
	masters  *daemons.Masters
	releases map[string]string // path of each release's binary
	pids     []int             // the tasks' process IDs at the start, sorted
}

// replace restarts a master or agent with the binary of another release.
func (f *fleet) replace(p *native.Process, release string) {
	f.T.Helper()
	p.Stop()
	p.Bin = f.releases[release]
	p.Start()
}

// checkRefusesToStart restarts p with another release, and checks that p exits with code 1 after
// logging all the given words. The tasks must be unaffected.
func (f *fleet) checkRefusesToStart(p *native.Process, release string, words ...string) {
	f.T.Helper()
	f.replace(p, release)
	code := p.Wait()
	log := p.Log()
	last := log[max(0, len(log)-1000):]
	for _, w := range words {
		if code != 1 || !strings.Contains(last, w) {
			f.T.Errorf("mezzo %s of another release: exit code %d, want %q in\n%s", p.Args[0], code, w, last)
		}
	}
	f.checkTasksIntact("after " + p.Args[0] + " refused")
}

// switchMaster restarts master i with another release and checks that the tasks are unaffected.
func (f *fleet) switchMaster(i int, release string) {
	f.T.Helper()
	f.replace(f.masters.Procs[i], release)
	testenv.Until(f.T, "the master leads or follows", func() bool {
		code := daemons.Get(f.masters.Addrs[i], "/state", nil)
		return code == http.StatusOK || code == http.StatusTemporaryRedirect
	})
	f.checkTasksIntact(fmt.Sprintf("master %d is %q", i, release))
}

// switchAgent restarts the agent with another release and waits for the cluster to recover.
func (f *fleet) switchAgent(release string) {
	f.T.Helper()
	f.replace(f.Agent, release)
	f.awaitRecovery(fmt.Sprintf("the agent is %q", release))
}

// switchMasters restarts each master in turn with another release and waits for the cluster to
// recover.
func (f *fleet) switchMasters(release string) {
	f.T.Helper()
	for i := range f.masters.Procs {
		f.switchMaster(i, release)
	}
	f.awaitRecovery(fmt.Sprintf("the masters are %q", release))
}

// sleepCommand is the command that the tasks run. It includes the test's process ID so that
// taskPIDs can tell them from other processes on this machine.
var sleepCommand = fmt.Sprint("sleep 9", os.Getpid())

// taskPIDs returns the sorted IDs of the processes that run sleepCommand.
func (f *fleet) taskPIDs() []int {
	// Arguments in /proc/PID/cmdline are separated by NUL bytes.
	return testenv.Processes(strings.ReplaceAll(sleepCommand, " ", "\x00"))
}

// checkTasksIntact checks that all tasks are still running, with their original processes.
func (f *fleet) checkTasksIntact(when string) {
	f.T.Helper()
	if now := f.taskPIDs(); !slices.Equal(now, f.pids) {
		f.T.Fatalf("%s: the tasks' processes are %v, and were %v", when, now, f.pids)
	}
	for _, id := range f.Client.Tasks() {
		all := f.Client.Statuses(id)
		if s := all[len(all)-1]; s.GetState() != v1.TaskState_TASK_RUNNING {
			f.T.Fatalf("%s: task %s is %v", when, id, s)
		}
	}
}

// awaitRecovery waits until the leader reports the agent, its reservations and all three tasks, and
// until the executor of the task "custom" answers a message. It then calls checkTasksIntact.
func (f *fleet) awaitRecovery(when string) {
	f.T.Helper()
	testenv.Until(f.T, when+": the leader reports the agent, reservations and tasks", func() bool {
		var state struct {
			Slaves []struct {
				Active   bool
				Reserved map[string]struct{ CPUs, Disk float64 } `json:"reserved_resources"`
			}
			Frameworks []struct {
				Tasks []struct{ State string }
			}
		}
		for _, addr := range f.masters.Addrs {
			if daemons.Get(addr, "/state", &state) != http.StatusOK || len(state.Slaves) != 1 || len(state.Frameworks) != 1 {
				continue
			}
			a, tasks := state.Slaves[0], state.Frameworks[0].Tasks
			allRunning := !slices.ContainsFunc(tasks, func(t struct{ State string }) bool { return t.State != "TASK_RUNNING" })
			// TestUpgrade reserves 1 CPU and 100 MiB of disk for role "r".
			return a.Active && a.Reserved["r"].CPUs == 1 && a.Reserved["r"].Disk == 100 && len(tasks) == 3 && allRunning
		}
		return false
	})
	isMessage := func(ev *wire.Event) bool { return ev.Message != nil }
	earlier := f.Client.Last(isMessage)
	testenv.Until(f.T, when+": the executor answers", func() bool {
		answered, agent := f.Client.Last(isMessage) != earlier, f.Client.Statuses("custom")[0].GetAgentId()
		if !answered { // a message may be lost
			_ = f.Client.Message(f.T.Context(), &v1.ExecutorID{Value: proto.String("own")}, agent, []byte("how many"))
		}
		return answered
	})
	f.checkTasksIntact(when)
}

// awaitRequiredFeature waits until the masters' registry lists the required feature of releaseLater, or no longer does.
func (f *fleet) awaitRequiredFeature(listed bool) {
	f.T.Helper()
	testenv.Until(f.T, fmt.Sprint("the registry lists the required feature: ", listed), func() bool {
		out, err := daemons.RunMezzo(f.T, "admin", "state", "get", "registry/features", "--master="+f.Master)
		return err == nil && strings.Contains(out, "pretended-required") == listed
	})
}

// TestUpgrade checks that a cluster can be upgraded and rolled back between adjacent releases, one
// process at a time, without affecting tasks. A release that does not know a required feature that
// is in use must refuse to start, explain why and leave the state intact.
//
// The cluster has three masters and an agent with three tasks: a plain command, a command with a
// persistent volume on reserved resources, and a task of a custom executor.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	// Start the cluster with the oldest release.
	addrs := daemons.FreeAddrs(3)
	f := &fleet{releases: buildReleases(t), masters: &daemons.Masters{T: t, Addrs: addrs}}
	list := strings.Join(addrs, ",")
	for _, addr := range addrs {
		f.masters.Procs = append(f.masters.Procs,
			native.LaunchAs(t, f.releases[releaseTested], append(f.masters.Args(addr, t.TempDir()), "--masters="+list)...))
	}
	f.masters.AwaitLeader()
	f.Cluster = daemons.NewClusterWith(t, list, f.releases[releaseTested], func(info *v1.FrameworkInfo) {
		info.Roles, info.Principal = []string{"r"}, proto.String("p")
		for _, c := range []v1.FrameworkInfo_Capability_Type{
			v1.FrameworkInfo_Capability_MULTI_ROLE, v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT,
		} {
			info.Capabilities = append(info.Capabilities, &v1.FrameworkInfo_Capability{Type: c.Enum()})
		}
	})

	// Reserve resources, create the volume and launch the tasks, all in one ACCEPT. The helpers are
	// in volumes_test.go and assume role "r" and principal "p".
	plain, custom := "plain", "custom"
	f.AcceptOperations([]*v1.TaskInfo{
		f.TaskWithVolume("with-volume", "echo kept > data/file; exec "+sleepCommand),
		{
			Name: &plain, TaskId: &v1.TaskID{Value: &plain}, Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
			Command: &v1.CommandInfo{Value: proto.String("exec " + sleepCommand)},
		},
		{
			Name: &custom, TaskId: &v1.TaskID{Value: &custom}, Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
			Data: []byte("exec " + sleepCommand),
			Executor: &v1.ExecutorInfo{
				ExecutorId: &v1.ExecutorID{Value: proto.String("own")}, Type: v1.ExecutorInfo_CUSTOM.Enum(),
				Command:   &v1.CommandInfo{Value: proto.String("exec " + daemons.BuildExecutor(t))},
				Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
			},
		},
	},
		&v1.Offer_Operation{Type: v1.Offer_Operation_RESERVE.Enum(),
			Reserve: &v1.Offer_Operation_Reserve{Resources: []*v1.Resource{daemons.Reserved("cpus", 1), daemons.Reserved("disk", 100)}}},
		&v1.Offer_Operation{Type: v1.Offer_Operation_CREATE.Enum(),
			Create: &v1.Offer_Operation_Create{Volumes: []*v1.Resource{daemons.Volume("store", 64)}}},
	)
	for _, id := range []string{"with-volume", plain, custom} {
		f.AwaitTask(id, v1.TaskState_TASK_RUNNING)
	}
	t.Cleanup(func() { // after a failure, the tasks would outlive their killed shims
		testenv.Kill(strings.ReplaceAll(sleepCommand, " ", "\x00"))
	})
	testenv.Until(t, "each task has a process", func() bool {
		f.pids = f.taskPIDs()
		return len(f.pids) == 3
	})
	f.awaitRecovery("at the start")

	// Upgrade, masters first.
	f.switchMasters(releaseNext)
	f.switchAgent(releaseNext)

	// releaseLater uses a feature that releaseNext knows but releaseTested does not. Rolling back
	// by one release must work, and rolling back by two must be refused.
	const refusalText = `requires the feature "pretended-required" of "mezzo `
	f.switchAgent(releaseLater)
	f.checkRefusesToStart(f.Agent, releaseTested, filepath.Join(f.Work, "meta"), refusalText, "start the release that wrote it")
	f.switchAgent(releaseNext)

	// The same for a master, which must lead in order to write the feature to the registry.
	f.switchMaster(0, releaseLater)
	for leader := f.masters.AwaitLeader(); leader != 0; leader = f.masters.AwaitLeader() {
		f.switchMaster(leader, releaseNext) // force elections until master 0 wins
	}
	f.awaitRequiredFeature(true)
	f.checkRefusesToStart(f.masters.Procs[0], releaseTested, refusalText, "start the release that wrote it")
	f.switchMaster(0, releaseNext)
	f.awaitRecovery("the required feature is no longer in use")
	f.awaitRequiredFeature(false)

	// Roll back to the oldest release, agent first.
	f.switchAgent(releaseTested)
	f.switchMasters(releaseTested)
	f.killWorkload(plain, "with-volume")
}

// killWorkload kills the given tasks, shuts down the executor and waits until no container is left.
func (f *fleet) killWorkload(tasks ...string) {
	f.T.Helper()
	agent := f.AwaitTask(tasks[0], v1.TaskState_TASK_RUNNING).GetAgentId()
	for _, id := range tasks {
		if err := f.Client.Kill(f.T.Context(), &v1.TaskID{Value: &id}, agent, nil); err != nil {
			f.T.Fatal(err)
		}
	}
	if err := f.Client.Shutdown(f.T.Context(), &v1.ExecutorID{Value: proto.String("own")}, agent); err != nil {
		f.T.Fatal(err)
	}
	testenv.Until(f.T, "no container is left", func() bool { return len(daemons.ShimPIDs(f.Work)) == 0 && len(f.taskPIDs()) == 0 })
}
