package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/inbox"
	"mezzo/agent/launch"
	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/agent/volume"
	"mezzo/agent/volume/operation"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/isolator/freezer"
)

// pidTimeout limits the wait for containerd when an operation looks for a container's process.
const pidTimeout = 10 * time.Second

// operationHost implements operation.Host. Its methods are called from the operations' goroutines.
type operationHost struct{ l *loop }

func (h operationHost) view(ctx context.Context) (*core.View, error) {
	return inbox.Ask(ctx, h.l.Inbox, h.l.core.LiveView)
}

// Users implements operation.Host.
func (h operationHost) Users(ctx context.Context, o workdir.Owner, of []volume.Named) ([]operation.User, error) {
	v, err := h.view(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	var holders []ids.ContainerID
	for _, named := range of {
		names = append(names, named.Name())
		if id, held := h.l.volumes.Anonymous.Holder(named.Dir); held {
			holders = append(holders, id)
		}
	}
	return usersOf(v, o, names, holders), nil
}

// usersOf returns the users of an owner's volumes. holders are the containers that have one of them as an anonymous volume.
func usersOf(v *core.View, o workdir.Owner, names []string, holders []ids.ContainerID) (users []operation.User) {
	hasOne := func(mounted []string) bool {
		return slices.ContainsFunc(mounted, func(name string) bool { return slices.Contains(names, name) })
	}
	add := func(u operation.User, c *v1.ContainerInfo, anonymous []string) {
		id := u.Containers[0]
		u.Writes = hasOne(launch.WritableVolumes(c)) || hasOne(anonymous) || slices.Contains(holders, id)
		if !u.Writes && !hasOne(launch.NamedVolumes(c)) {
			return
		}
		holders = slices.DeleteFunc(holders, func(holder ids.ContainerID) bool { return holder == id })
		for _, n := range v.Nested {
			if !n.Ended && slices.Contains(u.Containers, n.Outermost) {
				u.Containers = append(u.Containers, n.Container)
			}
		}
		users = append(users, u)
	}
	for _, f := range v.Frameworks {
		for _, t := range f.Tasks {
			if !t.Custom && (t.Exists || t.State != task.Done) && workdir.OwnerOf(f.Info, t.Info.GetResources()) == o {
				u := operation.User{
					Name: "task " + t.Info.GetTaskId().GetValue(), Containers: []ids.ContainerID{t.Container},
					Ended: t.State == task.Done, CPUMilli: t.Limits.CPURequestMilli,
				}
				add(u, t.Info.GetContainer(), t.Anonymous)
			}
		}
		for _, x := range f.Executors {
			if x.Exists && workdir.OwnerOf(f.Info, x.Info.GetResources()) == o {
				u := operation.User{
					Name: "executor " + x.Info.GetExecutorId().GetValue(), Containers: []ids.ContainerID{x.Container}, CPUMilli: x.Limits.CPURequestMilli,
				}
				for _, t := range f.Tasks {
					if t.Parent == x.Container && t.Exists && !t.Custom {
						u.Containers = append(u.Containers, t.Container)
					}
				}
				add(u, x.Info.GetContainer(), nil)
			}
		}
	}
	for _, id := range holders { // The store may still remove such a volume as unused.
		users = append(users, operation.User{Name: "container " + string(id), Containers: []ids.ContainerID{id}, Writes: true, Ended: true})
	}
	return users
}

// Cgroup implements operation.Host.
func (h operationHost) Cgroup(ctx context.Context, id ids.ContainerID) (freezer.Cgroup, error) {
	ctx, cancel := context.WithTimeout(ctx, pidTimeout)
	defer cancel()
	pid, err := h.l.daemon.PID(ctx, id)
	if err != nil {
		return "", err
	}
	c, err := freezer.Find(id, pid)
	if err == nil {
		return c, nil
	}
	if _, again := h.l.daemon.PID(ctx, id); again != nil {
		return "", again
	}
	// A container that runs must never count as ended.
	return "", fmt.Errorf("this agent can't freeze a task, because it finds no cgroup for it (%s); try again, or stop the service "+
		"for its snapshot: %w", errs.Text(err), errs.Unsupported)
}

// Enter implements operation.Host.
func (h operationHost) Enter(ctx context.Context, principal, id string) (operation.Exec, error) {
	v, err := h.view(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range v.Frameworks {
		for _, t := range f.Tasks {
			runs := t.Exists && !t.Custom && (t.State == task.Running || t.State == task.Killing)
			if !runs || f.Info.GetPrincipal() != principal || t.Info.GetTaskId().GetValue() != id {
				continue
			}
			return func(ctx context.Context, argv []string, timeout time.Duration) (int, error) {
				command := containerizer.ExecSpec{Value: argv[0], Args: argv, Grant: t.Grant}
				code, output, err := h.l.checks.exec(ctx, t.Container, command, timeout)
				if code != 0 || err != nil {
					h.l.checks.logOutput(t.Container, "[mezzo] a snapshot hook failed", cmp.Or(output, "it printed nothing"))
				}
				return code, err
			}, nil
		}
	}
	return nil, fmt.Errorf("task %.200s: %w", id, errs.NotFound)
}

// AdmitCopy implements operation.Host.
func (h operationHost) AdmitCopy(ctx context.Context, principal string, purpose space.Purpose) (disk.Grant, error) {
	return h.l.disk.manager.Admit(ctx, disk.Request{Principal: principal, Purpose: purpose, Dir: workdir.NamedRoot(h.l.cfg.WorkDir)})
}

// PrepareCopy implements operation.Host.
func (h operationHost) PrepareCopy(dir string) { h.l.disk.manager.PrepareCopy(dir) }

// SweepMoves implements operation.Host.
func (h operationHost) SweepMoves(now time.Time) error { return h.l.disk.blobs.Sweep(now) }

// Changed implements operation.Host.
func (h operationHost) Changed(dir string) { h.l.disk.manager.Remeasure(dir) }
