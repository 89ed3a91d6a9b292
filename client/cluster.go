package client

import (
	"context"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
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
		err = fmt.Errorf("the leader at %s runs a release before 0.4.0: use the mezzo command of that release, or upgrade the masters: %w",
			leader, errs.Unsupported)
	}
	return cluster, leader, err
}

// RequireCurrent returns an error unless the leader runs this release or a later one. consequence says what an earlier one can't do,
// as in "has no X". Use it only before a request that such a leader would refuse, because the leader can change meanwhile.
//
// Errors: errs.Unsupported; those of the request.
func (c *Client) RequireCurrent(ctx context.Context, consequence string) error {
	cluster, leader, err := c.Cluster(ctx)
	if err == nil && cluster.APIRevision < discovery.APIRevision {
		return earlierLeaderError{leader, consequence}
	}
	return err
}

// earlierLeaderError is the error of RequireCurrent. It has the class errs.Unsupported.
type earlierLeaderError struct{ addr, consequence string }

func (e earlierLeaderError) Error() string {
	return fmt.Sprintf("the leader at %s runs an earlier release, which %s; upgrade all masters and agents first", e.addr, e.consequence)
}

func (earlierLeaderError) Unwrap() error { return errs.Unsupported }
