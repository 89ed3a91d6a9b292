package cmdutil

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/client/election"
	"mezzo/client/login"
)

// relayVariable makes commands use the master's relay without trying an agent first, if it is "always".
const relayVariable = "MEZZO_RELAY"

// Operator is what a command needs to talk to a cluster: the client, which makes the requests, and the flags, advice and
// output around it.
type Operator struct {
	Client        *client.Client
	Flags         ClusterFlags // how the user named the cluster
	Logins        *login.Transport
	membership    func() Membership // see Deps
	Masters       election.Detector
	ZooKeeper     bool          // --master is a zk:// address, so a dead leader's successor can be discovered
	LeaderTimeout time.Duration // how long to wait for a leader
	Out           io.Writer
	Progress      func(format string, args ...any) // prints a progress line to stderr

	lacks *atomic.Pointer[string] // what NoteIncomplete has got; copies of the Operator share it, and it may be nil
}

// NewOperator returns an Operator for the cluster that the flags, the environment or the current context name.
func NewOperator(flags ClusterFlags, d Deps) (*Operator, error) {
	flags = flags.WithEnv(d.Env)
	detector, zooKeeper, err := flags.connect(d)
	if err != nil {
		return nil, err
	}
	o := &Operator{
		Flags: flags, Logins: d.Logins, membership: d.Membership, Masters: detector, ZooKeeper: zooKeeper,
		LeaderTimeout: cmp.Or(d.LeaderTimeout, client.DefaultLeaderTimeout),
		Out:           d.Stdout,
		lacks:         &atomic.Pointer[string]{},
		Progress:      func(format string, args ...any) { fmt.Fprintf(d.Stderr, "mezzo: "+format+"\n", args...) },
	}
	o.Client = client.New(client.Config{
		Masters: detector, Announced: zooKeeper, HTTP: d.HTTP, LeaderTimeout: o.LeaderTimeout, AlwaysRelay: d.Env(relayVariable) == "always",
		Waiting: func(why error) { o.Progress("%v; retrying", why) }, Advise: o.Advise,
		Team: o.ChosenTeam,
	})
	return o, nil
}

// Call sends a call of the operator API to the leader, and returns its response.
func (o *Operator) Call(ctx context.Context, call *master.Call) (*master.Response, error) {
	return o.Client.Call(ctx, call)
}

// Get makes a call that has no parameters, such as GET_AGENTS.
func (o *Operator) Get(ctx context.Context, t master.Call_Type) (*master.Response, error) {
	return o.Client.Get(ctx, t)
}

// Advise adds to the error of a request what the user can do about it.
func (o *Operator) Advise(err error) error {
	e, ok := errors.AsType[*client.NoLeaderError](err)
	switch {
	case !ok || e.Search == nil:
		return o.AdviseLogin(err)
	case e.Search.Up > 0:
		return fmt.Errorf("%w: a majority of the masters must be running; an operator sees their states with `mezzo admin replog status`", err)
	case e.Search.Silent:
		return fmt.Errorf("%w: check --master, the network, and the masters' machines. %s", err, tasksKeepRunning)
	}
	return fmt.Errorf("%w: %s", err, o.noMasterAdvice(e.Search.Asked))
}

// AgentClient returns the client of an agent.
func (o *Operator) AgentClient(a *views.Agent) *client.Agent {
	to := o.Client.Agent(a.ID, a.Address)
	if a.State == views.AgentSuspect || a.State == views.AgentDisconnected {
		to = o.Client.SilentAgent(a.ID, a.Address)
		to.HTTP.Transport = toSilentAgent{to.HTTP.Transport, a.Host}
	}
	to.Warn = o.Progress
	return to
}

// toSilentAgent is the transport to an agent that the leader does not hear. The agent may still answer the user. If it does
// not, the error says that the fault lies with the agent, and not with the user's network.
type toSilentAgent struct {
	http.RoundTripper
	host string
}

func (t toSilentAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil && r.Context().Err() == nil {
		err = fmt.Errorf("%s answers neither you nor the leader; `mezzo agents` shows when it is back: %w", t.host, err)
	}
	return resp, err
}

// CloseIdleConnections passes the call of http.Client on.
func (t toSilentAgent) CloseIdleConnections() {
	(&http.Client{Transport: t.RoundTripper}).CloseIdleConnections()
}

// AgentHTTP returns the HTTP client that reaches an agent.
func (o *Operator) AgentHTTP(a *views.Agent) *http.Client {
	return o.AgentClient(a).HTTP
}

// Print writes m to stdout as indented JSON.
func (o *Operator) Print(m proto.Message) error {
	b, err := mesosjson.Marshal(m)
	if err != nil {
		return err
	}
	return o.printJSON(b)
}

// PrintAny is like print, but for values that are not protobuf messages.
func (o *Operator) PrintAny(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return o.printJSON(b)
}

func (o *Operator) printJSON(b []byte) error {
	var buf bytes.Buffer
	if err := json.Indent(&buf, b, "", "  "); err != nil {
		return err
	}
	buf.WriteByte('\n')
	_, err := buf.WriteTo(o.Out)
	return err
}

// Services returns the client for services and jobs.
func (o *Operator) Services() *client.Services { return o.Client.Services() }

// Exchange sends body as JSON to a path of the leader, and decodes the answer. Without a body it sends a GET.
func (o *Operator) Exchange(ctx context.Context, path string, body, answer any) error {
	return o.Client.Do(ctx, client.Request{Path: path, JSON: body}, answer)
}

// IsNotFound reports whether err means that the file does not exist.
func IsNotFound(err error) bool {
	statusErr := (*client.Error)(nil)
	return errors.As(err, &statusErr) && statusErr.Status == http.StatusNotFound
}

// NoteIncomplete makes the command fail at its end, after it has printed what there is. why says what its answer lacks. An empty why
// does nothing.
func (o *Operator) NoteIncomplete(why string) {
	if why != "" && o.lacks != nil {
		o.lacks.CompareAndSwap(nil, &why)
	}
}

// orIncomplete returns the error of a command that has returned err.
func (o *Operator) orIncomplete(err error) error {
	why := o.lacks.Load()
	if why == nil {
		return err
	}
	if err != nil { // The missing part may explain that error.
		WarnIncomplete(o.Progress, *why)
		return err
	}
	return failure.Unavailable.Errorf("this may be incomplete. %s", output.OneLine(*why))
}

// WarnIfIncomplete calls op.NoteIncomplete and returns nil if err only reports that a list lacks some teams. Otherwise it returns err.
func WarnIfIncomplete(op *Operator, err error) error {
	if incomplete, ok := errors.AsType[*client.IncompleteError](err); ok {
		op.NoteIncomplete(incomplete.Text)
		return nil
	}
	return err
}
