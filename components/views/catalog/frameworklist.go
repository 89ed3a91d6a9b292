package catalog

import (
	"net/url"
	"slices"
	"strings"

	"mezzo/api/readable"
	"mezzo/api/services"
	api "mezzo/api/views"
)

func frameworkOrder(s *Sight) order[*framework] {
	return order[*framework]{
		usual: "-started",
		keys: map[string]func(*framework) key{
			"started":       func(f *framework) key { return number(secondsOf(f.src.Registered)) },
			"name":          func(f *framework) key { return text(f.text) },
			"state":         func(f *framework) key { return text(f.state) },
			"tasks":         func(f *framework) key { return number(f.visibleSum(s).live) },
			"cpu":           func(f *framework) key { return number(f.visibleSum(s).cpus) },
			"mem":           func(f *framework) key { return number(f.visibleSum(s).memBytes) },
			"cpu_allocated": func(f *framework) key { return number(f.visibleSum(s).allocated.CPUs) },
			"mem_allocated": func(f *framework) key { return number(f.visibleSum(s).allocated.MemBytes) },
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

// HasFrameworks reports whether s sees a framework that is not built in.
func (c *Catalog) HasFrameworks(s *Sight) bool {
	s.Work += len(c.frameworks)
	return slices.ContainsFunc(c.frameworks, func(f *framework) bool { return !f.isBuiltIn() && s.seesFramework(f) })
}

// Frameworks returns a page of frameworks.
//
// Errors: errs.Invalid.
func (c *Catalog) Frameworks(s *Sight, q *Query) (api.List[api.Framework], error) {
	rows, guessed := selectByRef(q, slices.DeleteFunc(slices.Clone(c.frameworks), func(f *framework) bool { return !s.seesFramework(f) }))
	list, err := listOf(s, q, frameworkOrder(s), rows, frameworkStates, func(f *framework) (api.FrameworkState, bool) {
		return f.state, hasPrefix(q, f) && f.matches(q) && (q.Role == "" || slices.Contains(f.src.Roles(), q.Role))
	}, func(f *framework) api.Framework { return f.show(s) })
	list.Guess = guessed
	return list, err
}

func (f *framework) show(s *Sight) api.Framework {
	all, roles := f.visibleSum(s), f.src.Roles()
	var offered api.Amounts
	for _, part := range f.offered {
		add(&offered, part)
	}
	return api.Framework{
		ID: string(f.key.id), Name: f.name, State: f.state, Principal: f.key.principal, User: f.key.user,
		Roles: append([]string{}, roles[:min(len(roles), maxLabels)]...), Started: shown(f.src.Registered), Ended: shown(f.src.Unregistered),
		Tasks: all.live, Waiting: int(all.states[waiting]), Failed: all.failed, Offers: f.offers,
		Allocated: rounded(all.allocated), Used: all.usage(), Offered: rounded(offered), OldestOffer: shown(f.oldestOffer),
	}
}

// findFramework returns the newest framework with that ID that s may see.
//
// Errors: errs.NotFound.
func (c *Catalog) findFramework(s *Sight, id string) (*framework, error) {
	for _, f := range c.frameworks {
		if string(f.key.id) == id && s.seesFramework(f) {
			return f, nil
		}
	}
	return nil, notFound(api.KindFramework, id)
}

// Framework returns the details of framework q.ID.
//
// Errors: errs.NotFound.
func (c *Catalog) Framework(s *Sight, q *Query) (api.FrameworkDetail, error) {
	f, err := c.findFramework(s, q.ID)
	if err != nil {
		return api.FrameworkDetail{}, err
	}
	info, may := f.src.Info, permissions{}
	may.addIf(api.MayTeardown, f.state != api.FrameworkCompleted && s.mayTeardown(f))
	again := api.Event{What: "subscribed again"}
	if f.src.Reregistered.After(f.src.Registered) {
		again.Time = f.src.Reregistered
	}
	d := api.FrameworkDetail{
		Framework: f.show(s), Host: readable.Cut(info.GetHostname(), maxName),
		FailoverSeconds: thousandths(within(info.GetFailoverTimeout(), 1e12)),
		Capabilities:    []string{}, Labels: showLabels(info.GetLabels()), May: may,
		Events: timeline(s, f.journal, f.tasks, again,
			api.Event{Time: f.src.Registered, What: "registered"}, api.Event{Time: f.src.Unregistered, What: "removed"}),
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
