package main

import (
	"mezzo/access"
	api "mezzo/api/mezzo/views"
	"mezzo/backup"
	"mezzo/gateway/views"
	"mezzo/master"
	"mezzo/master/httpapi"
)

// addViews creates the read API, and adds its route and its component to d. It must be attached to the master
// before that runs.
func addViews(cfg *master.Config, f *servicesFeature, d *master.Deps) *views.Server {
	s := views.New(views.Config{
		Cluster: cfg.Cluster, Warning: cfg.Warning, Roles: cfg.Roles, Version: versionText(),
		Waiting: f.scheduler.Waiting, DescribeWaiting: f.scheduler.DescribeWaiting,
		Failures: d.Supervisor.Failures, Suspended: f.cfg.Suspended, Pause: f.pause, Repository: f.repositories.Status,
		AccessProblems: func() []api.Problem {
			if d.AccessStore == nil {
				return nil
			}
			return append(backup.AccountProblems(d.AccessStore.View()), f.webhooks.Problems()...)
		},
	}, d.Log)
	// The handler filters each answer down to what the caller may see.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.Path, Access: access.Path{Area: access.Read}, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "views", Run: s.Run})
	return s
}
