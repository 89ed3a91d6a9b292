// Command mesosgoexec is a test executor that uses the mesos-go library (v1 HTTP API); test/integration/tasks
// runs it. It executes each task's data field as a shell command, and echoes framework messages with
// the number of running tasks appended. It is built in GOPATH mode against Debian's package of the
// library and contains no mezzo code.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/executor/calls"
	"github.com/mesos/mesos-go/api/v1/lib/executor/config"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli/httpexec"
)

var codec = flag.String("codec", "protobuf", "protobuf or json")

func main() {
	flag.Parse()
	cfg, err := config.FromEnv()
	if err != nil {
		fail(err)
	}
	e := &shellExecutor{
		cfg: cfg, running: map[string]*exec.Cmd{}, tasks: map[string]mesos.TaskInfo{}, updates: map[string]executor.Call_Update{},
	}
	if err := e.run(context.Background()); err != nil {
		fail(err)
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "mesosgoexec:", err)
	os.Exit(1)
}

// shellExecutor tracks the running tasks, and the unacknowledged tasks and updates that it must
// resend when it resubscribes.
type shellExecutor struct {
	cfg    config.Config
	sender calls.Sender

	mu      sync.Mutex
	running map[string]*exec.Cmd            // by task ID
	tasks   map[string]mesos.TaskInfo       // tasks with no acknowledged update yet, by task ID
	updates map[string]executor.Call_Update // unacknowledged updates, by UUID
}

// errShutdown ends the event loop after a SHUTDOWN event.
var errShutdown = errors.New("shut down")

// run subscribes, and resubscribes after each disconnection. It returns after SHUTDOWN, or when it
// is disconnected and the last event is older than the recovery timeout.
func (e *shellExecutor) run(ctx context.Context) error {
	c := codecs.ByMediaType[codecs.MediaTypeProtobuf]
	if *codec == "json" {
		c = codecs.ByMediaType[codecs.MediaTypeJSON]
	}
	api := url.URL{Scheme: "http", Host: e.cfg.AgentEndpoint, Path: "/api/v1/executor"}
	http := httpcli.New(
		httpcli.Endpoint(api.String()), httpcli.Codec(c),
		httpcli.Do(httpcli.With(httpcli.Timeout(0))),
	)
	options := executor.CallOptions{calls.Framework(e.cfg.FrameworkID), calls.Executor(e.cfg.ExecutorID)}
	e.sender = calls.SenderWith(httpexec.NewSender(http.Send), options...)
	subscriber := calls.SenderWith(httpexec.NewSender(http.Send, httpcli.Close(true)), options...)
	for lastEventAt := time.Now(); ; {
		err := e.subscribe(ctx, subscriber, &lastEventAt)
		if err == errShutdown {
			return nil
		}
		fmt.Fprintln(os.Stderr, "disconnected:", err)
		if time.Since(lastEventAt) > e.cfg.RecoveryTimeout {
			return errors.New("the agent did not return within the recovery timeout")
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// subscribe handles the events of one subscription until it ends, updating *lastEventAt on each.
func (e *shellExecutor) subscribe(ctx context.Context, sender calls.Sender, lastEventAt *time.Time) error {
	e.mu.Lock()
	var tasks []mesos.TaskInfo
	for _, t := range e.tasks {
		tasks = append(tasks, t)
	}
	var updates []executor.Call_Update
	for _, u := range e.updates {
		updates = append(updates, u)
	}
	e.mu.Unlock()
	resp, err := sender.Send(ctx, calls.NonStreaming(calls.Subscribe(tasks, updates)))
	if resp != nil {
		defer resp.Close()
	}
	if err != nil {
		return err
	}
	for {
		var ev executor.Event
		if err := resp.Decode(&ev); err != nil {
			return err
		}
		*lastEventAt = time.Now()
		if err := e.handle(ctx, &ev); err != nil {
			return err
		}
	}
}

func (e *shellExecutor) handle(ctx context.Context, ev *executor.Event) error {
	switch ev.GetType() {
	case executor.Event_SUBSCRIBED:
		fmt.Println("subscribed to", ev.GetSubscribed().AgentInfo.GetHostname())
	case executor.Event_LAUNCH:
		e.launch(ctx, ev.GetLaunch().GetTask())
	case executor.Event_KILL:
		e.mu.Lock()
		defer e.mu.Unlock()
		if cmd := e.running[ev.GetKill().TaskID.Value]; cmd != nil {
			syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
	case executor.Event_ACKNOWLEDGED:
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.tasks, ev.GetAcknowledged().TaskID.Value)
		delete(e.updates, string(ev.GetAcknowledged().UUID))
	case executor.Event_MESSAGE:
		e.mu.Lock()
		n := len(e.running)
		e.mu.Unlock()
		return calls.SendNoData(ctx, e.sender, calls.NonStreaming(calls.Message([]byte(fmt.Sprintf("%s %d", ev.GetMessage().GetData(), n)))))
	case executor.Event_SHUTDOWN:
		e.shutdown()
		return errShutdown
	case executor.Event_ERROR:
		return errors.New(ev.GetError().GetMessage())
	}
	return nil
}

// shutdown kills all tasks and waits up to a second for them to exit, then briefly for their
// terminal updates to be sent.
func (e *shellExecutor) shutdown() {
	e.mu.Lock()
	for _, cmd := range e.running {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	e.mu.Unlock()
	for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		e.mu.Lock()
		n := len(e.running)
		e.mu.Unlock()
		if n == 0 {
			time.Sleep(100 * time.Millisecond)
			return
		}
	}
}

// launch starts a task's command and reports TASK_RUNNING. A goroutine reports the terminal state.
func (e *shellExecutor) launch(ctx context.Context, t mesos.TaskInfo) {
	cmd := exec.Command("sh", "-c", string(t.GetData()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that Kill(-pid) also kills its children
	e.mu.Lock()
	e.tasks[t.TaskID.Value] = t
	err := cmd.Start()
	if err == nil {
		e.running[t.TaskID.Value] = cmd
	}
	e.mu.Unlock()
	if err != nil {
		e.sendUpdate(ctx, t, mesos.TASK_FAILED)
		return
	}
	e.sendUpdate(ctx, t, mesos.TASK_RUNNING)
	go func() {
		state := mesos.TASK_FINISHED
		if err := cmd.Wait(); err != nil {
			state = mesos.TASK_FAILED
		}
		if cmd.ProcessState.Sys().(syscall.WaitStatus).Signaled() {
			state = mesos.TASK_KILLED
		}
		e.mu.Lock()
		delete(e.running, t.TaskID.Value)
		e.mu.Unlock()
		e.sendUpdate(ctx, t, state)
	}()
}

// sendUpdate sends a status update and stores it until the agent acknowledges it.
func (e *shellExecutor) sendUpdate(ctx context.Context, t mesos.TaskInfo, state mesos.TaskState) {
	uuid := make([]byte, 16)
	rand.Read(uuid)
	source := mesos.SOURCE_EXECUTOR
	update := calls.Update(mesos.TaskStatus{
		TaskID: t.TaskID, State: &state, Source: &source, ExecutorID: &mesos.ExecutorID{Value: e.cfg.ExecutorID}, UUID: uuid,
	})
	e.mu.Lock()
	e.updates[string(uuid)] = *update.Update
	e.mu.Unlock()
	if err := calls.SendNoData(ctx, e.sender, calls.NonStreaming(update)); err != nil {
		fmt.Fprintln(os.Stderr, "update:", err) // the next SUBSCRIBE resends the update
	}
}
