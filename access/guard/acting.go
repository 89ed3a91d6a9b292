package guard

import (
	"context"

	"mezzo/access"
	"mezzo/api/grant"
)

// Only code in the server's own process can pass the contexts of this file to a handler.

type actingKey struct{}

// ActingAs returns a context whose requests count as those of c, without a login.
func ActingAs(ctx context.Context, c access.Caller) context.Context {
	return context.WithValue(ctx, actingKey{}, c)
}

type grantsKey struct{}

// WithGrants returns the context for a team's ACCEPT. grants has the grant of each task, by its ID.
func WithGrants(ctx context.Context, grants map[string]*grant.Grant) context.Context {
	return context.WithValue(ctx, grantsKey{}, grants)
}

// Grants returns what WithGrants has stored in ctx, or nil.
func Grants(ctx context.Context) map[string]*grant.Grant {
	grants, _ := ctx.Value(grantsKey{}).(map[string]*grant.Grant)
	return grants
}
