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
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesosjson"
	"mezzo/client/election"
	"mezzo/client/leader"
	"mezzo/client/login"
	"mezzo/internal/liveness"
)

// maxAnswerBytes limits the size of a response. It allows for GET_STATE of a very large cluster.
const maxAnswerBytes = 512 << 20

// operator is the client that commands use for the master's operator API. It finds the leader and
// retries during an election (see withLeader). It also prints responses for -o json.
type operator struct {
	flags         clusterFlags // how the user named the cluster
	logins        *login.Transport
	masters       election.Detector
	leader        *leader.Finder
	zooKeeper     bool          // --master is a zk:// address, so a dead leader's successor can be discovered
	leaderTimeout time.Duration // how long to wait for a leader
	http          *http.Client
	alwaysRelay   bool // see relayVariable
	out           io.Writer
	progress      func(format string, args ...any) // prints a progress line to stderr
}

func newOperator(flags clusterFlags, d Deps) (*operator, error) {
	flags = flags.withEnv(d.Env)
	detector, zooKeeper, err := flags.connect(d)
	if err != nil {
		return nil, err
	}
	return &operator{
		flags: flags, logins: d.Logins, masters: detector, zooKeeper: zooKeeper, leaderTimeout: cmp.Or(d.LeaderTimeout, DefaultLeaderTimeout),
		leader: &leader.Finder{Masters: detector, HTTP: d.HTTP, Path: "/api/v1", Backoff: electionBackoff},
		http:   d.HTTP, out: d.Stdout, alwaysRelay: d.Env(relayVariable) == "always",
		progress: func(format string, args ...any) { fmt.Fprintf(d.Stderr, "mezzo: "+format+"\n", args...) },
	}, nil
}

// call sends a call to the leader and returns its response.
func (o *operator) call(ctx context.Context, call *master.Call) (resp *master.Response, err error) {
	// Only these calls are safe to repeat if the leader may already have received them.
	t := call.GetType()
	repeatable := strings.HasPrefix(t.String(), "GET_") || t == master.Call_EXPLAIN || t == master.Call_KILL_TASK
	err = o.withLeader(ctx, repeatable, func(ctx context.Context, addr string) (err error) {
		resp, err = o.callAt(ctx, addr, call)
		return err
	})
	return resp, err
}

// read returns the JSON document at a path of the master.
func (o *operator) read(ctx context.Context, path string) (body []byte, err error) {
	err = o.withLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
		if err == nil {
			body, err = fetch(o.http, req)
		}
		if err != nil {
			return fmt.Errorf("read %s at %s: %w", path, addr, err)
		}
		return nil
	})
	return body, err
}

// callAt sends a call to the master at addr, without retrying.
func (o *operator) callAt(ctx context.Context, addr string, call *master.Call) (*master.Response, error) {
	name := call.GetType().String()
	body, err := codec.Protobuf.Marshal(call)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", name, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/api/v1", bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", name, err)
	}
	req.Header.Set("Content-Type", codec.Protobuf.ContentType())
	req.Header.Set("Accept", codec.Protobuf.ContentType())
	answer, err := fetch(o.http, req)
	if err != nil {
		return nil, fmt.Errorf("call %s at %s: %w", name, addr, err)
	}
	resp := &master.Response{}
	if err := codec.Protobuf.Unmarshal(answer, resp); err != nil {
		return nil, fmt.Errorf("call %s: the program at %s is not a master: %w", name, addr, err)
	}
	return resp, nil
}

// get makes a call that has no parameters, such as GET_AGENTS.
func (o *operator) get(ctx context.Context, t master.Call_Type) (*master.Response, error) {
	resp, err := o.call(ctx, &master.Call{Type: t.Enum()})
	// If --master points to an agent by mistake, the call may still succeed, because the agent API
	// uses the same enum numbers for different calls.
	if got := resp.GetType().String(); err == nil && got != t.String() {
		return nil, fmt.Errorf("call %s: the answer is %s, so this program is not a master", t, got)
	}
	return resp, err
}

// agent returns a registered agent. If the agent is expected back, the error is transient (see isTransient).
func (o *operator) agent(ctx context.Context, id *v1.AgentID) (*master.Response_GetAgents_Agent, error) {
	resp, err := o.get(ctx, master.Call_GET_AGENTS)
	if err != nil {
		return nil, err
	}
	for _, a := range resp.GetGetAgents().GetAgents() {
		if agentID(a) == id.GetValue() {
			return a, nil
		}
	}
	if host, away := absentAgents(resp.GetGetAgents())[id.GetValue()]; away {
		return nil, fmt.Errorf("agent %s: %w", host, liveness.ErrSilent)
	}
	return nil, fmt.Errorf("agent %s is not registered", id.GetValue())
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

// statusError is the error for an HTTP response with an unsuccessful status code.
type statusError struct {
	status  int
	message string
	retry   bool // the response has a Retry-After header
}

func (e *statusError) Error() string {
	s := fmt.Sprintf("%d %s", e.status, http.StatusText(e.status))
	if e.message != "" {
		s += ": " + e.message
	}
	return s
}

// fetch sends req and returns the response body. A status other than 2xx results in a *statusError.
func fetch(hc *http.Client, req *http.Request) ([]byte, error) {
	body, _, err := fetchWithHeader(hc, req)
	return body, err
}

// fetchWithHeader is like fetch but also returns the response header, even along with a
// *statusError.
func fetchWithHeader(hc *http.Client, req *http.Request) ([]byte, http.Header, error) {
	resp, err := hc.Do(req)
	if err != nil {
		hc.CloseIdleConnections() // they may be as dead as this one
		// http.Client adds the method and the URL to the error. The cause is enough.
		var u *url.Error
		if errors.As(err, &u) {
			err = u.Err
			// If the URL that failed has another host, the client was following a redirect.
			if to, parseErr := url.Parse(u.URL); parseErr == nil && to.Host != req.URL.Host {
				err = fmt.Errorf("redirected to %s: %w", to.Host, err)
			}
		}
		// Prefer the cause, such as "no answer within 30s", to a generic context error.
		if cause := context.Cause(req.Context()); cause != nil {
			err = cause
		}
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes+1))
	switch {
	case err != nil:
		return nil, nil, err
	case len(body) > maxAnswerBytes:
		return nil, nil, fmt.Errorf("answer has more than %d bytes", maxAnswerBytes)
	case resp.StatusCode/100 != 2:
		return nil, resp.Header, &statusError{
			status: resp.StatusCode, message: strings.TrimSpace(string(body[:min(len(body), 4<<10)])), retry: resp.Header.Get("Retry-After") != "",
		}
	}
	return body, resp.Header, nil
}
