package client

import (
	"context"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/client/internal/revision"
)

// Cluster returns what the leader knows about its cluster, and the leader's address.
//
// Errors: errs.Unsupported if the leader's release is too old for this client; those of the request.
func (c *Client) Cluster(ctx context.Context) (cluster discovery.Cluster, leader string, err error) {
	err = c.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		leader = addr
		return c.daemon(addr).Do(ctx, Request{Path: discovery.Path, MaxBytes: discovery.MaxBytes}, &cluster)
	})
	if err == nil && cluster.APIRevision < discovery.OldestRevision {
		err = fmt.Errorf("the leader at %s runs a release before 0.3.0: use the mezzo command of that release, or upgrade the masters: %w",
			leader, errs.Unsupported)
	}
	return cluster, leader, err
}

// RequireRelease returns an error unless the leader runs 0.4.0 or a later release. consequence says what an earlier one can't do,
// as in "has no X". Use it only before a request that such a leader would refuse, because the leader can change meanwhile.
//
// Errors: errs.Unsupported; those of the request.
func (c *Client) RequireRelease(ctx context.Context, consequence string) error {
	return c.requireRevision(ctx, discovery.Revision04, consequence)
}

// RequireCurrent is RequireRelease for a request that needs this release.
func (c *Client) RequireCurrent(ctx context.Context, consequence string) error {
	return c.requireRevision(ctx, discovery.APIRevision, consequence)
}

func (c *Client) requireRevision(ctx context.Context, wanted int, consequence string) error {
	return c.WithLeader(ctx, true, func(ctx context.Context, addr string) error {
		return revision.Require(ctx, c.http, addr, wanted, consequence+"; upgrade all masters and agents first")
	})
}
