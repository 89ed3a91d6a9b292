package main

import (
	"mezzo/access"
	api "mezzo/api/mezzo/frameworkstate"
	"mezzo/gateway/frameworkstate"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/replog/state"
)

// addFrameworkState adds the route for the state of frameworks to d. The result must get its master before that runs.
func addFrameworkState(ens *ensemble.Ensemble, d *master.Deps) *frameworkstate.Server {
	s := &frameworkstate.Server{Prefix: ensemble.ComponentPrefix + "frameworks/", Store: func() state.Store {
		if term := ens.Term(); term != nil {
			return term
		}
		return nil
	}}
	// The handler checks the caller's access level, and gives each account only its own value.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.Path, Access: access.Path{Area: access.Read}, Handler: s})
	return s
}
