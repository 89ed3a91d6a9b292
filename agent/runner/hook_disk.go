package runner

import (
	"context"
	"errors"

	"mezzo/agent/core"
	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

// Disk admits launches to the agent's disk. Its methods are called from workers.
type Disk interface {
	// Admit returns an error unless the launch may begin. The context ends with errs.Exhausted if the launch then writes too much.
	Admit(ctx context.Context, e core.Launch) (_ context.Context, done func(), err error)
	// AddVolume counts one more volume towards an admitted launch.
	AddVolume(ctx context.Context, e core.Launch, dir string) error
	// AddCache puts the cache of an admitted launch under its tenant's quota.
	AddCache(ctx context.Context, e core.Launch, dir string) error
}

// diskHook gets a launch its disk space.
type diskHook struct{ disk Disk }

func (h diskHook) prepare(l *launch) error {
	ctx, done, err := h.disk.Admit(l.ctx, l.Launch)
	if err != nil {
		return err
	}
	l.ctx = ctx
	l.Plan.Spec.AdmitCache = func(ctx context.Context, dir string) error { return h.disk.AddCache(ctx, l.Launch, dir) }
	l.atEnd(func() {
		defer done()
		if cause := context.Cause(ctx); l.err != nil && errors.Is(cause, errs.Exhausted) {
			// What the launch has written would keep the disk full until the next collection.
			l.err = errors.Join(cause, tenantfs.Empty(context.WithoutCancel(ctx), l.Plan.Spec.Sandbox))
		}
	})
	return nil
}
