package main

import (
	api "mezzo/api/mezzo/services"
	"mezzo/internal/seal"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/orchestrator"
	"mezzo/orchestrator/pods"
)

// addPods creates Kubernetes's API for pods, and adds its route and its component to d. It must be attached to the master
// before that runs.
func addPods(ens *ensemble.Ensemble, scheduler *orchestrator.Scheduler, d *master.Deps) *pods.Server {
	deps := pods.Deps{Log: d.Log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "pods/", Lag: scheduler.Lag, SealKey: sealKeyOf(d)}
	if registrar := d.Registrar; registrar != nil {
		deps.Authority = func() (string, error) {
			trust, err := registrar.Authority().Trust()
			return trust.Roots, err
		}
	}
	s := pods.New(deps)
	// The handler requires the login itself, because its refusals must have Kubernetes's form.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.PodsPrefix, Public: true, Forwarded: true, Front: s.Front, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "pods", Run: s.Run})
	return s
}

// sealKeyOf returns the key with which pods and jobs are encrypted. Without a key, the interface itself is nil.
func sealKeyOf(d *master.Deps) seal.Key {
	if d.SealKey == nil {
		return nil
	}
	return d.SealKey
}
