package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/v1/master"
	"mezzo/client"
	"mezzo/client/inprocess"
	"mezzo/internal/agentcall"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// Client calls the master of this process, and agents. It is safe for concurrent use.
type Client struct {
	master http.Handler
	guard  *guard.Guard
	agents *agentcall.Client
}

// NewClient returns a Client for a master and its guard.
func NewClient(master http.Handler, g *guard.Guard, agents *agentcall.Client) *Client {
	return &Client{master: master, guard: g, agents: agents}
}

// Own returns the master of this process.
func (cl *Client) Own() inprocess.Master {
	return inprocess.Master{Handler: cl.master, Component: "services"}
}

// Call makes a call of the operator API as c.
//
// Errors: those of inprocess.Plain; errs.Unavailable if ctx has ended.
func (cl *Client) Call(ctx context.Context, c access.Caller, call *master.Call) (*master.Response, error) {
	if err := checkAlive(ctx); err != nil {
		return nil, err
	}
	return cl.Own().Call(ctx, c, call)
}

// readEncoded is like Call for a call that changes nothing, but returns the response as protobuf.
func (cl *Client) readEncoded(ctx context.Context, c access.Caller, call *master.Call) ([]byte, error) {
	body, err := codec.Protobuf.Marshal(call)
	if err := cmp.Or(checkAlive(ctx), err); err != nil {
		return nil, err
	}
	header := http.Header{"Content-Type": {codec.Protobuf.ContentType()}, "Accept": {codec.Protobuf.ContentType()}}
	answer, err := cl.Own().As(c).Read(ctx, client.Request{Path: "/api/v1", Header: header, Body: body, Repeatable: true})
	return answer, inprocess.Plain(err)
}

// checkAlive returns an errs.Unavailable if ctx has ended. The master would serve a call all the same, perhaps in a later term.
func checkAlive(ctx context.Context) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), errs.Unavailable)
	}
	return nil
}

// Viewer is the caller for the orchestrator's own reads of the whole cluster.
var Viewer = access.Caller{User: "services", Level: access.Viewer}

// MasterClient returns a client for other masters. It follows no redirects, and keeps no connections.
func MasterClient(config *tls.Config) *http.Client {
	transport := liveness.Transport(config)
	transport.DisableKeepAlives = true
	c := httpcall.Direct(transport)
	c.Timeout = liveness.CallTimeout
	return c
}
