package project

import (
	"context"
	"slices"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/pause"
)

// certificatePatience is how long a command waits for the first certificate of a site. An order usually takes a few seconds.
const certificatePatience = 30 * time.Second

// awaitsProxies reports whether an agent's proxy may be about to serve. A proxy that reports a problem does not count, unless no proxy
// serves, and the plan may have ended a service's use of port 80 or 443. The agents then wait a while before they take those ports.
func awaitsProxies(plan *services.Plan, proxies []sites.Proxy) bool {
	mayFreePorts := func(c services.Change) bool {
		return c.Action == services.Remove || slices.ContainsFunc(c.Differences, func(d services.Difference) bool { return d.Field == "ports" })
	}
	isServed := slices.ContainsFunc(proxies, func(p sites.Proxy) bool { return p.Serving })
	takesOver := !isServed && slices.ContainsFunc(plan.Changes, mayFreePorts)
	return slices.ContainsFunc(proxies, func(p sites.Proxy) bool { return !p.Serving && !p.Off && (p.Problem == "" || takesOver) })
}

// awaitSites waits until the agents serve the project's sites with their certificates, or until the reason is known why they don't.
// It then updates the sites in r.project. It never fails, because a release has succeeded whatever happens to its certificates.
func (r *rollout) awaitSites(ctx context.Context, timeout time.Duration) {
	own := map[string]*sites.Site{}
	for i := range r.project.Services {
		for j, site := range r.project.Services[i].Sites {
			own[site.Name] = &r.project.Services[i].Sites[j]
		}
	}
	if len(own) == 0 {
		return
	}
	patience := certificatePatience
	if timeout > 0 {
		patience = min(patience, timeout-time.Since(r.began))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for waits := true; waits; {
		list, err := r.op.Client.Sites(ctx, r.plan.Team)
		waits = err != nil || awaitsProxies(r.plan, list.Proxies)
		for _, site := range list.Sites {
			if own[site.Name] == nil {
				continue
			}
			*own[site.Name] = site
			if c := site.Certificate; (c.State == sites.Pending || c.State == sites.Unknown) && c.Problem == "" {
				r.show(site.Name, "waiting for its certificate", false /* failure */)
				waits = true
			}
		}
		waits = waits && pause.For(ctx, 250*time.Millisecond) == nil
	}
	for _, site := range own {
		if site.Certificate.Source == sites.Local {
			r.op.Progress("browsers trust the names below .localhost once you import the certificate that `mezzo sites root` prints")
			return
		}
	}
}
