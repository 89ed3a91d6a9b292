package ensemble

import (
	"context"
	"fmt"

	"mezzo/access/keeper"
	"mezzo/api/errs"
	"mezzo/master/registry"
	"mezzo/replog/state"
)

// Logins returns the variable of the log in which keeper.Keeper stores the logins and rules.
func (e *Ensemble) Logins() keeper.Log { return keeperLog{e} }

// keeperLog adapts an Ensemble to keeper.Log.
type keeperLog struct{ ensemble *Ensemble }

// Get implements keeper.Log.
func (l keeperLog) Get() (sealed []byte, version uint64) {
	v := l.ensemble.state.Get(registry.AccessName)
	return v.Value(), v.Version()
}

// Wait implements keeper.Log.
func (l keeperLog) Wait(ctx context.Context, version uint64) error {
	_, err := l.ensemble.state.Next(ctx, registry.AccessName, version)
	return err
}

// Store implements keeper.Log.
func (l keeperLog) Store(ctx context.Context, version uint64, sealed []byte) error {
	t := l.ensemble.variables.Load()
	if t == nil {
		return fmt.Errorf("this master does not lead: %w", errs.Unavailable)
	}
	_, ok, err := t.Store(ctx, state.Restore(registry.AccessName, version, sealed))
	switch {
	case err != nil:
		return fmt.Errorf("store the logins and rules: %w: %w", err, errs.Unavailable)
	case !ok:
		return fmt.Errorf("the logins and rules were changed concurrently; try again: %w", errs.Unavailable)
	}
	return nil
}

// Leader implements keeper.Log.
func (l keeperLog) Leader() (addr string, isSelf bool) { return l.ensemble.Machines().Leader() }
