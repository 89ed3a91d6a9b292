package client

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"mezzo/api/mezzo/sites"
)

// Sites returns the host names of a team. team is as in services.Scope.
func (c *Client) Sites(ctx context.Context, team string) (list sites.List, err error) {
	err = c.Do(ctx, Request{Path: sites.Path, Query: url.Values{"team": {team}}}, &list)
	return list, err
}

// ReleaseSite frees a reserved host name for other teams.
func (c *Client) ReleaseSite(ctx context.Context, name string) error {
	return c.Do(ctx, Request{Path: sites.ReleasePath, JSON: sites.Release{Name: name}}, nil)
}

// UploadCertificate stores or removes a team's own certificate for a host name, and returns the team's host names.
func (c *Client) UploadCertificate(ctx context.Context, u sites.Upload) (list sites.List, err error) {
	err = c.Do(ctx, Request{Path: sites.CertificatePath, JSON: u, Repeatable: true}, &list)
	return list, err
}

// LocalAuthority returns the root certificate for the host names below .localhost.
func (c *Client) LocalAuthority(ctx context.Context) (a sites.Authority, err error) {
	err = c.Do(ctx, Request{Path: sites.AuthorityPath}, &a)
	return a, err
}

// SiteLog returns a part of the log that one agent has for a team's site. agentID is that of a sites.Proxy.
func (c *Client) SiteLog(ctx context.Context, team, agentID string, q sites.LogQuery) (log sites.Log, err error) {
	query := url.Values{
		"team": {team}, "agent": {agentID}, "name": {q.Name}, "errors": {strconv.FormatBool(q.Errors)},
		"since": {q.Since.UTC().Format(time.RFC3339Nano)}, "last": {strconv.Itoa(q.Last)}, "after": {q.After},
	}
	err = c.Do(ctx, Request{Path: sites.LogPath, Query: query}, &log)
	return log, err
}
