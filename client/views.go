package client

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/views"
)

// View returns one answer of the read API, such as View[views.List[views.Task]](ctx, c, "tasks", query). name is
// the path below /views, and query may be nil. api/mezzo/openapi lists the names, their parameters and their types.
func View[T any](ctx context.Context, c *Client, name string, query url.Values) (*T, error) {
	return fetch[T](ctx, c, Request{Path: views.Path + "/" + name, Query: query})
}

// Everything is the limit with which List reads all pages.
const Everything = 0

// List returns the first limit items of a list of the read API, with all changes that were made before the call.
func List[T any](ctx context.Context, c *Client, name string, query url.Values, limit int) (*views.List[T], error) {
	limit = cmp.Or(limit, math.MaxInt)
	next := url.Values{"current": {"true"}, "limit": {strconv.Itoa(min(limit, views.MaxLimit))}}
	maps.Copy(next, query)
	list, err := View[views.List[T]](ctx, c, name, next)
	next.Del("current") // the first page was current
	for err == nil && list.Next != "" && len(list.Items) < limit {
		next.Set("limit", strconv.Itoa(min(limit-len(list.Items), views.MaxLimit)))
		next.Set("cursor", list.Next)
		var page *views.List[T]
		if page, err = View[views.List[T]](ctx, c, name, next); err == nil {
			list.Items, list.Next = append(list.Items, page.Items...), page.Next
		}
	}
	if err != nil {
		return nil, err
	}
	return list, nil
}

// maxUpdateBytes limits one line of a watch.
const maxUpdateBytes = 64 << 20

// Watch calls handle with the answers to requests such as "tasks?state=active", and again whenever one changes. It also
// passes on heartbeats, whose Request is empty. It follows one leader: call it again if the error IsTransient.
//
// Errors: that of handle; *Error if the leader refuses the watch or one of its requests; the cause of ctx;
// io.ErrUnexpectedEOF if the stream breaks.
func (c *Client) Watch(ctx context.Context, requests []string, handle func(views.Update) error) error {
	r := Request{Path: views.Path + "/watch", Query: url.Values{"get": requests}, MaxBytes: maxUpdateBytes}
	return readLines(ctx, c, r, 4*views.HeartbeatInterval, func(u views.Update) error {
		if u.Request != "" && u.Status != http.StatusOK {
			return &Error{Status: u.Status, Message: u.Error, Problems: []refusal.Problem{{Message: u.Error}}}
		}
		return handle(u)
	})
}
