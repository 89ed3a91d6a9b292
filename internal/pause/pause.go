// Package pause provides sleeping and polling that a context can cancel.
package pause

import (
	"context"
	"time"
)

// For sleeps for d. If ctx is done first, it returns context.Cause(ctx).
func For(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Until polls ok every interval until ok returns true. If ctx is done first, Until returns
// context.Cause(ctx).
func Until(ctx context.Context, interval time.Duration, ok func() bool) error {
	for !ok() {
		if err := For(ctx, interval); err != nil {
			return err
		}
	}
	return nil
}
