package client

import (
	"context"

	"mezzo/api/mezzo/accounts"
)

// ChangeUser adds, changes or removes an account.
//
// Errors: those of the request.
func (c *Client) ChangeUser(ctx context.Context, change accounts.UserChange) (answer accounts.Secret, err error) {
	err = c.Do(ctx, Request{Path: "/users", JSON: change}, &answer)
	return answer, err
}
