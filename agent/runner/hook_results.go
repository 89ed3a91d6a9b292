package runner

import (
	"context"
	"log/slog"
	"sync"

	"mezzo/agent/core"
	"mezzo/api/mesos/ids"
)

// resultsHook seals the sandbox of a one-off job's task that exits with code 0, before anybody can learn of that success.
type resultsHook struct {
	seal      func(sandbox string) error
	workDir   string
	log       *slog.Logger
	sandboxes sync.Map // the paths of the sandboxes to seal, by ids.ContainerID
}

func (h *resultsHook) prepare(l *launch) error {
	h.add(l.Container, l.Owner)
	return nil
}

func (h *resultsHook) adopt(e core.Adopt) { h.add(e.Container, e.Owner) }

func (h *resultsHook) add(id ids.ContainerID, o core.Owner) {
	if o.OneOff && o.Group == "" {
		h.sandboxes.Store(id, o.Sandbox.Path(h.workDir))
	}
}

func (h *resultsHook) exited(_ context.Context, e *core.Exited) {
	sandbox, ok := h.sandboxes.Load(e.Container)
	if !ok || e.Exit.Unknown || e.Exit.Code != 0 || e.LacksFiles {
		return
	}
	if err := h.seal(sandbox.(string)); err != nil {
		h.log.Error("can't seal the results of a job, so they count as gone", "container_id", e.Container, "err", err)
	}
}

func (h *resultsHook) undo(_ context.Context, id ids.ContainerID) { h.sandboxes.Delete(id) }
