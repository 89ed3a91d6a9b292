package core

import (
	"fmt"
	"slices"

	"mezzo/agent/launch"
	"mezzo/agent/workdir"
	"mezzo/api/ids"
	"mezzo/api/labels"
)

// Predecessor is a container that must be gone before another one starts.
type Predecessor struct {
	Container ids.ContainerID
	Why       string // the progress of the launch that waits
}

// predecessors returns the containers that the launch of e, with the plan p, must wait for. live is in order of arrival. A task waits
// only for earlier ones, so no two wait for each other, and a restarted agent decides the same.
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
	other, _ := labels.DataOf(earlier.info.GetLabels()) // a task with an invalid label has no container
	if other.Writer == "" {
		return ""
	}
	written := launch.WritableVolumes(earlier.info.GetContainer())
	for _, c := range other.Volumes {
		if c.Writers != nil { // its container does not name an anonymous volume
			written = append(written, c.Name)
		}
	}
	for _, name := range written {
		allowed := p.Claims[name].Writers
		if allowed != nil && !slices.Contains(allowed, other.Writer) && !slices.Contains(allowed, labels.AnyWriter) {
			return fmt.Sprintf("Waiting until %.200s (task %.200s) has stopped writing to the volume %.200s", other.Writer, earlier.id(), name)
		}
	}
	return ""
}
