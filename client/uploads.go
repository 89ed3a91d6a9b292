package client

import (
	"context"
	"slices"
	"sync"

	"mezzo/api/mezzo/repository"
	"mezzo/client/push"
	"mezzo/internal/bundle"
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
	// After a redirect, it asks for the leader again.
	return &push.Client{HTTP: c.Master("").HTTP, Leader: leader, Report: report, KeyTest: c.KeyTest}
}

// KeyTest returns a function that recognizes the cluster's keys for snapshots by their fingerprints. Its first call asks the leader.
// Without an answer it recognizes no key.
func (c *Client) KeyTest(ctx context.Context) bundle.KeyTest {
	keys := sync.OnceValue(func() []repository.KeyStatus {
		status, _ := c.Repository(ctx) // the upload reports a cluster that does not answer
		return status.Keys
	})
	return func(text string) bool {
		return slices.ContainsFunc(keys(), func(k repository.KeyStatus) bool { return k.Fingerprint == repository.Fingerprint(text) })
	}
}
