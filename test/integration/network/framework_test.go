package network

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/client/executor"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// launcher is a framework that launches the tasks that a test describes, with the principal and the role of
// `mezzo run`.
type launcher struct {
	client *scheduler.Client
	queue  chan *v1.TaskInfo

	mu       sync.Mutex
	tasks    map[string]*v1.TaskInfo   // as the test has described them, by task ID
	statuses map[string]*v1.TaskStatus // the newest, by task ID
}

// mappedPort is the ports resource of a task whose description contains "MAPPED".
const mappedPort = 31080

// startLauncher subscribes a launcher, which runs until the test ends.
func startLauncher(t *testing.T, c *netns.Cluster) *launcher {
	info := schedulertest.Info("launcher")
	info.Checkpoint = new(true)
	l := &launcher{queue: make(chan *v1.TaskInfo, 1000), tasks: map[string]*v1.TaskInfo{}, statuses: map[string]*v1.TaskStatus{}}
	l.client = c.Scheduler(scheduler.Config{Framework: info})
	schedulertest.Run(t, l.client, scheduler.Handler{Offers: l.offers, Update: l.update})
	return l
}

func (l *launcher) offers(ctx context.Context, offers []*v1.Offer) error {
	for _, o := range offers {
		var tasks []*v1.TaskInfo
		var wants []map[string]float64
		for len(l.queue) > 0 {
			tasks = append(tasks, <-l.queue)
			wants = append(wants, map[string]float64{"cpus": 0.01, "mem": 32})
		}
		resources, fits := scheduler.TakeAll(o, wants...)
		if !fits || len(tasks) == 0 {
			for _, task := range tasks {
				l.queue <- task
			}
			_ = l.client.Decline(ctx, &v1.Filters{RefuseSeconds: new(600.0)}, o) // launch revives the offers
			continue
		}
		for i, task := range tasks {
			tasks[i] = proto.CloneOf(task)
			tasks[i].AgentId = o.GetAgentId()
			tasks[i].Resources = append(tasks[i].Resources, resources[i]...)
		}
		_ = l.client.Launch(ctx, o, tasks...) // a lost launch gets a status
	}
	return nil
}

// update keeps a status. It queues a task again whose launch has not reached the agent, which happens if the launcher
// accepts an offer just after a test has killed that agent.
func (l *launcher) update(_ context.Context, s *v1.TaskStatus) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := s.GetTaskId().GetValue()
	isLost := s.GetState() == v1.TaskState_TASK_LOST || s.GetState() == v1.TaskState_TASK_DROPPED
	if isLost && l.statuses[id] == nil && s.GetSource() == v1.TaskStatus_SOURCE_MASTER {
		l.queue <- l.tasks[id]
		return nil
	}
	l.statuses[id] = s
	return nil
}

// launch queues a task, which is described in protobuf text format.
func (l *launcher) launch(t *testing.T, id, text string) {
	t.Helper()
	if strings.Contains(text, "MAPPED") {
		text += ` resources { name: "ports" type: RANGES ranges { range { begin: MAPPED end: MAPPED } } }`
	}
	task := &v1.TaskInfo{}
	text = fmt.Sprintf("name: %q task_id { value: %[1]q } %s", id, strings.ReplaceAll(text, "MAPPED", fmt.Sprint(mappedPort)))
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(text), task); err != nil {
		t.Fatal(err)
	}
	l.mu.Lock()
	l.tasks[id] = task
	l.mu.Unlock()
	l.queue <- task
}

// status returns a task's newest status; nil if it has none.
func (l *launcher) status(id string) *v1.TaskStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.statuses[id]
}

// until waits for a condition, and meanwhile asks for offers while tasks are queued.
func (l *launcher) until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testenv.Until(t, what, func() bool {
		if len(l.queue) > 0 {
			_ = l.client.Revive(t.Context()) // repeated
		}
		return ok()
	})
}

// await waits until a task has a state, and returns that status. The task must not end in another one.
func (l *launcher) await(t *testing.T, id string, state v1.TaskState) *v1.TaskStatus {
	t.Helper()
	var s *v1.TaskStatus
	l.until(t, fmt.Sprint(id, " is ", state), func() bool {
		s = l.status(id)
		return s != nil && (s.GetState() == state || scheduler.Ended(s.GetState()))
	})
	if s.GetState() != state {
		t.Fatalf("%s is %v, want %v: %s", id, s.GetState(), state, s.GetMessage())
	}
	return s
}

// addressIn returns the first IP address in a status.
func addressIn(s *v1.TaskStatus) string {
	for _, n := range s.GetContainerStatus().GetNetworkInfos() {
		for _, a := range n.GetIpAddresses() {
			return a.GetIpAddress()
		}
	}
	return ""
}

// executorVariable turns the test program into a custom executor.
const executorVariable = "MEZZO_TEST_EXECUTOR"

func init() {
	if os.Getenv(executorVariable) != "" {
		fmt.Fprintln(os.Stderr, runExecutor())
		os.Exit(1)
	}
}

// runExecutor reports each task as running until it is killed. It claims an address that is not its own, and sends
// no token, as the executors of pymesos don't.
func runExecutor() error {
	cfg, err := executor.FromEnv()
	if err != nil {
		return err
	}
	cfg.Token = ""
	c, err := executor.New(cfg)
	if err != nil {
		return err
	}
	forged := &v1.ContainerStatus{NetworkInfos: []*v1.NetworkInfo{{
		Name: new("mezzo"), IpAddresses: []*v1.NetworkInfo_IPAddress{{IpAddress: proto.String(forgedAddress)}},
	}}}
	return c.Run(context.Background(), executor.Handler{
		Launch: func(ctx context.Context, t *v1.TaskInfo) error {
			return c.Update(ctx, &v1.TaskStatus{TaskId: t.GetTaskId(), State: v1.TaskState_TASK_RUNNING.Enum(), ContainerStatus: forged})
		},
		Kill: func(ctx context.Context, k *wire.Event_Kill) error {
			return c.Update(ctx, &v1.TaskStatus{TaskId: k.GetTaskId(), State: v1.TaskState_TASK_KILLED.Enum()})
		},
	})
}

const forgedAddress = "192.0.2.1"
