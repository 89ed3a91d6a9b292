package client

import (
	"context"
	"net/url"

	"mezzo/api/mezzo/webhooks"
)

// Webhooks returns the webhooks of a team, or of the caller's default team if team is empty.
func (c *Client) Webhooks(ctx context.Context, team string) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.Path, Query: url.Values{"team": {team}}}, &list)
	return list, err
}

// AddWebhook sends a test to a receiver, and gives a team that webhook if the test succeeds.
func (c *Client) AddWebhook(ctx context.Context, a webhooks.Addition) (added webhooks.Webhook, err error) {
	err = c.Do(ctx, Request{Path: webhooks.Path, JSON: a, Repeatable: true}, &added)
	return added, err
}

// TestWebhook sends a test to the receiver of a webhook, and returns the team's webhooks.
func (c *Client) TestWebhook(ctx context.Context, s webhooks.Selection) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.TestPath, JSON: s, Repeatable: true}, &list)
	return list, err
}

// RemoveWebhook removes a webhook with its pending messages, and returns the team's other webhooks.
func (c *Client) RemoveWebhook(ctx context.Context, s webhooks.Selection) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.RemovePath, JSON: s}, &list)
	return list, err
}

// AdoptWebhook makes the caller the account on which a webhook depends, and returns the team's webhooks. A stopped one starts again.
func (c *Client) AdoptWebhook(ctx context.Context, s webhooks.Selection) (list webhooks.List, err error) {
	err = c.Do(ctx, Request{Path: webhooks.AdoptPath, JSON: s, Repeatable: true}, &list)
	return list, err
}
