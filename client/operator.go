package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
)

// operatorPath is the path of Mesos's operator API, at masters and agents.
const operatorPath = "/api/v1"

// protobufHeader marks a call and its response as protobuf.
var protobufHeader = http.Header{"Content-Type": {codec.Protobuf.ContentType()}, "Accept": {codec.Protobuf.ContentType()}}

// Call sends a call of Mesos's operator API to the leader, and returns its response.
func (c *Client) Call(ctx context.Context, call *master.Call) (*master.Response, error) {
	t := call.GetType()
	body, err := codec.Protobuf.Marshal(call)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", t, err)
	}
	// Only these calls are safe to repeat if the leader may already have received them.
	repeatable := strings.HasPrefix(t.String(), "GET_") || t == master.Call_EXPLAIN || t == master.Call_KILL_TASK
	resp := &master.Response{}
	err = c.WithLeader(ctx, repeatable, func(ctx context.Context, addr string) error {
		answer, _, err := c.daemon(addr).Read(ctx, Request{Path: operatorPath, Header: protobufHeader, Body: body})
		if refusal, ok := errors.AsType[*Error](err); ok && refusal.IsExplained() {
			return err
		} else if err != nil {
			return fmt.Errorf("call %s at %s: %w", t, addr, err)
		}
		if err := codec.Protobuf.Unmarshal(answer, resp); err != nil {
			return fmt.Errorf("call %s: the program at %s is not a master: %w", t, addr, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Get makes a call that has no parameters, such as GET_AGENTS.
func (c *Client) Get(ctx context.Context, t master.Call_Type) (*master.Response, error) {
	resp, err := c.Call(ctx, &master.Call{Type: t.Enum()})
	// If the address is that of an agent by mistake, the call may still succeed, because the agent API
	// uses the same enum numbers for different calls.
	if got := resp.GetType().String(); err == nil && got != t.String() {
		return nil, failure.NoMaster.Errorf("call %s: the answer is %s, so this program is not a master", t, got)
	}
	return resp, err
}
