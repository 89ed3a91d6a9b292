package resolve

import (
	"context"
	"fmt"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
)

// LiveFrameworkStates selects the frameworks that have not ended.
const LiveFrameworkStates = "connected,disconnected,reconnecting"

// ErrFrameworkEnded is the error for a ref that matches only frameworks that have ended.
var ErrFrameworkEnded = failure.Conflict.Errorf("has ended")

// FindFramework returns the framework that ref identifies by ID, name or ID prefix. An exact match of a framework that has
// ended hides a live one whose ID merely begins with ref.
//
// Errors: ErrUnknown and ErrFrameworkEnded, among others.
func FindFramework(ctx context.Context, op *cmdutil.Operator, ref string) (*views.Framework, error) {
	found, err := MatchRef[views.Framework](ctx, op, "frameworks", ref, LiveFrameworkStates)
	if err != nil {
		return nil, err
	}
	if found.Total == 0 && len(found.States) > 0 {
		return nil, fmt.Errorf("framework %q: %w", ref, ErrFrameworkEnded)
	}
	return OnlyFramework(ref, found)
}

// OnlyFramework returns the one framework that ref has matched, or an error.
func OnlyFramework(ref string, found *views.List[views.Framework]) (*views.Framework, error) {
	return onlyMatch("framework", ref, "`mezzo frameworks`", found, func(f views.Framework) string { return f.ID })
}
