package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
)

// sitesOf lists the host names of the teams that a GET selects.
func (h *handler) sitesOf(r *http.Request) (sites.List, error) {
	scope, err := h.scopeOf(r)
	if err != nil {
		return sites.List{}, err
	}
	return h.Names.List(func(team string) bool { return h.sees(guard.Caller(r.Context()), scope, team) }), nil
}

func (h *handler) serveSites(_ http.ResponseWriter, r *http.Request) (any, error) {
	return h.sitesOf(r)
}

func (h *handler) serveSiteRelease(w http.ResponseWriter, r *http.Request) (any, error) {
	policy, c := h.deps.Guard.Policy(), guard.Caller(r.Context())
	refusal := fmt.Errorf("%s may not release host names; ask an admin to run `mezzo sites release`: %w", c, errs.Forbidden)
	if !policy.Allows(c, access.Need{Action: access.PublishHosts}) {
		return nil, refusal
	}
	var request sites.Release
	done, err := h.readChange(w, r, &request)
	if err != nil {
		return nil, err
	}
	defer done()
	if request.Name, err = sites.ParseName(request.Name); err != nil {
		return nil, err
	}
	team := h.Names.All()[request.Name].Team
	if team != "" && !policy.Allows(c, access.OnTeam(access.ManageServices, team)) {
		return nil, refusal
	}
	if err := h.Names.Release(team, request.Name); err != nil {
		return nil, err
	}
	h.deps.Guard.Audit(r, audit.Do("release", "site", request.Name).In(team))
	return request, nil
}

func (h *handler) serveSiteCertificate(w http.ResponseWriter, r *http.Request) (any, error) {
	var u sites.Upload
	done, err := h.readChange(w, r, &u)
	if err != nil {
		return nil, err
	}
	defer done()
	scope := api.Scope{Team: u.Team}
	denied := h.authorize(r, &scope, access.ManageServices)
	u.Team = scope.Team
	u.Name, err = sites.ParseName(u.Name)
	if err := cmp.Or(denied, err); err != nil {
		return nil, err
	}
	intake.EndTurn(r.Context()) // the check of a new name waits for the other masters
	if err := h.Names.Upload(r.Context(), h.deps.Guard.Policy(), guard.Caller(r.Context()), u); err != nil {
		return nil, err
	}
	verb := "upload"
	if u.Chain == "" {
		verb = "remove"
	}
	h.deps.Guard.Audit(r, audit.Do(verb, "certificate", u.Name).In(u.Team))
	return h.Names.List(func(team string) bool { return team == u.Team }), nil
}

// serveSiteLog needs the permission to manage the team, because viewers and operators see the services of all teams.
func (h *handler) serveSiteLog(_ http.ResponseWriter, r *http.Request) (any, error) {
	given := r.URL.Query()
	scope := api.Scope{Team: given.Get("team")}
	if err := h.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	name, err := sites.ParseName(given.Get("name"))
	if err != nil {
		return nil, err
	}
	onlyErrors, errorsErr := strconv.ParseBool(cmp.Or(given.Get("errors"), "false"))
	last, lastErr := strconv.ParseUint(cmp.Or(given.Get("last"), "0"), 10, 31)
	since, sinceErr := time.Parse(time.RFC3339, cmp.Or(given.Get("since"), "0001-01-01T00:00:00Z"))
	const maxCursorBytes = 100
	if cmp.Or(errorsErr, lastErr, sinceErr) != nil || len(given.Get("after")) > maxCursorBytes {
		return nil, fmt.Errorf("errors must be true or false, last a number, since a time in RFC 3339, and after the next of a log: %w",
			errs.Invalid)
	}
	intake.EndTurn(r.Context()) // the agent may be slow
	q := sites.LogQuery{Name: name, Errors: onlyErrors, Since: since, Last: int(last), After: given.Get("after")}
	return h.Names.ReadLog(r.Context(), scope.Team, given.Get("agent"), q)
}

// serveSiteAuthority needs no permission besides a login, because a root certificate is public.
func (h *handler) serveSiteAuthority(_ http.ResponseWriter, r *http.Request) (any, error) {
	root, err := h.Names.LocalAuthority(r.Context())
	return sites.Authority{Certificate: string(root)}, err
}
