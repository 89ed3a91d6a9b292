package hostnames

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
)

// List describes the names of some teams, with their certificates and requests.
func (r *Registry) List(teams func(team string) bool) sites.List {
	list, t := sites.List{Sites: []sites.Site{}}, r.current.Load()
	proxies := sync.OnceValues(func() (serving int, problems []string) {
		list.Proxies = r.deps.Certificates.Proxies()
		return summarize(list.Proxies)
	})
	for team, names := range t.byTeam {
		if !teams(team) {
			continue
		}
		for _, name := range names {
			record := t.byName[name]
			site := sites.Site{
				Name: name, Team: team, Service: record.Service, ReservedUntil: record.Until, NoRequestLog: record.Options.NoRequestLog,
				Certificate: r.deps.Certificates.Certificate(name), Requests: r.deps.Certificates.Requests(name),
			}
			if record.Service != "" {
				site.Agents, site.Problems = proxies()
				site.Problems = append(certificateProblems(site.Certificate), site.Problems...)
			}
			list.Sites = append(list.Sites, site)
		}
	}
	slices.SortFunc(list.Sites, func(a, b sites.Site) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// RequestsByAgent returns each agent's own counts of a site's requests, by agent ID.
func (r *Registry) RequestsByAgent(host string) map[string]sites.Requests {
	return r.deps.Certificates.RequestsByAgent(host)
}

// certificateProblems returns a sentence about a certificate, unless that is valid and nothing threatens its renewal.
func certificateProblems(c sites.Certificate) []string {
	cause, text := strings.Trim(c.Problem+"; "+c.Next, "; "), "no certificate yet"
	switch {
	case c.State == sites.Valid && cause == "":
		return nil
	case c.State == sites.Valid:
		text = "the certificate expires on " + c.Expires.UTC().Format(time.DateOnly)
	case c.State == sites.Expired:
		text = "the certificate has expired"
	case c.State == sites.Unknown:
		text = "the state of the certificate is unknown"
	}
	if !c.Retry.IsZero() {
		cause += " (the next attempt is planned for " + c.Retry.UTC().Format("Jan 2 15:04 UTC") + ")"
	}
	return []string{strings.TrimSuffix(text+": "+cause, ": ")}
}

// summarize counts the agents that serve the sites, and describes the first few that have a problem.
func summarize(proxies []sites.Proxy) (serving int, problems []string) {
	const maxProblems = 5
	for _, p := range proxies {
		if p.Serving && p.Problem == "" { // a proxy may listen behind a firewall that closes its ports
			serving++
		} else if p.Problem != "" && len(problems) < maxProblems {
			problems = append(problems, "not served by agent "+p.Agent+": "+p.Problem)
		}
	}
	if serving == 0 && problems == nil {
		problems = []string{"no agent is known to serve sites; `mezzo sites` shows more"}
	}
	return serving, problems
}

// SomeAgentIsExempt reports whether the operator has turned off the reverse proxy of an agent, whose ports 80 and 443 are then free.
func (r *Registry) SomeAgentIsExempt() bool {
	return slices.ContainsFunc(r.deps.Certificates.Proxies(), func(p sites.Proxy) bool { return p.Off })
}

// Upload stores or removes a team's own certificate for c, who may manage that team's services. A certificate for a free name claims
// that name, so that the first `mezzo up` orders no other certificate. u.Name must be a result of sites.ParseName.
//
// Errors: those of Check; errs.NotFound; those of Certificates.Upload.
func (r *Registry) Upload(ctx context.Context, policy *access.Policy, c access.Caller, u sites.Upload) error {
	owned, names := r.All()[u.Name].Team == u.Team, []string{u.Name}
	if u.Chain == "" && u.Key == "" {
		if !owned {
			return errNotOwned(u.Team, u.Name)
		}
		return r.deps.Certificates.Upload(ctx, u.Team, u.Name, nil, nil)
	}
	if u.Chain == "" || u.Key == "" {
		return fmt.Errorf("send both the certificate and its private key, in PEM: %w", errs.Invalid)
	}
	if err := r.Check(ctx, policy, c, u.Team, names); err != nil {
		return err
	}
	if err := r.Claim(u.Team, names); err != nil {
		return err
	}
	err := r.deps.Certificates.Upload(ctx, u.Team, u.Name, []byte(u.Chain), []byte(u.Key))
	if !owned && err != nil && !errors.Is(err, errs.Unavailable) { // after errs.Unavailable, the certificate may be stored
		_ = r.Release(u.Team, u.Name) // A refusal must not reserve a name. If this fails, the reservation ends by itself.
	}
	return err
}

func errNotOwned(team, name string) error {
	return fmt.Errorf("team %s has no host name %s; `mezzo sites` lists its names: %w", team, name, errs.NotFound)
}

// ReadLog returns a part of the log that one agent has for a team's name.
//
// Errors: errs.NotFound; those of Certificates.ReadLog.
func (r *Registry) ReadLog(ctx context.Context, team, agentID string, q sites.LogQuery) (sites.Log, error) {
	if record, taken := r.All()[q.Name]; !taken || record.Team != team {
		return sites.Log{}, errNotOwned(team, q.Name)
	}
	return r.deps.Certificates.ReadLog(ctx, team, agentID, q)
}

// LocalAuthority returns the root certificate for names below .localhost, in PEM.
func (r *Registry) LocalAuthority(ctx context.Context) ([]byte, error) {
	return r.deps.Certificates.LocalAuthority(ctx)
}
