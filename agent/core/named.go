package core

import "mezzo/api/mesos/labels"

// ServiceTasks returns the live tasks of one service or job of the orchestrator, the oldest first. principal is that of its team.
// It ignores the frameworks of the team's members, which can give their tasks any name and labels.
func (c *Core) ServiceTasks(principal, project, service string) (all []Task) {
	for _, f := range c.frameworks {
		if f.info.GetPrincipal() != principal || labels.Value(f.info.GetLabels(), labels.Login) != "" {
			continue
		}
		for _, e := range f.tasks {
			if p, s := labels.ServiceOf(e.info.GetName(), e.info.GetLabels()); p == project && s == service {
				all = append(all, e.view())
			}
		}
	}
	return all
}
