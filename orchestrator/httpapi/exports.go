package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/httpserve"
	"mezzo/internal/prom"
	"mezzo/orchestrator/export"
	"mezzo/orchestrator/tenant"
)

// FollowerPaths returns the paths that every master must pass to a Server, even if it does not lead. Traefik and
// Prometheus drop their login when they follow a redirect to another host, so a follower asks the leader for them.
func FollowerPaths() []string { return []string{api.TraefikPath, api.PrometheusPath, api.MetricsPath} }

// exported returns the services that a GET selects.
func (h *handler) exported(r *http.Request) ([]export.Service, api.Unknown, error) {
	return view(h, r, func(one tenant.View, scope api.Scope) (all []export.Service) {
		var labels map[string]string
		if scope.Team == api.AllTeams {
			labels = map[string]string{"team": one.Team()}
		}
		for _, p := range one.Projects(scope) {
			for _, s := range p.Services {
				if current := one.Spec(p.Name, s.Name); current != nil {
					all = append(all, export.Service{Project: p.Name, Spec: current, Tasks: s.Tasks, Tenant: labels})
				}
			}
		}
		return all
	})
}

func (h *handler) serveTraefik(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	scope, err := h.scopeOf(r)
	switch servers := q.Get("servers"); {
	case err != nil:
		return nil, err
	case scope.Team == api.AllTeams:
		return nil, fmt.Errorf("name one team, with ?team=: in a shared Traefik, one team could take the routes of another: %w", errs.Invalid)
	case servers != "" && servers != "names" && servers != "tasks":
		return nil, fmt.Errorf("servers must be names or tasks: %w", errs.Invalid)
	}
	all, _, err := h.exported(r)
	return export.Traefik(all, q.Get("servers") != "tasks"), err
}

func (h *handler) servePrometheus(_ http.ResponseWriter, r *http.Request) (any, error) {
	all, missing, err := h.exported(r)
	return append(export.Prometheus(all), export.UnknownTargets(missing)...), err
}

func (h *handler) serveMetrics(w http.ResponseWriter, r *http.Request) (any, error) {
	type state struct {
		projects []api.Project
		runs     []api.Run
		volumes  []api.Volume
		scraped  []api.ScrapedReplica
	}
	parts, missing, err := view(h, r, func(one tenant.View, scope api.Scope) []state {
		return []state{{one.Projects(scope), one.Runs(scope), one.Volumes(scope), one.ScrapedReplicasIn(scope)}}
	})
	if err != nil {
		return nil, err
	}
	var all state
	for _, p := range parts {
		all.projects, all.runs = append(all.projects, p.projects...), append(all.runs, p.runs...)
		all.volumes, all.scraped = append(all.volumes, p.volumes...), append(all.scraped, p.scraped...)
	}
	h.Observer.AddSizes(all.volumes)
	list, err := h.sitesOf(r)
	if err != nil {
		return nil, err
	}
	series := slices.Concat(export.Metrics(all.projects, all.runs), export.VolumeMetrics(all.volumes), export.UnknownMetrics(missing),
		export.SiteMetrics(all.projects, list.Proxies), export.TargetMetrics(all.scraped))
	if wantsCopies(r) {
		series = append(series, export.CopiedSiteCounters(all.projects, list.Proxies, h.Names.RequestsByAgent)...)
	}
	prom.ServeOnly(w, r, series)
	return nil, nil
}

// wantsCopies reports whether a scrape wants the series that another daemon exports too: from a follower those of the leader, and from
// the leader those of the agents. A Prometheus that scrapes all daemons would count them several times.
func wantsCopies(r *http.Request) bool { return r.URL.Query().Get("copies") != "none" }

// forward passes a GET to the leader, with the caller's own login.
func (s *Server) forward(w http.ResponseWriter, r *http.Request) {
	if !wantsCopies(r) && httpserve.Normalize(r.URL.Path, "/master") == api.MetricsPath {
		prom.ServeOnly(w, r, nil)
		return
	}
	leader := s.deps.Leader()
	if leader == "" || r.Header.Get("Via") == via {
		s.refuse(w, r, tenant.ErrNotLeading)
		return
	}
	login := r.Header.Get("Authorization")
	if login == "" && guard.Caller(r.Context()) != (access.Caller{}) { // the connection is the login, and can't be passed on
		w.Header().Set("Location", "//"+leader+r.URL.RequestURI())
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	}
	onward, err := http.NewRequestWithContext(r.Context(), http.MethodGet, s.peerURL(leader, r.URL.RequestURI()), nil)
	if err != nil {
		s.refuse(w, r, fmt.Errorf("%w: %w", err, errs.Invalid))
		return
	}
	onward.Header.Set("Via", via)
	onward.Header.Set(teams.Header, r.Header.Get(teams.Header))
	if login != "" {
		onward.Header.Set("Authorization", login)
	}
	intake.EndTurn(r.Context()) // the leader builds the answer
	resp, err := s.masters.Do(onward)
	if err != nil {
		s.refuse(w, r, fmt.Errorf("ask the leader: %w: %w", err, errs.Unavailable))
		return
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	if _, err := io.Copy(w, resp.Body); err != nil {
		panic(http.ErrAbortHandler) // half an answer must not look complete
	}
}

// via marks a forwarded request, which is not forwarded again. A master never takes a request with this header for
// one of a trusted user of its machine.
const via = "1.1 mezzo"
