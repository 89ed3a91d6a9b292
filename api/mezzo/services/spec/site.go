package spec

import (
	"cmp"
	"slices"

	"mezzo/api/mezzo/sites"
)

// Site says how the agents' reverse proxies serve the host names in a service's Task.Ports.
type Site struct {
	// Affinity keeps each visitor on one replica, for as long as that replica is ready and answers.
	Affinity bool `json:"affinity,omitempty"`
	// RedirectFrom lists those of the service's host names that only redirect to the first of its other names. It is sorted.
	RedirectFrom []string `json:"redirect_from,omitempty"`
	// NoRequestLog makes the proxies log only their errors, without the visitor's address and the path.
	NoRequestLog bool `json:"no_request_log,omitempty"`
}

// Routes returns the task's host names with their ports.
func (t *Task) Routes() (all []sites.Route) {
	for _, p := range t.Ports {
		if p.Host != "" {
			all = append(all, sites.Route{Name: p.Host, Port: p.Target})
		}
	}
	return all
}

// ServedRoutes returns the routes whose requests reach the replicas, and are not redirected.
func (s *Service) ServedRoutes() []sites.Route {
	return slices.DeleteFunc(s.Task.Routes(), func(r sites.Route) bool { return slices.Contains(s.Site.RedirectFrom, r.Name) })
}

// SiteOptions returns the options of one of a valid service's host names.
func (s *Service) SiteOptions(name string) sites.Options {
	o := sites.Options{Affinity: s.Site.Affinity, NoRequestLog: s.Site.NoRequestLog}
	if slices.Contains(s.Site.RedirectFrom, name) {
		o.RedirectTo = s.ServedRoutes()[0].Name
	}
	return o
}

func (s *Site) setDefaults() {
	for i, text := range s.RedirectFrom {
		name, _ := sites.ParseName(text) // Validate reports a bad name
		s.RedirectFrom[i] = cmp.Or(name, text)
	}
	s.RedirectFrom = distinct(s.RedirectFrom)
}

func (c *checker) checkSiteOptions(s *Service) {
	const field = "x-mezzo.redirect_from"
	names := s.Task.Hosts()
	c.require(!s.Site.Affinity || len(names) > 0, "x-mezzo.affinity", "it applies only to a site; add x-mezzo.https, or remove it")
	c.require(!s.Site.NoRequestLog || len(names) > 0, "x-mezzo.request_log", "it applies only to a site; add x-mezzo.https, or remove it")
	if len(s.Site.RedirectFrom) == 0 || !c.count(field, len(s.Site.RedirectFrom), sites.MaxPerTeam) {
		return
	}
	c.require(len(s.ServedRoutes()) > 0, field, "the service has no other host name to redirect to; add one with x-mezzo.https")
	for _, name := range s.Site.RedirectFrom {
		c.require(slices.Contains(names, name), field, "%.255q is not one of the service's host names; add a port with that host", name)
	}
}
