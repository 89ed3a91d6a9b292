package client

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/client/login"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// agentRoute is the transport to one agent. It calls the agent directly if it can, because that costs the masters nothing
// and survives their failover. If only the leader reaches the agent, it uses the leader's relay.
type agentRoute struct {
	client *Client
	agent  string // its ID
	// headStart is how long the direct way may take before the relay is tried too.
	headStart time.Duration

	way    atomic.Int32           // the first way that has worked
	leader atomic.Pointer[string] // the master that relayed last; nil if that failed
}

// The ways to an agent.
const (
	wayUnknown int32 = iota
	wayDirect
	wayRelayed
	wayLost // the leader has given the machine up; never stored, because it may return
)

// silentHeadStart is the head start of the direct way to an agent that the leader does not hear.
const silentHeadStart = 500 * time.Millisecond

// Agent returns the agent with this ID, whose address is addr, "host:port".
func (c *Client) Agent(id, addr string) *Agent { return c.agent(id, addr, liveness.Suspect) }

// SilentAgent is like Agent for an agent that the leader does not hear. If its machine is lost or cut off, calls fail at once,
// with the reason reasons.AgentLost, unless it answers this client promptly.
func (c *Client) SilentAgent(id, addr string) *Agent { return c.agent(id, addr, silentHeadStart) }

func (c *Client) agent(id, addr string, headStart time.Duration) *Agent {
	route := &agentRoute{client: c, agent: id, headStart: headStart}
	if c.cfg.AlwaysRelay {
		route.way.Store(wayRelayed)
	}
	return &Agent{Daemon: Daemon{Addr: addr, HTTP: &http.Client{Transport: route}}}
}

// RoundTrip implements http.RoundTripper.
func (t *agentRoute) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.way.Load() == wayUnknown {
		way := t.choose(r.Context(), r.URL.Host)
		if way == wayLost {
			return t.relay(r) // for the leader's refusal
		}
		t.way.CompareAndSwap(wayUnknown, way)
	}
	if t.way.Load() == wayRelayed {
		return t.relay(r)
	}
	resp, err := t.send(r.WithContext(login.ToAgent(r.Context(), t.agent)))
	if err == nil {
		t.way.CompareAndSwap(wayUnknown, wayDirect)
	}
	return resp, err
}

// CloseIdleConnections makes the next requests use new connections. http.Client calls it.
func (t *agentRoute) CloseIdleConnections() {
	t.leader.Store(nil) // it may be frozen
	t.client.http.CloseIdleConnections()
}

// choose returns the way on which the agent answers first, or wayLost or wayUnknown if the relay fails before that.
// The direct way has a head start, but neither has a short deadline: an overloaded agent is slow on both. choose runs before a
// request, whose body can be sent only once.
func (t *agentRoute) choose(ctx context.Context, addr string) int32 {
	ctx, cancel := WithTimeout(ctx)
	defer cancel()
	probe := func(send httpcall.Transport) http.Header {
		_, header, err := httpcall.Read(ctx, httpcall.Direct(send), "http://"+addr, Request{Path: "/health", MaxBytes: maxHealthBytes})
		if sick, ok := errors.AsType[*Error](err); ok {
			return sick.Header
		}
		return header
	}
	chosen := make(chan int32, 2)
	headStart, endHeadStart := context.WithTimeout(ctx, t.headStart)
	defer endHeadStart()
	go func() {
		if probe(t.send) != nil {
			chosen <- wayDirect
		} else {
			endHeadStart()
		}
	}()
	select {
	case way := <-chosen:
		return way
	case <-headStart.Done():
	}
	go func() {
		switch header := probe(t.relay); {
		case header.Get(web.RelayedHeader) != "":
			chosen <- wayRelayed
		case header.Get(reasons.Header) == string(reasons.AgentLost):
			chosen <- wayLost
		default:
			chosen <- wayUnknown
		}
	}()
	return <-chosen
}

// maxHealthBytes limits an agent's answer to /health.
const maxHealthBytes = 64 << 10

func (t *agentRoute) send(r *http.Request) (*http.Response, error) {
	return t.client.http.Transport.RoundTrip(r)
}

// relay sends a request for the agent to the leader.
func (t *agentRoute) relay(r *http.Request) (*http.Response, error) {
	ctx := login.ToMaster(r.Context())
	addr := t.leader.Load()
	if addr == nil {
		found, err := t.client.Leader(ctx)
		if err != nil {
			if r.Body != nil {
				r.Body.Close()
			}
			return nil, err
		}
		addr = &found
		t.leader.Store(addr)
	}
	r = r.Clone(ctx)
	r.Host, r.URL.Host = "", *addr
	r.URL.Path = web.RelayPath + "/" + t.agent + r.URL.Path
	resp, err := t.send(r)
	if err != nil || resp.Header.Get(web.RelayedHeader) == "" {
		t.leader.Store(nil)
	}
	// Both are worth another try: the next request finds the new leader, and the agent may be restarting.
	if err == nil && (resp.StatusCode == http.StatusTemporaryRedirect || resp.StatusCode == http.StatusBadGateway) {
		resp.StatusCode = http.StatusServiceUnavailable
		resp.Header.Del("Location")
	}
	return resp, err
}
