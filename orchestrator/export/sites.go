package export

import (
	"maps"
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/prom"
	"mezzo/internal/sorted"
)

// SiteMetrics returns the certificates and requests of the projects' sites, and the state of the agents' reverse proxies.
func SiteMetrics(projects []api.Project, proxies []sites.Proxy) (series []prom.Series) {
	add := func(kind, name, help string, labels prom.Labels, value int64) {
		series = append(series, prom.Series{
			Name: "mezzo_" + name, Kind: kind, Help: help, Labels: labels, Value: float64(value), Owner: labels["team"],
		})
	}
	addSite := func(site sites.Site, labels prom.Labels) {
		c := site.Certificate
		add(prom.Gauge, "site_certificate_valid", "1 if the site is known to have a valid certificate", labels, flag(c.State == sites.Valid))
		add(prom.Gauge, "site_certificate_failing", "1 if the last attempt to get or renew it has failed", labels, flag(c.Problem != ""))
		add(prom.Gauge, "site_certificate_expiry_timestamp_seconds", "when it expires; 0 without one", labels, max(c.Expires.Unix(), 0))
		add(prom.Gauge, "site_agents", "agents that are known to serve the site", labels, int64(site.Agents))
		for _, code := range sorted.Keys(site.Requests) {
			withCode := maps.Clone(labels)
			withCode["code"] = strconv.Itoa(code)
			add(prom.Counter, "site_requests_total", "HTTPS requests, by the status of their response", withCode, int64(site.Requests[code]))
		}
	}
	for _, p := range projects {
		for _, s := range p.Services {
			for _, site := range s.Sites {
				addSite(site, prom.Labels{"team": p.Team, "project": p.Name, "service": s.Name, "host": site.Name})
			}
		}
	}
	for _, p := range proxies {
		if !p.Off {
			serves := flag(p.Serving && p.Problem == "")
			add(prom.Gauge, "site_proxy_serving", "1 if the agent is known to serve all sites", prom.Labels{"agent": p.Agent}, serves)
			add(prom.Counter, "site_proxy_evictions_total", "connections that the agent's proxy has closed for lack of memory or descriptors",
				prom.Labels{"agent": p.Agent}, int64(p.Evictions))
		}
	}
	return series
}
