package core

import (
	"fmt"
	"slices"

	"mezzo/agent/launch"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
)

// Predecessor is a container that must be gone before another one starts.
type Predecessor struct {
	Container ids.ContainerID
	Why       string // the progress of the launch that waits
}

// predecessors returns the containers that the launch of e, with the plan p, must wait for. live is in order of arrival. A task waits
// only for earlier ones, so no two wait for each other, and a restarted agent decides the same.
//
// This is a fence against two writers, for the tasks that the scheduler has given up or forgotten. It decides no order: it only
// compares the claims in the labels of the launches. orchestrator/core/stopfirst stops a replica's old task first if the claims conflict.
func predecessors(live []*taskEntry, e *taskEntry, p *launch.Plan) (all []Predecessor) {
	if len(p.NamedVolumes) == 0 && len(p.Claims) == 0 {
		return nil
	}
	owner := e.volumeOwner()
	for _, t := range live {
		if t == e {
			break
		}
		if !t.container.exists || t.volumeOwner() != owner {
			continue
		}
		if why := whyWait(t, p); why != "" {
			all = append(all, Predecessor{t.container.id, why})
		}
	}
	return all
}

func (e *taskEntry) volumeOwner() workdir.Owner {
	return workdir.OwnerOf(e.framework.info, e.info.GetResources())
}

// whyWait returns why a launch must wait for an earlier task of the same owner, or "".
func whyWait(earlier *taskEntry, p *launch.Plan) string {
	if earlier.framework.removed { // The master has forgotten this task, so no framework can wait for it.
		for _, name := range launch.NamedVolumes(earlier.info.GetContainer()) {
			if slices.Contains(p.NamedVolumes, name) {
				return "Waiting until a task of a removed framework has stopped using the volume " + name
			}
		}
	}
	if len(p.Claims) == 0 {
		return ""
	}
	other := earlier.writing()
	for _, name := range other.volumes {
		allowed := p.Claims[name].Writers
		if allowed != nil && !slices.Contains(allowed, other.writer) && !slices.Contains(allowed, labels.AnyWriter) {
			return fmt.Sprintf("Waiting until %.200s (task %.200s) has stopped writing to the volume %.200s", other.writer, earlier.id(), name)
		}
	}
	return ""
}

// writing is what later launches need to know of a task's label labels.Data.
type writing struct {
	writer  string   // as in labels.DataClaims
	volumes []string // those that the task writes to, and does not share with all writers
}

// writing returns the volumes for which other writers must wait for the task. It reads the label only once.
func (e *taskEntry) writing() *writing {
	if e.cachedWriting != nil {
		return e.cachedWriting
	}
	claims, _ := labels.DataOf(e.info.GetLabels()) // a task with an invalid label has no container
	w := &writing{writer: claims.Writer}
	e.cachedWriting = w
	if w.writer == "" {
		return w
	}
	w.volumes = launch.WritableVolumes(e.info.GetContainer())
	shared := map[string]bool{}
	for _, c := range claims.Volumes {
		shared[c.Name] = slices.Contains(c.Writers, labels.AnyWriter)
		if c.Writers != nil { // its container does not name an anonymous volume
			w.volumes = append(w.volumes, c.Name)
		}
	}
	w.volumes = slices.DeleteFunc(w.volumes, func(name string) bool { return shared[name] })
	return w
}
