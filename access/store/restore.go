package store

import (
	"context"
	"errors"
	"fmt"

	"mezzo/access/directory"
	"mezzo/api/errs"
)

// Await implements guard.Cluster. After a restore, no login passes before the accounts are locked.
func (st *Store) Await(ctx context.Context) error {
	if err := st.feed.Await(ctx); err != nil {
		return err
	}
	// Another error lasts, and root must then be able to log in and repair the cluster.
	if err := st.lockAfterRestore(ctx); errors.Is(err, errs.Unavailable) {
		return fmt.Errorf("the masters were restored, and the leader has not locked the accounts yet; try again: %w", errs.Unavailable)
	}
	return nil
}

// lockAfterRestore applies directory.AfterRestore if the cluster is paused and that has not been done.
//
// Errors: errs.Unavailable, also on a follower; those of directory.State.Apply.
func (st *Store) lockAfterRestore(ctx context.Context) error {
	if st.cfg.Restored == nil {
		return nil
	}
	restored := st.cfg.Restored()
	if restored.IsZero() || st.state().Restore.Time.Equal(restored) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), awaitTimeout) // a client that hangs up must not pass
	defer cancel()
	err := st.change(ctx, directory.AfterRestore(restored))
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	return err
}

// EndPause applies directory.EndPause on the leader.
//
// Errors: errs.Unavailable.
func (st *Store) EndPause(ctx context.Context, confirmed []string) error {
	return st.change(ctx, directory.EndPause(confirmed...))
}
