package catalog

import (
	"net/url"
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
)

func frameworkOrder(vis *Visibility) order[*framework] {
	return order[*framework]{
		usual: "-started",
		keys: map[string]func(*framework) key{
			"started":       func(f *framework) key { return number(secondsOf(f.src.Registered)) },
			"name":          func(f *framework) key { return text(f.text) },
			"state":         func(f *framework) key { return text(f.state) },
			"tasks":         func(f *framework) key { return number(f.visibleSum(vis).live) },
			"cpu":           func(f *framework) key { return number(f.visibleSum(vis).cpus) },
			"mem":           func(f *framework) key { return number(f.visibleSum(vis).memBytes) },
			"cpu_allocated": func(f *framework) key { return number(f.visibleSum(vis).allocated.CPUs) },
			"mem_allocated": func(f *framework) key { return number(f.visibleSum(vis).allocated.MemBytes) },
		},
		identify: func(f *framework) identity { return identity{ID: string(f.key.id), Time: secondsOf(f.src.Registered)} },
	}
}

func (f *framework) matches(q *Query) bool {
	if q.External && f.isBuiltIn() {
		return false
	}
	return len(q.Words) == 0 || q.matches(f.text, strings.ToLower(string(f.key.id)), strings.ToLower(f.key.principal), string(f.state))
}

func (f *framework) isBuiltIn() bool { return services.IsFramework(string(f.key.id), f.name) }

// HasFrameworks reports whether vis sees a framework that is not built in.
func (c *Catalog) HasFrameworks(vis *Visibility) bool {
	vis.Work += len(c.frameworks)
	return slices.ContainsFunc(c.frameworks, func(f *framework) bool { return !f.isBuiltIn() && vis.seesFramework(f) })
}

// Frameworks returns a page of frameworks.
//
// Errors: errs.Invalid.
func (c *Catalog) Frameworks(vis *Visibility, q *Query) (api.List[api.Framework], error) {
	rows, guessed := selectByRef(q, slices.DeleteFunc(slices.Clone(c.frameworks), func(f *framework) bool { return !vis.seesFramework(f) }))
	list, err := listOf(vis, q, frameworkOrder(vis), rows, frameworkStates, func(f *framework) (api.FrameworkState, bool) {
		return f.state, hasPrefix(q, f) && f.matches(q) && (q.Role == "" || slices.Contains(f.src.Roles(), q.Role))
	}, func(f *framework) api.Framework { return f.show(vis) })
	list.Guess = guessed
	return list, err
}

func (f *framework) show(vis *Visibility) api.Framework {
	all, roles := f.visibleSum(vis), f.src.Roles()
	var offered api.Amounts
	for _, part := range f.offered {
		add(&offered, part)
	}
	return api.Framework{
		ID: string(f.key.id), Name: f.name, State: f.state, Principal: f.key.principal, User: f.key.user,
		Roles: append([]string{}, roles[:min(len(roles), maxLabels)]...), Started: shown(f.src.Registered), Ended: shown(f.src.Unregistered),
		Tasks: all.live, Waiting: int(all.states[waiting]), Failed: all.failed, Offers: f.offers,
		Allocated: rounded(all.allocated), Used: all.usage(), Offered: rounded(offered), OldestOffer: shown(f.oldestOffer),
		Borrowed: all.borrowed.show(),
	}
}

// findFramework returns the newest framework with that ID that vis may see.
//
// Errors: errs.NotFound.
func (c *Catalog) findFramework(vis *Visibility, id string) (*framework, error) {
	for _, f := range c.frameworks {
		if string(f.key.id) == id && vis.seesFramework(f) {
			return f, nil
		}
	}
	return nil, notFound(api.KindFramework, id)
}

// Framework returns the details of framework q.ID.
//
// Errors: errs.NotFound.
func (c *Catalog) Framework(vis *Visibility, q *Query) (api.FrameworkDetail, error) {
	f, err := c.findFramework(vis, q.ID)
	if err != nil {
		return api.FrameworkDetail{}, err
	}
	info, may := f.src.Info, permissions{}
	may.addIf(api.MayTeardown, f.state != api.FrameworkCompleted && vis.mayTeardown(f))
	again := api.Event{What: "subscribed again"}
	if f.src.Reregistered.After(f.src.Registered) {
		again.Time = f.src.Reregistered
	}
	d := api.FrameworkDetail{
		Framework: f.show(vis), Host: readable.Cut(info.GetHostname(), maxName),
		FailoverSeconds: thousandths(within(info.GetFailoverTimeout(), 1e12)),
		Capabilities:    []string{}, Labels: showLabels(info.GetLabels()), May: may,
		Events: timeline(vis, f.journal, f.tasks, again,
			api.Event{Time: f.src.Registered, What: "registered"}, api.Event{Time: f.src.Unregistered, What: "removed"}),
	}
	if f.isBuiltIn() {
		d.Team = teams.Of(f.key.principal)
	}
	// A link with another scheme, such as javascript:, would run a tenant's code in the page.
	if u, err := url.Parse(info.GetWebuiUrl()); err == nil && (u.Scheme == "http" || u.Scheme == "https") && len(u.String()) < maxMessage {
		d.WebURL = u.String()
	}
	for _, capability := range info.GetCapabilities() {
		if name := capability.GetType().String(); !slices.Contains(d.Capabilities, name) && len(d.Capabilities) < maxLabels {
			d.Capabilities = append(d.Capabilities, name)
		}
	}
	return d, nil
}
