package client

import (
	"context"

	"mezzo/client/push"
)

// Uploads returns the client for images and bundles. report gets the progress of uploads, and may be nil.
func (c *Client) Uploads(report func(push.Progress)) *push.Client {
	leader := func(ctx context.Context) (leader string, err error) {
		// A missing login fails here, with Config.Advise, and not in the middle of an upload.
		err = c.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
			leader = addr
			return c.daemon(addr).Do(ctx, Request{Path: "/whoami"}, nil)
		})
		return leader, err
	}
	return &push.Client{HTTP: c.Master("").HTTP, Leader: leader, Report: report} // after a redirect, it asks for the leader again
}
