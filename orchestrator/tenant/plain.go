package tenant

import (
	"context"
	"fmt"
	"slices"

	"mezzo/api/mezzo/services/spec"
)

// requirePlainCommands fails if one of some services is a plain command, and a master may still run a release without those. Such a
// master would repeat the command for ever.
func (t *tenant) requirePlainCommands(ctx context.Context, services []*spec.Service) error {
	i := slices.IndexFunc(services, (*spec.Service).IsPlain)
	if i < 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, usesPatience)
	defer cancel()
	if err := t.set.deps.Master.RequireCurrent(ctx, "services that run once without `restart`"); err != nil {
		return fmt.Errorf("give %s `restart: on-failure` until the upgrade is complete: %w", services[i].Name, err)
	}
	return nil
}
