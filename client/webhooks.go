package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"mezzo/api/errs"
	"mezzo/api/webhooks"
)

// Webhooks returns the webhooks of a team, or of the caller's default team if team is empty.
func (c *Client) Webhooks(ctx context.Context, team string) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.Path, Query: url.Values{"team": {team}}}, &list)
	return list, c.explainNoWebhooks(ctx, err)
}

// AddWebhook sends a test to a receiver, and gives a team that webhook if the test succeeds.
func (c *Client) AddWebhook(ctx context.Context, a webhooks.Addition) (added webhooks.Webhook, err error) {
	err = c.Do(ctx, Request{Path: webhooks.Path, JSON: a, Repeatable: true}, &added)
	return added, c.explainNoWebhooks(ctx, err)
}

// TestWebhook sends a test to the receiver of a webhook, and returns the team's webhooks.
func (c *Client) TestWebhook(ctx context.Context, s webhooks.Selection) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.TestPath, JSON: s, Repeatable: true}, &list)
	return list, c.explainNoWebhooks(ctx, err)
}

// RemoveWebhook removes a webhook with its pending messages, and returns the team's other webhooks.
func (c *Client) RemoveWebhook(ctx context.Context, s webhooks.Selection) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.RemovePath, JSON: s}, &list)
	return list, c.explainNoWebhooks(ctx, err)
}

// explainNoWebhooks returns err, or an errs.Unsupported if it comes from a leader that does not know webhooks.
func (c *Client) explainNoWebhooks(ctx context.Context, err error) error {
	// Only such a leader has no page for a GET of a path that takes a POST.
	if StatusOf(err) == http.StatusNotFound && StatusOf(c.Do(ctx, Request{Path: webhooks.TestPath}, &struct{}{})) == http.StatusNotFound {
		return fmt.Errorf("the leader's release has no webhooks; upgrade the masters first: %w", errs.Unsupported)
	}
	return err
}
