package tenant

import (
	"mezzo/orchestrator/operations"
)

// newRunner returns the Runner for the operations on a team's volumes.
func newRunner(set *Set, team string) *operations.Runner {
	return operations.New(set.ctx, operations.Config{
		Team: team, Repositories: set.deps.Repositories, Agents: set.deps.Steps, Locate: set.deps.Observer.Locate,
	})
}
