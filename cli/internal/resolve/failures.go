package resolve

import (
	"context"

	"mezzo/api/services"
	"mezzo/cli/internal/cmdutil"
)

// Failures returns the stored failures of a scope, the newest first. A leader of release 0.1.0 has none.
func Failures(ctx context.Context, op *cmdutil.Operator, scope services.Scope) ([]services.Failure, error) {
	list, err := op.Services().Failures(ctx, scope)
	switch {
	case cmdutil.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return list.Failures, nil
}
