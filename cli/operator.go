package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesosjson"
	"mezzo/api/views"
	"mezzo/client"
	"mezzo/client/election"
	"mezzo/client/login"
)

// relayVariable makes commands use the master's relay without trying an agent first, if it is "always".
const relayVariable = "MEZZO_RELAY"

// operator is what a command needs to talk to a cluster: the client, which makes the requests, and the flags, advice and
// output around it.
type operator struct {
	client        *client.Client
	flags         clusterFlags // how the user named the cluster
	logins        *login.Transport
	membership    func() Membership // see Deps
	masters       election.Detector
	zooKeeper     bool          // --master is a zk:// address, so a dead leader's successor can be discovered
	leaderTimeout time.Duration // how long to wait for a leader
	out           io.Writer
	progress      func(format string, args ...any) // prints a progress line to stderr
}

func newOperator(flags clusterFlags, d Deps) (*operator, error) {
	flags = flags.withEnv(d.Env)
	detector, zooKeeper, err := flags.connect(d)
	if err != nil {
		return nil, err
	}
	o := &operator{
		flags: flags, logins: d.Logins, membership: d.Membership, masters: detector, zooKeeper: zooKeeper,
		leaderTimeout: cmp.Or(d.LeaderTimeout, client.DefaultLeaderTimeout),
		out:           d.Stdout,
		progress:      func(format string, args ...any) { fmt.Fprintf(d.Stderr, "mezzo: "+format+"\n", args...) },
	}
	o.client = client.New(client.Config{
		Masters: detector, Announced: zooKeeper, HTTP: d.HTTP, LeaderTimeout: o.leaderTimeout, AlwaysRelay: d.Env(relayVariable) == "always",
		Waiting: func(why error) { o.progress("%v; retrying", why) }, Advise: o.advise,
		Team: o.chosenTeam,
	})
	return o, nil
}

// call sends a call of the operator API to the leader, and returns its response.
func (o *operator) call(ctx context.Context, call *master.Call) (*master.Response, error) {
	return o.client.Call(ctx, call)
}

// get makes a call that has no parameters, such as GET_AGENTS.
func (o *operator) get(ctx context.Context, t master.Call_Type) (*master.Response, error) {
	return o.client.Get(ctx, t)
}

// advise adds to the error of a request what the user can do about it.
func (o *operator) advise(err error) error {
	e, ok := errors.AsType[*client.NoLeaderError](err)
	switch {
	case !ok || e.Search == nil:
		return o.adviseLogin(err)
	case e.Search.Up > 0:
		return fmt.Errorf("%w: a majority of the masters must be running; `mezzo replog status` shows their states", err)
	case e.Search.Silent:
		return fmt.Errorf("%w: check --master, the network, and the masters' machines. %s", err, tasksKeepRunning)
	}
	return fmt.Errorf("%w: %s", err, o.noMasterAdvice(e.Search.Asked))
}

// isTransient reports whether a request failed because its server or the network was not available.
func isTransient(err error) bool { return client.IsTransient(err) }

// agentClient returns the client of an agent.
func (o *operator) agentClient(a *views.Agent) *client.Agent {
	to := o.client.Agent(a.ID, a.Address)
	to.Warn = o.progress
	if a.State == views.AgentSuspect || a.State == views.AgentDisconnected {
		to.HTTP.Transport = toSilentAgent{to.HTTP.Transport, a.Host}
	}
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

// agentHTTP returns the HTTP client that reaches an agent.
func (o *operator) agentHTTP(a *views.Agent) *http.Client {
	return o.agentClient(a).HTTP
}

// print writes m to stdout as indented JSON.
func (o *operator) print(m proto.Message) error {
	b, err := mesosjson.Marshal(m)
	if err != nil {
		return err
	}
	return o.printJSON(b)
}

// printAny is like print, but for values that are not protobuf messages.
func (o *operator) printAny(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return o.printJSON(b)
}

func (o *operator) printJSON(b []byte) error {
	var buf bytes.Buffer
	if err := json.Indent(&buf, b, "", "  "); err != nil {
		return err
	}
	buf.WriteByte('\n')
	_, err := buf.WriteTo(o.out)
	return err
}
