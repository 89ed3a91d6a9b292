package core

import (
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// A stopped service has no tasks, and keeps all else: its versions, volumes, ports and slots. So its replicas come back with
// their numbers. Each new rollout starts it, whether from `start`, `up`, `restart`, `scale` or `rollback`. The replicas then wait
// for their dependencies, as in a first start.

// stopper is the part of a service that stops and starts it.
type stopper struct{ *service }

// stopped reports whether a user has stopped the service. s may be nil.
func stopped(s *service) bool { return s != nil && !s.Removed && !s.StoppedAt.IsZero() }

// halted reports whether the service must start no task: it is stopped, or waits for its dependencies after a start.
func halted(s *service) bool {
	return stopped(s) || !s.Removed && s.Rollout.Resumes && !s.Rollout.Released
}

// proposeStop stops the selected services.
func proposeStop(p *proposal, selected []*service) {
	for _, s := range selected {
		change := api.Change{Service: s.Name, Action: api.StopTasks, Version: s.Current}
		if stopped(s) { // The client still waits until its tasks have ended.
			p.add(change, nil)
			continue
		}
		p.add(change, func() {
			s.StoppedAt = s.core.now
			delete(s.project.waiting, s)
			s.save()
			s.unsettle()
		})
	}
}

// proposeStart starts the selected services, and those of all that they depend on.
func proposeStart(p *proposal, all, selected []*service) {
	selected = slices.Clone(selected)
	for i := 0; i < len(selected); i++ {
		for _, other := range all {
			if dependsOn(selected[i], other) && !slices.Contains(selected, other) {
				selected = append(selected, other)
			}
		}
	}
	for _, s := range selected {
		gaveUp := slices.ContainsFunc(s.slots, func(sl *slot) bool { return !sl.Retired && sl.Done == api.GaveUp })
		if !stopped(s) && !gaveUp || s.Frozen != "" {
			p.add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.Current}, nil)
			continue
		}
		p.add(api.Change{Service: s.Name, Action: api.StartTasks, Version: s.Current}, stopper{s}.start)
	}
}

func dependsOn(s, other *service) bool {
	return slices.ContainsFunc(s.current.spec.DependsOn, func(d spec.Dependency) bool { return d.Service == other.Name })
}

func (s stopper) start() {
	if s.Rollout.Paused { // A new rollout would give all replicas the version that has failed.
		s.endStop()
		s.save()
	} else {
		s.begin(s.current, s.current.spec.Update)
	}
	s.retry()
}

// endStop lets a stopped service run again. A job does not make up for the runs that were due meanwhile.
func (s stopper) endStop() {
	if !s.StoppedAt.IsZero() {
		s.Job.Scheduled = latest(s.Job.Scheduled, s.core.now)
	}
	s.StoppedAt = time.Time{}
}

// noteStarts adds a note to each change that starts a stopped service, although the user has asked for something else.
func noteStarts(p *proposal) {
	for i := range p.plan.Changes {
		c := &p.plan.Changes[i]
		if stopped(p.core.service(p.plan.Project, c.Service)) && slices.Contains([]api.Action{api.Update, api.Resize, api.Adjust}, c.Action) {
			c.Notes = append(c.Notes, "starts: it was stopped")
		}
	}
}

// settle stops the tasks of a halted service, after those of the stopped services that depend on it.
func (s stopper) settle() {
	s.census = census{}
	waits := s.waitsForDependents()
	if !waits && !s.held() {
		for _, r := range job(s).activeRuns() {
			job(s).endRun(r, api.GaveUp, "the job was stopped")
		}
		if s.current.spec.Job != nil {
			job(s).retireEnded()
		}
	}
	for _, sl := range s.slots {
		if sl.Retired || s.postponed() {
			continue
		}
		sl.dropPull()
		sl.want = want{}
		for _, t := range sl.Tasks {
			t.askIfSilent()
			if !waits {
				t.stop("its service is stopped")
			}
			if t.Stopping && t.lost() && !t.binding() {
				t.giveUp()
			}
		}
	}
	if s.hasLiveTask() || !stopped(s.service) {
		return
	}
	for _, other := range s.dependencies() {
		if len(liveTasks(other)) > 0 {
			other.unsettle()
		}
	}
}

// dependencies returns the stopped services that s depends on, also through other stopped ones, such as a migration.
func (s stopper) dependencies() []*service {
	all, seen := []*service{s.service}, map[*service]bool{s.service: true}
	for i := 0; i < len(all); i++ {
		for _, d := range all[i].current.spec.DependsOn {
			if other := s.project.services[d.Service]; stopped(other) && !seen[other] {
				seen[other] = true
				all = append(all, other)
			}
		}
	}
	return all[1:]
}

// waitsForDependents is like the function of that name, for services that are stopped together.
func (s stopper) waitsForDependents() bool {
	if !stopped(s.service) || len(liveTasks(s.service)) == 0 {
		return false
	}
	dependents := map[string][]*service{}
	for _, other := range s.project.services {
		for i := 0; stopped(other) && other != s.service && i < len(other.current.spec.DependsOn); i++ {
			name := other.current.spec.DependsOn[i].Service
			dependents[name] = append(dependents[name], other)
		}
	}
	for todo := []*service{s.service}; len(todo) > 0; todo = todo[1:] {
		if todo[0] != s.service && (stopper{todo[0]}).hasLiveTask() {
			return !s.reached(s.StoppedAt.Add(orderTime))
		}
		todo = append(todo, dependents[todo[0].Name]...)
		delete(dependents, todo[0].Name)
	}
	return false
}

// tasks returns the tasks that are not known to have ended.
func (s stopper) tasks() (all []*task) {
	for _, sl := range s.slots {
		all = append(all, sl.Tasks...)
	}
	return all
}

func (s stopper) hasLiveTask() bool {
	return slices.ContainsFunc(s.tasks(), func(t *task) bool { return !t.lost() })
}

// describe returns the state of a stopped service, and its message.
func (s stopper) describe() (api.State, string) {
	switch tasks := s.tasks(); {
	case len(liveTasks(s.service)) > 0:
		return api.Stopping, "waits until the services that depend on it have stopped"
	case s.hasLiveTask():
		return api.Stopping, "its tasks are stopping"
	case len(tasks) > 0:
		return api.Stopping, fmt.Sprintf("task on %s may still run, but its agent can't be reached", tasks[0].Host)
	case s.current.spec.Job != nil || s.current.spec.Global:
		return api.Stopped, ""
	}
	return api.Stopped, "`mezzo start` starts its " + replicasText(s.Replicas)
}

// skipDependencies lets the rollouts of some services begin without a wait for their dependencies.
func skipDependencies(p *proposal, names []string) {
	for _, c := range p.plan.Changes {
		s := p.core.service(p.plan.Project, c.Service)
		if !slices.Contains(names, c.Service) || c.Action == api.Unchanged && s.Rollout.Released {
			continue
		}
		p.steps = append(p.steps, func() {
			if s := p.core.service(p.plan.Project, c.Service); !s.Rollout.Released {
				goAhead(s)
				s.unsettle()
			}
		})
	}
}
