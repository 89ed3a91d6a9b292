package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"mezzo/access/guard"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/recordio"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/cli"
	"mezzo/client/login"
	"mezzo/internal/httpcall"
	"mezzo/internal/taskstream"
	"mezzo/internal/taskstream/streamtest"
	"mezzo/master/core"
)

// now is the time at which commands run in tests, in seconds since the epoch.
const now = 1_800_000_000 // 2027-01-15T08:00:00Z

// Exit codes of `mezzo run`.
const (
	codeNotRun      = 125 // the task could not run
	codeInterrupted = 130 // 128 + SIGINT
)

// cluster is a single HTTP server that acts as both master and agent for the tests of this package.
// A test installs canned responses with set and executes a command with run. Tests of `mezzo run --group`
// also set script, which plays the master's side of the scheduler API.
type cluster struct {
	t      *testing.T
	server *httptest.Server
	guard  *guard.Guard // allows everything

	mu            sync.Mutex
	answers       map[master.Call_Type]string // canned JSON responses to operator calls
	refuse        map[master.Call_Type]string // canned error messages; sent with status 404, or 409 if they start with "409 "
	wrongType     master.Response_Type        // if set, overrides the type of every response
	operatorCalls []*master.Call              // operator calls received so far
	roles         string                      // see setRoles
	setOrder      []master.Call_Type          // the keys of answers, in the order in which they were last set
	snapshot      *core.Snapshot              // if not nil, /views shows it instead of the answers
	oversized     string                      // the answer to /services/oversized
	drainPlan     string                      // the answer to /services/drain
	revision      int                         // of its API
	drainProgress func() string               // returns the answer to /services/drain/progress
	sandboxes     map[string]string           // by task ID; an empty one may not be read
	output        map[string][]web.LogEvent   // by sandbox
	endedTasks    sync.Map                    // has the IDs of the tasks whose streams have ended
	streamRefusal *httpcall.Error             // if not nil, the answer to each request for a stream

	oneOffs

	// script runs in the HTTP handler of each SUBSCRIBE call, after SUBSCRIBED has been sent.
	script         func(*subscription)
	schedulerCalls chan *wire.Call // received calls other than SUBSCRIBE; read by subscription.expect
}

// subscription is the fake master's side of a scheduler's event stream. Scripts use it to send
// events and to wait for calls.
type subscription struct {
	c   *cluster
	w   *recordio.Writer
	f   http.Flusher
	ctx context.Context

	framework *v1.FrameworkInfo // from the SUBSCRIBE call
}

// newCluster starts a fake cluster without any agents, frameworks or tasks. Every framework that
// subscribes gets the ID "fw".
func newCluster(t *testing.T) *cluster {
	c := &cluster{
		t: t, answers: make(map[master.Call_Type]string), refuse: make(map[master.Call_Type]string),
		sandboxes: map[string]string{}, output: map[string][]web.LogEvent{},
		schedulerCalls: make(chan *wire.Call, 100), drainPlan: "{}",
		drainProgress: func() string { return "{}" },
	}
	c.revision = discovery.APIRevision
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/v1", c.operator)
	mux.HandleFunc("POST /api/v1/scheduler", c.scheduler)
	mux.HandleFunc("GET /whoami", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"principal": "ann"}`) })
	mux.HandleFunc("GET /teams", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"open": true}`) })
	mux.HandleFunc("/services", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"projects": []}`) })
	mux.HandleFunc("GET /services/failures", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{}`) })
	mux.HandleFunc("GET /services/oversized", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, c.oversized) })
	mux.HandleFunc("GET /services/drain", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, c.drainPlan) })
	mux.HandleFunc("GET /services/drain/progress", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, c.drainProgress())
	})
	mux.HandleFunc("GET "+discovery.Path, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(discovery.Cluster{Name: "prod", APIRevision: c.revision})
	})
	c.serveViews(mux)
	mux.HandleFunc("GET "+web.LogPath, c.taskLog)
	mux.HandleFunc("GET "+web.StreamPath, c.taskStream)
	c.serveOneOffs(mux)
	c.server = startServer(t, mux)
	t.Cleanup(func() {
		c.server.CloseClientConnections()
		c.server.Close()
	})
	return c
}

func (c *cluster) addr() string { return c.server.Listener.Addr().String() }

// set sets the answer to calls of a type. In text, AGENT stands for the fake agent's address.
func (c *cluster) set(t master.Call_Type, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers[t] = strings.ReplaceAll(text, "AGENT", c.addr())
	c.setOrder = append(slices.DeleteFunc(c.setOrder, func(other master.Call_Type) bool { return other == t }), t)
}

// operator serves the operator API. It records each call and replies with the canned error or
// response, or with an empty response if there is neither.
func (c *cluster) operator(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	call := &master.Call{}
	if err := codec.Protobuf.Unmarshal(body, call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.operatorCalls = append(c.operatorCalls, call)
	if t := call.GetType(); t == master.Call_GET_STATE || t == master.Call_GET_TASKS || t == master.Call_GET_USAGE {
		c.t.Errorf("a command has called %v, whose answer grows with the tasks of the cluster: read /views", t)
	}
	if text, ok := c.refuse[call.GetType()]; ok {
		status := http.StatusNotFound
		if rest, ok := strings.CutPrefix(text, "409 "); ok {
			text, status = rest, http.StatusConflict
		}
		http.Error(w, text, status)
		return
	}
	text, ok := c.answers[call.GetType()]
	if !ok {
		text = "{}"
	}
	resp := &master.Response{}
	if err := mesosjson.Unmarshal([]byte(text), resp); err != nil {
		c.t.Errorf("canned answer: %v", err)
	}
	// A response type has the same name as its call type, but not the same number.
	resp.Type = master.Response_Type(master.Response_Type_value[call.GetType().String()]).Enum()
	if c.wrongType != master.Response_UNKNOWN {
		resp.Type = c.wrongType.Enum()
	}
	b, _ := codec.Protobuf.Marshal(resp)
	_, _ = w.Write(b)
}

// taskLog serves c.output as an agent does, but ends the log even if the request asks to follow it. Each write counts as one line.
func (c *cluster) taskLog(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	sandbox, ok := c.sandboxes[r.URL.Query().Get("task")]
	events := c.output[sandbox]
	c.mu.Unlock()
	if !ok {
		http.Error(w, "this agent knows no such task", http.StatusNotFound)
		return
	}
	if sandbox == "" {
		http.Error(w, "ann may not read the output and files of this task", http.StatusForbidden)
		return
	}
	first, err := strconv.Atoi(r.URL.Query().Get("cursor"))
	if lines, linesErr := strconv.Atoi(r.URL.Query().Get("lines")); err != nil && linesErr == nil {
		first = max(0, len(events)-lines)
	}
	for _, e := range slices.Concat(events[first:], []web.LogEvent{{End: true, Cursor: strconv.Itoa(len(events))}}) {
		_ = json.NewEncoder(w).Encode(e) // the client may be gone
	}
}

// taskStream serves the stream of a task: what its sandbox gets until the task ends.
func (c *cluster) taskStream(w http.ResponseWriter, r *http.Request) {
	if e := c.streamRefusal; e != nil {
		w.Header().Set(reasons.Header, string(e.Reason))
		http.Error(w, e.Message, e.Status)
		return
	}
	task, shim := r.URL.Query().Get("task"), taskstream.NewPipe(taskstream.Window)
	defer shim.Close()
	go func() {
		for sent := 0; ; {
			_, ended := c.endedTasks.Load(task)
			c.mu.Lock()
			events := c.output[c.sandboxes[task]][sent:]
			c.mu.Unlock()
			for _, e := range events {
				kind := map[string]taskstream.Kind{"stdout": taskstream.Stdout, "stderr": taskstream.Stderr}[e.Stream]
				_, _ = shim.Write(taskstream.Record(kind, e.Data)) // the client may be gone
			}
			sent += len(events)
			if ended {
				shim.CloseWrite()
				return
			}
			select {
			case <-shim.Done():
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	streamtest.Serve(w, r, shim)
}

// setSandbox gives a task on the fake agent a sandbox without output.
func (c *cluster) setSandbox(task, sandbox string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sandboxes[task] = sandbox
}

// write appends text to stdout or stderr in a sandbox of the fake agent.
func (c *cluster) write(file, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sandbox, events := path.Dir(file), c.output[path.Dir(file)]
	e := web.LogEvent{Stream: path.Base(file), Data: []byte(text), Cursor: strconv.Itoa(len(events) + 1)}
	c.output[sandbox] = append(events, e)
}

// scheduler serves the scheduler API. It runs c.script for SUBSCRIBE and queues all other calls.
func (c *cluster) scheduler(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	call := &wire.Call{}
	if err := codec.Protobuf.Unmarshal(body, call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if call.GetType() != wire.Call_SUBSCRIBE {
		c.schedulerCalls <- call // before the answer, so that calls stay in order
		w.WriteHeader(http.StatusAccepted)
		return
	}
	w.Header().Set("Mesos-Stream-Id", "s")
	s := &subscription{
		c: c, w: recordio.NewWriter(w), f: w.(http.Flusher), ctx: r.Context(), framework: call.GetSubscribe().GetFrameworkInfo(),
	}
	s.send(&wire.Event{
		Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{FrameworkId: &v1.FrameworkID{Value: proto.String("fw")}},
	})
	c.script(s)
	// Keep the event stream open until the client disconnects.
	<-s.ctx.Done()
}

func (s *subscription) send(ev *wire.Event) {
	b, err := codec.Protobuf.Marshal(ev)
	if err != nil {
		s.c.t.Error(err)
	}
	_ = s.w.Write(b) // the client may be gone
	s.f.Flush()
}

// offer offers resources of the agent a1 on host1.
func (s *subscription) offer(id string, cpus, mem float64) {
	scalar := func(name string, v float64) *v1.Resource {
		return &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &v}}
	}
	s.send(&wire.Event{Type: wire.Event_OFFERS.Enum(), Offers: &wire.Event_Offers{Offers: []*v1.Offer{{
		Id: &v1.OfferID{Value: &id}, FrameworkId: &v1.FrameworkID{Value: proto.String("fw")},
		AgentId: &v1.AgentID{Value: proto.String("a1")}, Hostname: proto.String("host1"),
		Resources: []*v1.Resource{scalar("cpus", cpus), scalar("mem", mem)},
	}}}})
}

// expect waits for a call of the given type and returns it. Any other call except SUPPRESS fails the
// test. So does a client that disconnects first, in which case expect returns nil.
func (s *subscription) expect(want wire.Call_Type) *wire.Call {
	for call := s.nextCall(); ; call = s.nextCall() {
		if call == nil {
			s.c.t.Errorf("the client disconnected, want a call of type %v", want)
			return nil
		}
		if call.GetType() == want {
			return call
		}
		if call.GetType() != wire.Call_SUPPRESS {
			s.c.t.Errorf("call %v, want %v", call, want)
		}
	}
}

// nextCall returns the next call; nil after the client has disconnected.
func (s *subscription) nextCall() *wire.Call {
	select {
	case call := <-s.c.schedulerCalls:
		return call
	case <-s.ctx.Done():
	}
	// The client has disconnected, but its last calls may still be queued.
	select {
	case call := <-s.c.schedulerCalls:
		return call
	default:
		return nil
	}
}

// update sends a status update. change, if not nil, edits it first.
func (s *subscription) update(task *v1.TaskID, state v1.TaskState, change func(*v1.TaskStatus)) {
	if state != v1.TaskState_TASK_RUNNING {
		s.c.endedTasks.Store(task.GetValue(), true)
	}
	status := &v1.TaskStatus{TaskId: task, State: state.Enum(), AgentId: &v1.AgentID{Value: proto.String("a1")}, Uuid: []byte(state.String())}
	if change != nil {
		change(status)
	}
	s.send(&wire.Event{Type: wire.Event_UPDATE.Enum(), Update: &wire.Event_Update{Status: status}})
}

// result is the outcome of a command.
type result struct {
	stdout, stderr string
	code           int
	err            error
}

// run executes a command line without the leading "mezzo".
func (c *cluster) run(args ...string) result {
	return execute(c.t, nil, append(args, "--master="+c.addr())...)
}

// execute runs a command line. A --master at its end is moved before "--".
func execute(t *testing.T, interrupts <-chan os.Signal, args ...string) result {
	t.Helper()
	return executeWith(t, cli.Deps{Interrupts: interrupts}, args...)
}

// executeWith is execute with some dependencies replaced by those in d.
func executeWith(t *testing.T, d cli.Deps, args ...string) result {
	t.Helper()
	// Callers append --master last. Move it in front of "--", or it would become an argument of the
	// task.
	for i, a := range args {
		if last := len(args) - 1; a == "--" && strings.HasPrefix(args[last], "--master=") {
			args = append(append(append([]string{}, args[:i]...), args[last]), args[i:last]...)
			break
		}
	}
	var stdout, stderr lockedBuffer
	root := &cobra.Command{Use: "mezzo", SilenceUsage: true, SilenceErrors: true}
	if d.Stdout == nil {
		d.Stdout = &stdout
	}
	if d.Stderr == nil {
		d.Stderr = &stderr
	}
	d.Env = func(string) string { return "" }
	if d.Now == nil {
		d.Now = func() time.Time { return time.Unix(now, 0) }
	}
	d.Logins = &login.Transport{Base: transportFor(t), Now: d.Now}
	d.HTTP = &http.Client{Transport: d.Logins}
	root.AddCommand(cli.Commands(d)...)
	root.SetArgs(args)
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // longer than `mezzo drain` waits for a missing move
	defer cancel()
	r := result{err: root.ExecuteContext(ctx)}
	r.stdout, r.stderr = stdout.String(), stderr.String()
	var exit *cli.ExitError
	switch {
	case errors.As(r.err, &exit):
		r.code = exit.Code
	case r.err != nil:
		r.code = 1
	}
	if ctx.Err() != nil {
		t.Fatalf("mezzo %s timed out; stderr:\n%s", strings.Join(args, " "), r.stderr)
	}
	return r
}

// wantCalls checks that the operator calls received since the last check, ignoring GET_… calls, are
// exactly want, given in protobuf text format. Without arguments, it checks that there were none.
func (c *cluster) wantCalls(want ...string) {
	c.t.Helper()
	var got []*master.Call
	for _, call := range c.operatorCalls {
		if !strings.HasPrefix(call.GetType().String(), "GET_") {
			got = append(got, call)
		}
	}
	c.operatorCalls = nil
	var expected []*master.Call
	for _, text := range want {
		call := &master.Call{}
		if err := prototext.Unmarshal([]byte(text), call); err != nil {
			c.t.Fatal(err)
		}
		expected = append(expected, call)
	}
	if d := cmp.Diff(expected, got, protocmp.Transform()); d != "" {
		c.t.Errorf("calls (-want +got):\n%s", d)
	}
}

// wantErrors runs commands that must exit with code 1. Each row holds the arguments, separated by
// "|", and a substring of the expected error.
func (c *cluster) wantErrors(rows [][2]string) {
	c.t.Helper()
	for _, row := range rows {
		if r := c.run(strings.Split(row[0], "|")...); r.code != 1 || !strings.Contains(r.err.Error(), row[1]) {
			c.t.Errorf("%s: code %d, %v, want an error containing %q", row[0], r.code, r.err, row[1])
		}
	}
}

// wantOutput checks that a command succeeded and wrote exactly want to stdout. A leading newline in
// want is ignored.
func wantOutput(t *testing.T, r result, want string) {
	t.Helper()
	if r.err != nil {
		t.Fatalf("error: %v", r.err)
	}
	if d := cmp.Diff(strings.TrimPrefix(want, "\n"), r.stdout); d != "" {
		t.Errorf("output (-want +got):\n%s", d)
	}
}

// interrupt is what a test sends on Deps.Interrupts to simulate Ctrl-C.
var interrupt os.Signal = syscall.SIGINT

// failingWriter fails all writes.
type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }

// writerFunc adapts a function to io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// lockedBuffer is a bytes.Buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
