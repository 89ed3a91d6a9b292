package agent

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/launch"
	"mezzo/agent/qos/disk"
	"mezzo/agent/sandbox"
	"mezzo/agent/volume/anonymous"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/labels"
	"mezzo/api/services/spec"
)

// keptVolumes implements containerizer.VolumeManager for one launch of a replica.
type keptVolumes struct {
	*containers
	launch core.Launch
	slot   *launchSlot
	passed *passage
}

// Prepare implements containerizer.VolumeManager.
func (k keptVolumes) Prepare(ctx context.Context, target string) (source string, err error) {
	p, id := &k.launch.Plan, k.launch.Container
	name := spec.AnonymousName(p.AnonymousPrefix, target)
	source = launch.NamedPath(p.NamedDir, name)
	req := anonymous.Request{Dir: filepath.Dir(source), Target: target, Keep: p.KeepUnwritten}
	if err := k.passed.enter(ctx, req.Dir); err != nil {
		return "", err
	}
	req.Waiting = func() { k.reportProgress(id, "Waiting until an earlier task has stopped using the volume "+name) }
	req.Create = func() error {
		if err := k.ensureNamed(p, name); err != nil {
			return err
		}
		return k.disk.manager.Prepare(ctx, disk.NewContainer{
			ID: id, Principal: p.Principal, LimitBytes: k.launch.DiskBytes, Volumes: []string{req.Dir},
		})
	}
	return source, k.slot.whileWaiting(ctx, func() error { return k.anonymous.Prepare(ctx, id, req) })
}

// Starting implements containerizer.VolumeManager.
func (k keptVolumes) Starting(ctx context.Context) error {
	return k.anonymous.Starting(ctx, k.launch.Container)
}

// ensureNamed creates the directory of a named volume, unless the plan demands that it has data already.
func (s *containers) ensureNamed(p *launch.Plan, name string) error {
	if slices.Contains(p.ExistingVolumes, name) {
		if err := sandbox.CheckNamed(p.NamedDir, name); err != nil {
			return err
		}
	}
	return sandbox.EnsureNamed(s.workDir, p.NamedDir, name, s.minFree)
}

// watchVolumes reports to the core when a running container first writes to an anonymous volume. It is called from a worker.
func (s *containers) watchVolumes(id ids.ContainerID) {
	s.anonymous.Watch(s.Context(), id, func(all []labels.Volume) {
		s.PostResult(func() { s.step(core.VolumesChecked{Container: id, Volumes: all}) })
	})
}

// isGone implements anonymous.Config.Gone. It is called from a worker.
func (s *containers) isGone(ctx context.Context, id ids.ContainerID) bool {
	if tracked, err := inbox.Ask(ctx, s.Inbox, func() bool { return s.all[id] != nil }); tracked || err != nil {
		return false
	}
	_, err := s.daemon.User(ctx, id)
	return errors.Is(err, errs.NotFound)
}
