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

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesosjson"
	"mezzo/client"
	"mezzo/client/election"
	"mezzo/client/login"
	"mezzo/internal/httpcall"
)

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
	o := &operator{
		flags: flags, logins: d.Logins, membership: d.Membership, masters: detector, zooKeeper: zooKeeper,
		leaderTimeout: cmp.Or(d.LeaderTimeout, client.DefaultLeaderTimeout),
		out:           d.Stdout, alwaysRelay: d.Env(relayVariable) == "always",
		progress: func(format string, args ...any) { fmt.Fprintf(d.Stderr, "mezzo: "+format+"\n", args...) },
	}
	o.client = client.New(client.Config{
		Masters: detector, Announced: zooKeeper, HTTP: d.HTTP, LeaderTimeout: o.leaderTimeout,
		Waiting: func(why error) { o.progress("%v; retrying", why) }, Advise: o.advise,
	})
	o.http = o.client.HTTP()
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

// withCallTimeout returns the context for one request to a master or an agent.
func withCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return httpcall.WithTimeout(ctx)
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

// fetch sends req and returns the response body. A status other than 2xx results in a *client.Error.
func fetch(hc *http.Client, req *http.Request) ([]byte, error) {
	body, _, err := fetchWithHeader(hc, req)
	return body, err
}

// fetchWithHeader is like fetch but also returns the response header, even along with a
// *client.Error.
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
	body, err := io.ReadAll(io.LimitReader(resp.Body, httpcall.DefaultMaxBytes+1))
	switch {
	case err != nil:
		return nil, nil, err
	case len(body) > httpcall.DefaultMaxBytes:
		return nil, nil, fmt.Errorf("answer has more than %d bytes", httpcall.DefaultMaxBytes)
	case resp.StatusCode/100 != 2:
		return nil, resp.Header, &client.Error{
			Status: resp.StatusCode, Message: strings.TrimSpace(string(body[:min(len(body), 4<<10)])), Header: resp.Header,
		}
	}
	return body, resp.Header, nil
}
