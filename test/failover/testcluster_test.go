package failover

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// testCluster is the fixture of most tests in this package: a master, an agent that the test can
// kill, and a subscribed framework. The framework only records the events that it receives. The
// test launches tasks with accept and waits for them with awaitTask.
type testCluster struct {
	t         *testing.T
	master    string // comma-separated addresses of the masters
	agentAddr string // host:port
	agent     *process
	work      string // the agent's work_dir
	image     string // reference of a busybox image
	client    *scheduler.Client

	mu         sync.Mutex                       // guards the recorded events below
	offers     []*v1.Offer                      // neither accepted nor rescinded yet
	statuses   map[string][]*v1.TaskStatus      // by task ID, oldest first
	messages   []string                         // from executors
	failures   []*wire.Event_Failure            // exits of executors and losses of agents
	operations map[string][]*v1.OperationStatus // by operation ID, oldest first
}

// newTestCluster starts a testCluster with one master. The change functions modify the
// FrameworkInfo before the framework subscribes.
func newTestCluster(t *testing.T, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	addr := freeAddrs(t, 1)
	launchMasters(t, addr).awaitLeader()
	return newTestClusterWith(t, addr[0], "", change...)
}

// workspace creates a temporary directory that contains a busybox image archive, and returns both
// paths. It skips the test if containerd cannot run on this machine.
func workspace(t *testing.T) (dir, archive string) {
	t.Helper()
	testenv.NeedContainerd(t)
	dir, err := os.MkdirTemp("", "mezzo") // t.TempDir is too long for unix socket paths (108 bytes)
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
// agent's binary; empty means the mezzo under test.
func newTestClusterWith(t *testing.T, masters, bin string, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	dir, archive := workspace(t)
	s := &testCluster{t: t, work: dir + "/a", image: "file://" + archive,
		statuses: map[string][]*v1.TaskStatus{}, operations: map[string][]*v1.OperationStatus{}}
	s.master = masters
	s.agentAddr = freeAddrs(t, 1)[0]
	s.agent = launchAs(t, bin, "agent", "--ip=127.0.0.1", "--port="+strings.Split(s.agentAddr, ":")[1],
		"--master="+masters, "--work_dir="+s.work,
		"--isolation=none", "--containerd=private", "--resources=cpus:8;mem:4096", "--registration_backoff_factor=50ms",
		"--executor_registration_timeout=5secs", "--executor_shutdown_grace_period=2secs")
	t.Cleanup(func() { stopAgentAndContainerd(t, s.agent, s.work) })
	s.subscribe(change...)
	return s
}

// subscribe starts the framework, which records its events until the test ends.
func (s *testCluster) subscribe(change ...func(*v1.FrameworkInfo)) {
	s.t.Helper()
	detector, err := election.Parse(s.master)
	if err != nil {
		s.t.Fatal(err)
	}
	info := &v1.FrameworkInfo{
		User: proto.String("root"), Name: proto.String("own"), FailoverTimeout: proto.Float64(3600),
		Capabilities: []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()}},
	}
	for _, f := range change {
		f(info)
	}
	s.client, err = scheduler.New(scheduler.Config{
		Master: detector, MinBackoff: 50 * time.Millisecond, MaxBackoff: 200 * time.Millisecond, Framework: info,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- s.client.Run(ctx, scheduler.Handler{
			Offers: func(_ context.Context, o []*v1.Offer) error {
				s.withLock(func() { s.offers = append(s.offers, o...) })
				return nil
			},
			Rescind: func(_ context.Context, id *v1.OfferID) error {
				s.withLock(func() {
					s.offers = slices.DeleteFunc(s.offers, func(o *v1.Offer) bool { return o.GetId().GetValue() == id.GetValue() })
				})
				return nil
			},
			Update: func(_ context.Context, st *v1.TaskStatus) error {
				id := st.GetTaskId().GetValue()
				s.withLock(func() { s.statuses[id] = append(s.statuses[id], st) })
				return nil
			},
			OperationUpdate: func(_ context.Context, st *v1.OperationStatus) error {
				id := st.GetOperationId().GetValue()
				s.withLock(func() { s.operations[id] = append(s.operations[id], st) })
				return nil
			},
			Message: func(_ context.Context, m *wire.Event_Message) error {
				s.withLock(func() { s.messages = append(s.messages, string(m.GetData())) })
				return nil
			},
			Failure: func(_ context.Context, f *wire.Event_Failure) error {
				s.withLock(func() { s.failures = append(s.failures, f) })
				return nil
			},
		})
	}()
	s.t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			s.t.Errorf("the framework ended: %v", err)
		}
	})
}

func (s *testCluster) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// accept waits until the outstanding offers total at least one CPU, and accepts them all with one
// operation. newOp builds that operation from the first offer. The offers are combined because a
// single one may contain only the resources that one task has just released.
func (s *testCluster) accept(newOp func(o *v1.Offer) *v1.Offer_Operation) {
	s.t.Helper()
	var offers []*v1.Offer
	testenv.Until(s.t, "at least one CPU is offered", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		var cpus float64
		for _, o := range s.offers {
			for _, r := range o.GetResources() {
				if r.GetName() == "cpus" {
					cpus += r.GetScalar().GetValue()
				}
			}
		}
		if cpus < 1 {
			return false
		}
		offers, s.offers = s.offers, nil
		return true
	})
	if err := s.client.Accept(s.t.Context(), offers, []*v1.Offer_Operation{newOp(offers[0])},
		&v1.Filters{RefuseSeconds: proto.Float64(0)}); err != nil {
		s.t.Fatal(err)
	}
}

func scalar(name string, v float64) *v1.Resource {
	return &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &v}}
}

// awaitTask waits until the latest status of a task has the given state, and returns that status.
func (s *testCluster) awaitTask(id string, state v1.TaskState) (last *v1.TaskStatus) {
	s.t.Helper()
	testenv.Until(s.t, fmt.Sprintf("%s is %s", id, state), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if all := s.statuses[id]; len(all) > 0 {
			last = all[len(all)-1]
		}
		return last != nil && last.GetState() == state
	})
	return last
}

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
