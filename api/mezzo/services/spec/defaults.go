package spec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/sites"
)

// DefaultDeadline is the default of Update.Deadline.
const DefaultDeadline = Duration(10 * time.Minute)

// SetDefaults fills in the defaults that the fields' comments name, and sorts the lists whose order has no
// meaning. A second call changes nothing.
func (p *Project) SetDefaults() {
	p.setSnapshotDefaults()
	sortBy(p.Services, func(s Service) string { return s.Name })
	sortBy(p.Volumes, func(v Volume) string { return v.Name })
	for i := range p.Services {
		p.Services[i].setDefaults(p.Name)
	}
}

func (s *Service) setDefaults(project string) {
	s.Task.joinProject(project, s.Name)
	s.Task.setDefaults()
	s.Site.setDefaults()
	s.setPolicies()
}

// setPolicies sets the defaults of all fields but Task.
func (s *Service) setPolicies() {
	s.MaxUnavailable = cmp.Or(s.MaxUnavailable, 1)
	sortBy(s.DependsOn, func(d Dependency) string { return d.Service })
	for i := range s.DependsOn {
		s.DependsOn[i].Until = cmp.Or(s.DependsOn[i].Until, Started)
	}
	order := StartFirst
	if s.Task.Exclusive() || s.forbidsOverlap() || !s.RestartsAfterFailure() && s.Job == nil {
		order = StopFirst
	}
	s.Update.setDefaults(order, Rollback)
	s.Rollback.setDefaults(s.Update.Order, Pause)
	if a := s.Autoscale; a != nil {
		a.CPUPercent = cmp.Or(a.CPUPercent, 70)
		s.Replicas = max(a.Min, min(s.Replicas, a.Max))
	}
	if j := s.Job; j != nil {
		s.Restart.Condition = cmp.Or(s.Restart.Condition, OnFailure)
		j.Completions = cmp.Or(j.Completions, s.Replicas)
		j.History = cmp.Or(j.History, 10)
		if j.Schedule != "" {
			j.Schedule = SundayAsZero(j.Schedule) // as in the stored jobs, so that an unchanged file changes no job
			j.TimeZone = cmp.Or(j.TimeZone, "UTC")
			j.Overlap = cmp.Or(j.Overlap, Skip)
			j.Missed = cmp.Or(j.Missed, RunOnce)
		}
	}
	s.Restart.Condition = cmp.Or(s.Restart.Condition, Always)
}

func (u *Update) setDefaults(order Order, onFailure Action) {
	u.Parallelism = cmp.Or(u.Parallelism, 1)
	u.Order = cmp.Or(u.Order, order)
	u.OnFailure = cmp.Or(u.OnFailure, onFailure)
	u.Monitor = cmp.Or(u.Monitor, Duration(5*time.Second))
	u.Deadline = cmp.Or(u.Deadline, DefaultDeadline)
}

// joinProject gives a service's task its project's network unless it names others, and the service's name in each.
func (t *Task) joinProject(project, service string) {
	if t.NetworkMode == "" && len(t.Networks) == 0 {
		t.Networks = []Network{{Name: project + "_default"}}
	}
	for i := range t.Networks {
		aliases := append(t.Networks[i].Aliases, service)
		for j := range aliases {
			aliases[j] = strings.ToLower(aliases[j])
		}
		t.Networks[i].Aliases = distinct(aliases)
	}
}

func (t *Task) setDefaults() {
	t.StopGrace = cmp.Or(t.StopGrace, Duration(10*time.Second))
	sortBy(t.Env, func(v Variable) string { return v.Name })
	sortBy(t.Mounts, func(m Mount) string { return m.Target })
	sortBy(t.SecretFiles, func(f SecretFile) string { return f.Target })
	for i := range t.Mounts {
		if t.Mounts[i].Kind == BundleMount {
			t.Mounts[i].ReadOnly = true
		}
	}
	for i, p := range t.Ports {
		if p.Host != "" {
			name, _ := sites.ParseName(p.Host) // Validate reports a bad name
			t.Ports[i].Host, t.Ports[i].Published = cmp.Or(name, p.Host), cmp.Or(p.Published, sites.HTTPSPort)
		}
	}
	slices.Sort(t.ReadyPorts)
	sortBy(t.Networks, func(n Network) string { return n.Name })
	t.InternalNetworks = distinct(t.InternalNetworks)
	if h := t.Health; !h.FromImage() && !h.Disabled {
		h.Interval = cmp.Or(h.Interval, Duration(30*time.Second))
		h.Timeout = cmp.Or(h.Timeout, Duration(30*time.Second))
		h.Retries = cmp.Or(h.Retries, 3)
	}
}

func sortBy[T any](list []T, key func(T) string) {
	slices.SortStableFunc(list, func(a, b T) int { return strings.Compare(key(a), key(b)) })
}
