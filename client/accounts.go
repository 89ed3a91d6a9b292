package client

import (
	"context"

	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/discovery"
	"mezzo/client/internal/revision"
)

// ChangeUser adds, changes or removes an account.
//
// Errors: errs.Unsupported if the leader would ignore the change's Unix user; those of the request.
func (c *Client) ChangeUser(ctx context.Context, change accounts.UserChange) (answer accounts.Secret, err error) {
	r := Request{Path: "/users", JSON: change}
	err = c.WithLeader(ctx, r.MayRepeat(), func(ctx context.Context, addr string) error {
		if change.UnixUser != nil {
			const consequence = "has no Unix users for accounts; upgrade all masters and agents first"
			if err := revision.Require(ctx, c.http, addr, discovery.Revision04, consequence); err != nil {
				return err
			}
		}
		return c.daemon(addr).Do(ctx, r, &answer)
	})
	return answer, err
}
