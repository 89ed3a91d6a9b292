package main

import (
	"mezzo/components/repository"
	"mezzo/master"
	"mezzo/master/ensemble"
)

// newRepositories returns the keeper of the keys and places for snapshots.
func newRepositories(ens *ensemble.Ensemble, d *master.Deps) *repository.Server {
	deps := repository.Deps{Log: d.Log, Ensemble: ens, Variable: ensemble.ComponentPrefix + "repository/settings", SealKey: d.SealKey}
	if d.Registrar != nil {
		deps.Machines = d.Registrar
	}
	return repository.New(deps)
}
