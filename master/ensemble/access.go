package ensemble

import (
	"context"
	"fmt"

	"mezzo/access/store"
	"mezzo/api/errs"
	"mezzo/master/registry"
	"mezzo/replog/state"
)

// Logins returns the variable of the log in which store.Store stores the logins and rules.
func (e *Ensemble) Logins() store.Log { return accessLog{e} }

// accessLog adapts an Ensemble to store.Log.
type accessLog struct{ ensemble *Ensemble }

// Get implements store.Log.
func (l accessLog) Get() (sealed []byte, version uint64) {
	v := l.ensemble.state.Get(registry.AccessName)
	return v.Value(), v.Version()
}

// Wait implements store.Log.
func (l accessLog) Wait(ctx context.Context, version uint64) error {
	_, err := l.ensemble.state.Next(ctx, registry.AccessName, version)
	return err
}

// Store implements store.Log.
func (l accessLog) Store(ctx context.Context, version uint64, sealed []byte) error {
	t := l.ensemble.variables.Load()
	if t == nil {
		return fmt.Errorf("this master does not lead: %w", errs.Unavailable)
	}
	_, ok, err := t.Store(ctx, state.Restore(registry.AccessName, version, sealed))
	switch {
	case err != nil:
		return fmt.Errorf("store the accounts and rules: %w: %w", err, errs.Unavailable)
	case !ok:
		return fmt.Errorf("the accounts and rules were changed concurrently; try again: %w", errs.Unavailable)
	}
	return nil
}

// Leader implements store.Log.
func (l accessLog) Leader() (addr string, isSelf bool) { return l.ensemble.Machines().Leader() }
