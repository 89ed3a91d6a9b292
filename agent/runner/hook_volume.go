package runner

import (
	"context"
	"errors"

	"mezzo/agent/core"
	"mezzo/agent/volume"
	"mezzo/agent/volume/anonymous"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/internal/pause"
)

// predecessorHook waits until the earlier users of a launch's volumes are gone, and the data of destroyed volumes with them.
type predecessorHook struct {
	persistent *volume.Persistent
	exists     func(context.Context, ids.ContainerID) (bool, error)
}

func (h predecessorHook) prepare(l *launch) error {
	for _, p := range l.After {
		if err := h.awaitGone(l, p); err != nil {
			return err
		}
	}
	for _, v := range l.Plan.Volumes {
		if err := h.persistent.Await(l.ctx, v.Host, l.progress); err != nil {
			return err
		}
	}
	return nil
}

func (h predecessorHook) awaitGone(l *launch, p core.Predecessor) error {
	for {
		if exists, err := h.exists(l.ctx, p.Container); err != nil || !exists {
			return err
		}
		l.progress(p.Why)
		if err := pause.For(l.ctx, retryPause/4); err != nil {
			return err
		}
	}
}

// volumeHook attaches a container's volumes, and reports which of its anonymous volumes have data.
type volumeHook struct {
	store    *volume.Store
	disk     Disk
	report   func(core.Event)
	mounters func(ctx context.Context, o workdir.Owner, name string) ([]volume.Mounter, error)
}

func (h volumeHook) prepare(l *launch) error {
	attached, err := h.store.Attach(l.ctx, volume.Request{
		Container: l.Container, Plan: &l.Plan, Nested: l.Owner.Nested, Waiting: l.progress,
		Added: func(ctx context.Context, dir string) error { return h.disk.AddVolume(ctx, l.Launch, dir) },
	})
	if err != nil {
		return err
	}
	l.atEnd(func() {
		attached.Close()
		l.launched.Volumes = h.store.Anonymous.Volumes(l.Container)
	})
	l.Plan.Spec.CreateVolume = attached.Create
	if l.Plan.AnonymousPrefix != "" {
		l.Plan.Spec.VolumeManager = anonymousVolumes{l, attached, h.store.Anonymous}
	}
	return h.keepSeeds(l, attached)
}

// keepSeeds lets the store record which bundles fill the launch's volumes, and merge their edits.
func (h volumeHook) keepSeeds(l *launch, attached *volume.Attachment) error {
	mounters := func(ctx context.Context, name string) ([]volume.Mounter, error) {
		return h.mounters(ctx, workdir.Owner{Role: l.Plan.Role, Principal: l.Plan.Principal}, name)
	}
	seeds, err := attached.Seeds(l.ctx, mounters, func() { l.attaches.Store(true) })
	if err != nil {
		return err
	}
	l.Plan.Spec.SeedKeeper = seeds
	l.atEnd(func() {
		l.launched.Stale = seeds.Stale()
		if _, isStale := errors.AsType[*labels.StaleError](l.err); isStale {
			l.ownFault = true
		}
	})
	return nil
}

func (h volumeHook) watch(ctx context.Context, id ids.ContainerID) {
	h.store.Anonymous.Watch(ctx, id, func(all []labels.Volume) { h.report(core.VolumesChecked{Container: id, Volumes: all}) })
}

func (h volumeHook) exited(ctx context.Context, e *core.Exited) {
	e.Volumes = h.store.Anonymous.Finish(ctx, e.Container)
}

func (h volumeHook) undo(ctx context.Context, id ids.ContainerID) {
	h.store.Anonymous.FinishIfGone(ctx, id)
}

// anonymousVolumes implements containerizer.VolumeManager for one launch of a replica.
type anonymousVolumes struct {
	launch   *launch
	attached *volume.Attachment
	manager  *anonymous.Manager
}

func (v anonymousVolumes) CheckImage(targets []string) error {
	return v.launch.Plan.CheckImageVolumes(targets)
}

func (v anonymousVolumes) Prepare(ctx context.Context, target string) (source string, err error) {
	err = v.launch.slot.whileWaiting(ctx, func() (err error) {
		source, err = v.attached.AddAnonymous(ctx, target)
		return err
	})
	return source, err
}

func (v anonymousVolumes) Starting(ctx context.Context) error {
	return v.manager.Starting(ctx, v.launch.Container)
}
