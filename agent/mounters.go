package agent

import (
	"context"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
)

// mounters implements runner.Config.Mounters.
func (l *loop) mounters(ctx context.Context, o workdir.Owner, name string) ([]volume.Mounter, error) {
	return inbox.Ask(ctx, l.Inbox, func() (all []volume.Mounter) {
		v := l.core.LiveView()
		for _, u := range usersOf(v, o, []string{name}, nil) {
			id := u.Containers[0]
			if c := l.runner.Containers()[id]; c != nil && c.MayHaveVolumes() || c == nil && hasContainer(v, id) {
				all = append(all, volume.Mounter{Container: id, Ended: u.Ended})
			}
		}
		return all
	})
}

// hasContainer is false for the container of a task whose launch has not begun.
func hasContainer(v *core.View, id ids.ContainerID) bool {
	for _, f := range v.Frameworks {
		for _, t := range f.Tasks {
			if t.Container == id && !t.Custom {
				return t.Exists
			}
		}
	}
	return true
}
