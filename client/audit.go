package client

import (
	"cmp"
	"context"
	"errors"
	"net/url"

	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
)

// Audit returns the newest entries of the audit trail that match a query, whose parameters are those of audit.Path.
func (c *Client) Audit(ctx context.Context, query url.Values) (*audit.Page, error) {
	page := &audit.Page{}
	err := c.Do(ctx, Request{Path: audit.Path, Query: query}, page)
	if errors.Is(err, errs.NotFound) {
		err = cmp.Or(c.RequireCurrent(ctx, "has no audit trail"), err)
	}
	return page, err
}
