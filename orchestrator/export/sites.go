package export

import (
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/prom"
)

// SiteMetrics returns the certificates of the projects' sites, and the state of the agents' reverse proxies.
func SiteMetrics(projects []api.Project, proxies []sites.Proxy) (series []prom.Series) {
	add := func(name, help string, labels prom.Labels, value int64) {
		series = append(series, prom.Series{
			Name: "mezzo_" + name, Kind: prom.Gauge, Help: help, Labels: labels, Value: float64(value), Owner: labels["team"],
		})
	}
	addSite := func(site sites.Site, labels prom.Labels) {
		c := site.Certificate
		add("site_certificate_valid", "1 if the site is known to have a valid certificate", labels, flag(c.State == sites.Valid))
		add("site_certificate_failing", "1 if the last attempt to get or renew it has failed", labels, flag(c.Problem != ""))
		add("site_certificate_expiry_timestamp_seconds", "when it expires; 0 without one", labels, max(c.Expires.Unix(), 0))
		add("site_agents", "agents that are known to serve the site", labels, int64(site.Agents))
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
			add("site_proxy_serving", "1 if the agent is known to serve all sites", prom.Labels{"agent": p.Agent}, serves)
		}
	}
	return series
}

// CopiedSiteCounters repeats the counters of the agents' proxies, for a Prometheus that scrapes no agents. byAgent returns those of a
// host name by agent ID. Each agent keeps its own series, because a sum would fall with each agent that a new leader lacks.
func CopiedSiteCounters(projects []api.Project, proxies []sites.Proxy, byAgent func(host string) map[string]sites.Requests) []prom.Series {
	var series []prom.Series
	add := func(name, help string, labels prom.Labels, value uint64) {
		series = append(series, prom.Series{
			Name: "mezzo_site_" + name, Kind: prom.Counter, Help: help, Labels: labels, Value: float64(value), Owner: labels["team"],
		})
	}
	hosts := map[string]string{} // by agent ID
	for _, p := range proxies {
		hosts[p.AgentID] = p.Agent
		if p.Serving { // otherwise its count may be unknown, and must not seem to start again
			add("proxy_evictions_total", "connections that the agent's proxy has closed for lack of memory or file descriptors",
				prom.Labels{"agent": p.Agent}, p.Evictions)
		}
	}
	addSite := func(p *api.Project, service, host string) {
		for id, counts := range byAgent(host) {
			for code, n := range counts {
				add("requests_total", "HTTPS requests, by the status of their response", prom.Labels{
					"team": p.Team, "project": p.Name, "service": service, "host": host,
					"agent": hosts[id], "agent_id": id, "code": strconv.Itoa(code),
				}, n)
			}
		}
	}
	for i := range projects {
		for _, s := range projects[i].Services {
			for _, site := range s.Sites {
				addSite(&projects[i], s.Name, site.Name)
			}
		}
	}
	return series
}
