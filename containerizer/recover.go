package containerizer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/api/mesos/ids"
	"mezzo/internal/tenantfs"
	"mezzo/isolator"
)

// Recover takes over the containers of an earlier agent process. Call it before the first Launch.
// known lists the containers that the agent expects to find.
//
//   - takenOver are the known containers whose command may have begun. The caller can Wait for them. If containerd has
//     lost one, Wait fails with errs.NotFound.
//   - orphans are this agent's other containers, which the caller must destroy. A known container
//     that was created but never started is among them, and may be launched again afterwards.
//
// Errors: after any error, nothing was taken over; call Recover again.
func (c *Containerizer) Recover(ctx context.Context, known []ids.ContainerID) (takenOver, orphans []ids.ContainerID, err error) {
	// The pipes of the previous agent's Exec calls can't be reused.
	if err := tenantfs.RemoveAll(c.cfg.execDir()); err != nil {
		return nil, nil, fmt.Errorf("remove pipes of an earlier run: %w", err)
	}
	if err := tenantfs.RemoveAll(c.cfg.toolCopy()); err != nil {
		return nil, nil, fmt.Errorf("remove the tool of an earlier run: %w", err)
	}
	// The networks come first, because running tasks wait for their name server.
	members, err := c.networks.store.Recover()
	if err != nil {
		return nil, nil, fmt.Errorf("recover containers: %w", err)
	}
	found, err := c.listAll(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("recover containers: %w", err)
	}
	var adopted []isolator.Container // takenOver, in the form that the isolators need
	for _, rec := range found {
		c.cfg.initDir(rec.id).removeLeftovers()
		isKnown := slices.Contains(known, rec.id)
		ran, err := c.hasRun(ctx, &rec, isKnown)
		if err != nil {
			return nil, nil, fmt.Errorf("recover containers: %w", err)
		}
		if !isKnown || !ran {
			orphans = append(orphans, rec.id)
			continue
		}
		isoContainer := isolator.Container{ID: rec.id}
		if err := json.Unmarshal([]byte(rec.labels[labelContainer]), &isoContainer); err != nil {
			c.log.Warn("cannot decode the container's limits; leaving them unchanged", "container_id", rec.id, "err", err)
		}
		adopted, takenOver = append(adopted, isoContainer), append(takenOver, rec.id)
	}
	// strays are the containers that the isolators have state for, other than the adopted ones.
	strays, err := c.isolators.Recover(ctx, adopted)
	if err != nil {
		return nil, nil, fmt.Errorf("recover containers: %w", err)
	}
	orphans = append(orphans, strays...)
	orphans = append(orphans, slices.DeleteFunc(members, func(id ids.ContainerID) bool { return slices.Contains(takenOver, id) })...)
	slices.Sort(orphans)
	return takenOver, slices.Compact(orphans), nil
}

// listAll returns the engine's containers, and those of which only a mark or another file is left. A power loss can bring back any
// file of a removed container.
func (c *Containerizer) listAll(ctx context.Context) ([]record, error) {
	all, err := c.engine.list(ctx, c.cfg.StateDir)
	if err != nil {
		return nil, err
	}
	for _, dir := range containerDirs {
		entries, err := os.ReadDir(filepath.Join(c.cfg.StateDir, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			id, isTemporary := ids.ContainerID(e.Name()), strings.HasPrefix(e.Name(), ".new-") // see package atomicfile
			if !isTemporary && !slices.ContainsFunc(all, func(rec record) bool { return rec.id == id }) {
				all = append(all, record{id: id})
			}
		}
	}
	return all, nil
}

// hasRun reports whether a container's command has begun. It consults the container's mark, a file
// that records how far the start got.
//
// The previous agent's start request may still be in flight. If the process of a known container is
// still waiting for that request, hasRun suspends the process, so that the answer cannot change, and
// updates rec.
func (c *Containerizer) hasRun(ctx context.Context, rec *record, isKnown bool) (bool, error) {
	startMark, err := c.marks.read(rec.id)
	if err != nil {
		return false, err
	}
	if rec.shimLate && startMark.requested == startMark.started { // the mark leaves no doubt
		return startMark.started, nil
	}
	if rec.shimLate {
		found, err := c.engine.find(ctx, rec.id)
		if errors.Is(err, ErrShimStuck) {
			return true, nil // The shim will read the start request when it continues, so the command must not run elsewhere.
		}
		if err != nil {
			return false, err
		}
		*rec = found
	}
	if isKnown {
		settled, err := c.resolveStart(ctx, *rec, startMark)
		// The process was suspended, but its mark could not be changed. Taking the container over,
		// as is done after other errors, would leave the task hanging.
		if errors.Is(err, errStuckMark) {
			return false, err
		}
		if err != nil { // take it over: its command must not run twice
			c.log.Warn("cannot determine whether the container has started; assuming that it has", "container_id", rec.id, "err", err)
			rec.state = running
		} else {
			*rec = settled
		}
	}
	// In state created, the process still waits for the start. A process that has exited or vanished
	// counts only if its start was requested. Otherwise it never ran the command, and its exit code
	// is runc's.
	return rec.state == running || startMark.requested && rec.state != created, nil
}
