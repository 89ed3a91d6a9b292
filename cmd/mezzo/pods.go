package main

import (
	api "mezzo/api/mezzo/services"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/orchestrator"
	"mezzo/orchestrator/pods"
)

// addPods creates Kubernetes's API for pods, and adds its route and its component to d. It must be attached to the master
// before that runs.
func addPods(ens *ensemble.Ensemble, scheduler *orchestrator.Scheduler, d *master.Deps) *pods.Server {
	deps := pods.Deps{Log: d.Log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "pods/", Lag: scheduler.Lag}
	if registrar := d.Registrar; registrar != nil {
		deps.Authority = func() (string, error) {
			trust, err := registrar.Authority().Trust()
			return trust.Roots, err
		}
	}
	if d.SealKey != nil {
		deps.SealKey = d.SealKey
	}
	s := pods.New(deps)
	// The handler requires the login itself, because its refusals must have Kubernetes's form.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.PodsPrefix, Public: true, Forwarded: true, Front: s.Front, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "pods", Run: s.Run})
	return s
}
