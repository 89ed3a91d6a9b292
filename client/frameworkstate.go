package client

import (
	"context"
	"encoding/json"
	"net/http"

	"mezzo/api/mezzo/frameworkstate"
)

// LoadFrameworkState decodes the JSON that the caller's account has stored in the masters' log into value, and returns its version.
// If the account has stored nothing, the version is 0.
func (c *Client) LoadFrameworkState(ctx context.Context, value any) (version uint64, err error) {
	s, err := fetch[frameworkstate.State](ctx, c, Request{Path: frameworkstate.Path})
	if err != nil {
		return 0, err
	}
	return s.Version, json.Unmarshal(s.Value, value)
}

// SaveFrameworkState replaces the given version of the account's state by the JSON of value, and returns the new version.
//
// Errors: errs.Conflict if that version is no longer the newest. After that error or a transient one, this call may still have stored
// the value, so load the state again.
func (c *Client) SaveFrameworkState(ctx context.Context, version uint64, value any) (newVersion uint64, err error) {
	text, err := json.Marshal(value)
	if err != nil {
		return 0, err
	}
	next := frameworkstate.State{Version: version, Value: text}
	s, err := fetch[frameworkstate.State](ctx, c, Request{Method: http.MethodPut, Path: frameworkstate.Path, JSON: next, Repeatable: true})
	if err != nil {
		return 0, err
	}
	return s.Version, nil
}
