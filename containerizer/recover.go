package containerizer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"mezzo/api/ids"
	"mezzo/isolator"
)

// Recover takes over the containers of an earlier agent process. Call it before the first Launch.
// known lists the containers that the agent expects to find.
//
//   - taken are the known containers whose command has begun. The caller can Wait for them.
//   - orphans are this agent's other containers, which the caller must destroy. A known container
//     that was created but never started is among them, and may be launched again afterwards.
//
// Errors: nothing was taken over; call Recover again.
func (c *Containerizer) Recover(ctx context.Context, known []ids.ContainerID) (taken, orphans []ids.ContainerID, err error) {
	if err := os.RemoveAll(filepath.Join(c.cfg.StateDir, "exec")); err != nil {
		return nil, nil, fmt.Errorf("remove pipes of an earlier run: %w", err)
	}
	found, err := c.engine.list(ctx, c.cfg.StateDir)
	if err != nil {
		return nil, nil, fmt.Errorf("recover containers: %w", err)
	}
	var adopted []isolator.Container
	for _, rec := range found {
		isKnown := slices.Contains(known, rec.id)
		ran, err := c.hasRun(ctx, &rec, isKnown)
		if err != nil {
			return nil, nil, fmt.Errorf("recover containers: %w", err)
		}
		if !isKnown || !ran || rec.labels == nil {
			orphans = append(orphans, rec.id)
			continue
		}
		isoContainer := isolator.Container{ID: rec.id}
		if err := json.Unmarshal([]byte(rec.labels[labelContainer]), &isoContainer); err != nil {
			c.log.Warn("container's limits cannot be read, they stay as they are", "container_id", rec.id, "err", err)
		}
		adopted, taken = append(adopted, isoContainer), append(taken, rec.id)
	}
	strays, err := c.isolators.Recover(ctx, adopted)
	if err != nil {
		return nil, nil, fmt.Errorf("recover containers: %w", err)
	}
	orphans = append(orphans, strays...)
	slices.Sort(orphans)
	return taken, slices.Compact(orphans), nil
}

// hasRun reports whether a container's command has begun. For a known container, it first makes sure that
// the answer will not change, and updates rec.
func (c *Containerizer) hasRun(ctx context.Context, rec *record, isKnown bool) (bool, error) {
	m, err := c.marks.read(rec.id)
	if err != nil {
		return false, err
	}
	if isKnown {
		settled, err := c.resolveStart(ctx, *rec, m)
		if errors.Is(err, errStuckMark) {
			return false, err
		}
		if err != nil { // take it over: its command must not run twice
			c.log.Warn("whether a container has started is not known, it is taken over", "container_id", rec.id, "err", err)
			rec.state = running
		} else {
			*rec = settled
		}
	}
	// Without a mark, a container that has stopped never ran its command: its exit code is runc's.
	return rec.state == running || m.requested && rec.state != created, nil
}
