package volume

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/components/services/core/restart"
	"mezzo/components/services/core/state"
)

// TaskLaunched binds the volumes of a new task to its agent, and returns the names of those that must exist there.
func TaskLaunched(t *state.Task) (existing []string) {
	store := t.Store()
	for _, name := range t.Volumes() {
		v := store.Volumes[name]
		if v.Agent == "" {
			r := v.Edit()
			r.Agent, r.Host, r.Port = t.Agent, t.Host, t.Node.Port
			store.Report(api.Event{Kind: api.VolumeEvent, Scope: t.Service().Scope(), Message: fmt.Sprintf("%s is on %s", v.Title(), v.Host)})
			store.ReviveOffers() // The other services of its group need that agent now.
		}
		// A task of the agent's earlier ID may have run unseen. With the same ID, the agent still has the same work_dir.
		unseen := v.Touched && v.Agent != t.Agent
		for other := range v.Tasks {
			unseen = unseen || other.Agent != t.Agent
		}
		if !v.IsHostPaths() && (v.Exists || unseen) {
			existing = append(existing, name)
		}
	}
	return existing
}

// TaskRuns records that a task runs, which proves that its volumes are on its agent.
func TaskRuns(t *state.Task) {
	store := t.Store()
	for _, name := range t.Volumes() {
		v := store.Volumes[name]
		if movedAway(v, t) {
			continue
		}
		r := v.Edit()
		r.Agent, r.Host, r.Port = t.Agent, t.Host, cmp.Or(t.Node.Port, r.Port)
		r.Touched, r.Exists = true, true
		// Lost tasks of the agent's earlier ID have ended: an agent kills them before it takes a new one.
		var earlier []*state.Task
		for other := range v.Tasks {
			if other.Lost() && other.Agent != t.Agent {
				earlier = append(earlier, other)
			}
		}
		slices.SortFunc(earlier, state.CompareTasks)
		for _, other := range earlier {
			other.Forget()
		}
	}
}

// TaskEnded frees the volumes of an ended task from its agent, if it is certain that they have no data.
func TaskEnded(t *state.Task, cause restart.Cause) {
	store := t.Store()
	for _, name := range t.Volumes() {
		v := store.Volumes[name]
		switch {
		case v.Touched || movedAway(v, t):
		case !cause.NoContainer():
			v.Edit().Touched = true
		case len(v.Tasks) == 0:
			r := v.Edit()
			r.Agent, r.Host, r.Port = "", "", 0
		}
	}
}

// Bind records that an agent has the data of a named volume. No task will create that volume.
func Bind(store *state.Store, name string, at volumes.Place) *state.Volume {
	isNew := store.Volumes[name] == nil
	v := store.EnsureVolume(name, api.ProjectOfVolume(name))
	r := v.Edit()
	if isNew {
		r.Unclaimed, r.Owned = true, false
	}
	if v.Agent != at.Agent {
		e := api.Event{Kind: api.VolumeEvent, Scope: api.Scope{Project: v.Project}, Message: fmt.Sprintf("%s is on %s", v.Title(), at.Host)}
		store.Report(store.AboutVolumes(e, name))
	}
	r.Location = state.Location{Agent: at.Agent, Host: at.Host, Port: at.Port, Touched: true}
	r.Exists, r.Copies = true, nil
	v.RetryUsers()
	store.ReviveOffers()
	return v
}

// RecordOwnership stores which of its volumes a project that was just submitted owns, and which are external.
func RecordOwnership(store *state.Store, project *spec.Project) {
	declaredExternal := map[string]bool{}
	for _, v := range project.Volumes {
		declaredExternal[v.Name] = v.External
	}
	for i := range project.Services {
		for _, v := range store.Service(project.Name, project.Services[i].Name).Volumes {
			external := declaredExternal[v.Name] || v.External && v.Touched
			changed := v.External != external || v.Owned == external
			if v.Project == project.Name && changed {
				r := v.Edit()
				r.External, r.Owned = external, !external
			}
		}
	}
}

// MovesWithData reports whether the core moves a task off a draining agent together with its volumes, if there is a target.
func MovesWithData(t *state.Task) bool {
	named := func(name string) bool { return !t.Store().Volumes[name].IsHostPaths() }
	return t.Version.Interruptible && !t.Version.Spec.Global && slices.ContainsFunc(t.Volumes(), named)
}
