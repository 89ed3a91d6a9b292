package failover

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// testCluster is the fixture of most tests in this package: a master, an agent that the test can
// kill, and a subscribed framework. The framework only records the events that it receives. The
// test launches tasks with accept and waits for them with awaitTask.
type testCluster struct {
	t         *testing.T
	master    string // comma-separated addresses of the masters
	agentAddr string // host:port
	agent     *native.Process
	work      string // the agent's work_dir
	image     string // reference of a busybox image
	client    *schedulertest.Recorder
}

// newTestCluster starts a testCluster with one master. The change functions modify the
// FrameworkInfo before the framework subscribes.
func newTestCluster(t *testing.T, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	addr := freeAddrs(1)
	launchMasters(t, addr).awaitLeader()
	return newTestClusterWith(t, addr[0], native.Binary(t), change...)
}

// workspace creates a temporary directory that contains a busybox image archive, and returns both
// paths. It skips the test if containerd cannot run on this machine.
func workspace(t *testing.T) (dir, archive string) {
	t.Helper()
	testenv.NeedContainerd(t)
	dir, err := os.MkdirTemp("", "mezzo") // not native.ShortDir: the tasks of a killed agent may leave mounts in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	archive = filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		t.Fatal(err)
	}
	return dir, archive
}

// newTestClusterWith is like newTestCluster, but uses masters that are already running. bin is the
// agent's binary.
func newTestClusterWith(t *testing.T, masters, bin string, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	dir, archive := workspace(t)
	s := &testCluster{t: t, work: dir + "/a", image: "file://" + archive}
	s.master = masters
	s.agentAddr = freeAddrs(1)[0]
	s.agent = native.LaunchAs(t, bin, "agent", "--ip=127.0.0.1", "--port="+strings.Split(s.agentAddr, ":")[1],
		"--master="+masters, "--work_dir="+s.work,
		"--isolation=none", "--containerd=private", "--resources=cpus:8;mem:4096", "--registration_backoff_factor=50ms",
		"--executor_registration_timeout=5secs", "--executor_shutdown_grace_period=2secs")
	t.Cleanup(func() { stopAgentAndContainerd(t, s.agent, s.work) })
	info := schedulertest.Info("own", v1.FrameworkInfo_Capability_PARTITION_AWARE)
	info.FailoverTimeout = new(3600.0)
	for _, f := range change {
		f(info)
	}
	cfg := scheduler.Config{Framework: info, MinBackoff: 50 * time.Millisecond, MaxBackoff: 200 * time.Millisecond}
	s.client = schedulertest.Record(t, schedulertest.New(t, masters, cfg))
	return s
}

// accept waits until the outstanding offers total at least one CPU, and accepts them all with one
// operation. newOp builds that operation from the first offer. The offers are combined because a
// single one may contain only the resources that one task has just released.
func (s *testCluster) accept(newOp func(o *v1.Offer) *v1.Offer_Operation) {
	s.t.Helper()
	offers := s.client.AwaitOffers(s.t, func(all []*v1.Offer) bool { return schedulertest.Sum(all, "cpus") >= 1 })
	s.client.Perform(s.t, offers, newOp(offers[0]))
}

// awaitTask waits until the latest status of a task has the given state, and returns that status.
func (s *testCluster) awaitTask(id string, state v1.TaskState) *v1.TaskStatus {
	s.t.Helper()
	return s.client.AwaitLatest(s.t, id, state)
}

var scalar = schedulertest.Scalar

// buildProgram builds the Go program in testdata/name and returns the path of the binary.
func buildProgram(t *testing.T, name string) string {
	t.Helper()
	// Each task has a private /tmp. Tasks can still see this path, because package native makes
	// /var/tmp the default TMPDIR.
	path := filepath.Join(t.TempDir(), name)
	cmd := exec.Command("go", "build", "-o", path, "./testdata/"+name)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return path
}

// object is a JSON object.
type object = map[string]any

// agentCall sends a call to the agent's operator API and returns the HTTP status and the decoded
// response. The status is 0 if the agent cannot be reached.
func (s *testCluster) agentCall(call object) (int, object) {
	s.t.Helper()
	body, err := json.Marshal(call)
	if err != nil {
		s.t.Fatal(err)
	}
	resp, err := http.Post("http://"+s.agentAddr+"/api/v1", "application/json", bytes.NewReader(body))
	if err != nil {
		s.t.Logf("%v: %v", call["type"], err) // the agent may still be starting
		return 0, nil
	}
	defer resp.Body.Close()
	out, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	answer := object{}
	if json.Unmarshal(out, &answer) != nil && resp.StatusCode >= 300 {
		s.t.Logf("%v: %d %s", call["type"], resp.StatusCode, out)
	}
	return resp.StatusCode, answer
}
