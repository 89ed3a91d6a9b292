package main

import (
	"context"
	"slices"
	"time"

	"mezzo/access"
	backupapi "mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/webhooks"
	"mezzo/backup"
	"mezzo/gateway/views"
	"mezzo/gateway/views/catalog"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/orchestrator"
	"mezzo/orchestrator/certificates"
	"mezzo/orchestrator/webhooks"
)

// addWebhooks adds the route and the component for webhooks to d. The result must be attached to the master before that runs.
func addWebhooks(
	cluster string, scheduler *orchestrator.Scheduler, certs *certificates.Server, clocks func() []api.Alert,
	ens *ensemble.Ensemble, d *master.Deps,
) *webhooks.Server {
	s := webhooks.New(webhooks.Deps{
		Log: d.Log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "webhooks/", SealKey: d.SealKey, Cluster: cluster,
		Pause: func() *backupapi.Restore { return backup.Paused(ens.State()) },
		Alerts: func(ctx context.Context, team string, oneOffs uint64) ([]api.Alert, error) {
			r, err := scheduler.Report(ctx, team, oneOffs)
			ofSites, sitesErr := certs.Alerts(team)
			if sitesErr != nil { // that must not hold back the news of an outage
				ofSites = []api.Alert{{Topic: api.Certificate, Verdict: api.Unknown}}
			}
			ofDisks := catalog.OldDiskAlerts(backup.Paused(ens.State()), r.Reverted)
			ofWork := views.Alerts(time.Now(), r.Projects, r.Volumes, r.Failed)
			return slices.Concat(ofWork, catalog.ShimAlerts(r.Shims), r.Sick, r.Avoided, r.Blocked, ofSites, ofDisks, clocks()), err
		},
	})
	// The handler checks view_services and manage_services for the team of the request.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.Path, Access: access.Path{Area: access.Read}, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "webhooks", Run: s.Run})
	return s
}
