package containerizer

import (
	"context"
	"encoding/json"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/isolator"
)

// Update changes the resource limits of a container. The new limits are not saved: after the agent
// restarts, the isolators assume the limits from the launch, so the caller must call Update again.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) Update(ctx context.Context, id ids.ContainerID, l isolator.Limits) error {
	rec, err := c.engine.find(ctx, id)
	if err != nil {
		return fmt.Errorf("update container %s: %w", id, err)
	}
	// Launch stored the isolators' description of the container in a label. Change only its limits.
	isoContainer := isolator.Container{ID: id}
	if err := json.Unmarshal([]byte(rec.labels[labelContainer]), &isoContainer); err != nil {
		return fmt.Errorf("update container %s: decode its label: %w: %w", id, err, errs.Corrupt)
	}
	isoContainer.Limits = l
	if err := c.isolators.Update(ctx, isoContainer); err != nil {
		return fmt.Errorf("update container %s: %w", id, err)
	}
	return nil
}
