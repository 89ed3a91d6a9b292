package main

import (
	"mezzo/access"
	api "mezzo/api/mezzo/dailyusage"
	"mezzo/gateway/dailyusage"
	"mezzo/internal/agentcall"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
)

// addDailyUsage adds the route and the component for the usage of teams to d. The result must be attached to the master before that runs.
func addDailyUsage(ens *ensemble.Ensemble, agents *agentcall.Client, d *master.Deps) *dailyusage.Server {
	s := dailyusage.New(dailyusage.Deps{Log: d.Log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "usage/", Agents: agents})
	// The handler shows only the teams whose roles the caller may see.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.Path, Access: access.Path{Area: access.Read}, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "dailyusage", Run: s.Run})
	return s
}
