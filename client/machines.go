package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"mezzo/api/mezzo/machines"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// PlanMachineRemoval returns what RemoveMachine would do, or what prevents it. machine is a host name, an IP address, the address
// of a master, or the whole ID of an agent. With keepMaster, only the machine's agent counts. Only admins may call it.
func (c *Client) PlanMachineRemoval(ctx context.Context, machine string, keepMaster bool) (*machines.Plan, error) {
	return c.machineRemoval(ctx, http.MethodGet, url.Values{"machine": {machine}, "keep_master": {strconv.FormatBool(keepMaster)}})
}

// RemoveMachine removes a dead machine for good. Unless tag is empty, it fails if the plan no longer has that tag. After an
// interruption, a call with the new plan's tag finishes the removal. It fails if the machine stores snapshots or results that
// lose does not give up.
func (c *Client) RemoveMachine(
	ctx context.Context, machine string, keepMaster bool, lose machines.Losses, tag string,
) (*machines.Plan, error) {
	query := url.Values{"machine": {machine}, "keep_master": {strconv.FormatBool(keepMaster)}, "if_tag": {tag}}
	if lose.Results {
		query.Set("lose_results", "true")
	}
	if lose.Snapshots {
		query.Set("lose_snapshots", "true")
	}
	return c.machineRemoval(ctx, http.MethodPost, query)
}

func (c *Client) machineRemoval(ctx context.Context, method string, query url.Values) (*machines.Plan, error) {
	return fetch[machines.Plan](ctx, c, Request{Method: method, Path: machines.RemovalPath, Query: query})
}

// ProbeDaemons sets Alive for each daemon that answers this process, and reports whether one does.
func ProbeDaemons(ctx context.Context, daemons []machines.Daemon) bool {
	const maxProbes = 32
	var reached atomic.Bool
	var group errgroup.Group
	group.SetLimit(maxProbes)
	for i := range daemons {
		group.Go(func() error {
			if Answers(ctx, daemons[i].Address) {
				daemons[i].Alive = true
				reached.Store(true)
			}
			return nil
		})
	}
	_ = group.Wait() // always nil
	return reached.Load()
}

// Answers reports whether a server at an address responds to a request, even with a refusal. It sends no login, and follows
// no redirect.
func Answers(ctx context.Context, address string) bool {
	if address == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	anonymous := httpcall.Direct(liveness.Transport(nil))
	defer anonymous.CloseIdleConnections()
	_, _, err := Daemon{Addr: address, HTTP: anonymous}.Read(ctx, Request{Path: "/health", MaxBytes: 4096})
	return err == nil || StatusOf(err) != 0
}
