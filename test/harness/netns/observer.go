package netns

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	operator "mezzo/api/mesos/v1/master"
	"mezzo/internal/testenv"
)

// Call sends a call of the operator API to all masters, again and again, until one performs it. It
// returns that master and its response. The call must be harmless to repeat.
//
// Call uses new connections and none of mezzo's clients, so it shows the state of the cluster even
// if those clients are at fault.
func (c *Cluster) Call(call *operator.Call) (*Host, *operator.Response) {
	c.t.Helper()
	body, err := proto.Marshal(call)
	check(c.t, err)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	type result struct {
		master   *Host
		response *operator.Response
		err      error
	}
	results := make(chan result, len(c.Masters))
	for _, m := range c.Masters {
		go func() {
			for {
				response, err := c.post(ctx, m, body)
				if err != nil {
					<-time.After(pollInterval)
				}
				if err == nil || ctx.Err() != nil {
					results <- result{m, response, err}
					return
				}
			}
		}()
	}
	for range c.Masters {
		r := <-results
		if r.err == nil {
			return r.master, r.response
		}
		err = errors.Join(err, fmt.Errorf("%s: %w", r.master, r.err))
	}
	c.t.Fatalf("no master performed %v within %v:\n%v", call.GetType(), testenv.Timeout, err)
	return nil, nil
}

// post sends an encoded call to one master, from the observer's address. A redirect is an error.
func (c *Cluster) post(ctx context.Context, m *Host, call []byte) (*operator.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+m.IP+":5050/api/v1", bytes.NewReader(call))
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(Principal, c.Secret)
	req.Header.Set("Content-Type", "application/x-protobuf")
	req.Header.Set("Accept", "application/x-protobuf")
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ObserverIP)}, Timeout: time.Second}
	transport := http.Transport{DialContext: dialer.DialContext, TLSClientConfig: c.TLS, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusAccepted {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	response := &operator.Response{}
	return response, proto.Unmarshal(body, response)
}

// Get is like Call for a call that has only a type, such as GET_TASKS.
func (c *Cluster) Get(kind operator.Call_Type) *operator.Response {
	c.t.Helper()
	_, response := c.Call(&operator.Call{Type: kind.Enum()})
	return response
}

// Leader waits until a master leads, and returns it.
func (c *Cluster) Leader() *Host {
	c.t.Helper()
	leader, _ := c.Call(&operator.Call{Type: operator.Call_GET_AGENTS.Enum()})
	return leader
}

// Active reports whether the leader lists an active agent for each of the hosts.
func (c *Cluster) Active(hosts ...*Host) bool {
	c.t.Helper()
	active := map[string]bool{}
	for _, a := range c.Get(operator.Call_GET_AGENTS).GetGetAgents().GetAgents() {
		if a.GetActive() {
			active[a.GetAgentInfo().GetHostname()] = true
		}
	}
	return !slices.ContainsFunc(hosts, func(h *Host) bool { return !active[h.Name] })
}
