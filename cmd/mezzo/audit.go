package main

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"path/filepath"
	"sync"

	"mezzo/access"
	"mezzo/access/enroll"
	"mezzo/access/trail"
	api "mezzo/api/mezzo/audit"
	backupapi "mezzo/api/mezzo/backup"
	"mezzo/backup"
	"mezzo/gateway/audit"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
)

// startAudit adds the audit trail to d, and passes this master's entries to the leader until stop is called. m is nil if the master
// has no certificate. f attaches the trail to the master.
func (f *servicesFeature) startAudit(
	ctx context.Context, c *master.Config, m *enroll.Machine, ens *ensemble.Ensemble, d *master.Deps,
) (stop func()) {
	log := d.Log.With("component", "trail")
	s := &audit.Server{Log: log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "audit/"}
	s.Restored = func() *backupapi.Restore { return backup.Paused(ens.State()) }
	leads, toLeader := func() bool { return ens.Term() != nil }, trail.ToLeader(tlsToMasters(m), ens.Leader)
	hostname, _ := os.Hostname() // the address is the last resort
	outbox := trail.Open(trail.Config{
		Machine: cmp.Or(c.Hostname, hostname, ens.Addr()), File: filepath.Join(c.WorkDir, trail.FileName), Log: log, Leads: leads,
		Send: func(ctx context.Context, records []api.Record) error {
			if leads() {
				return s.Store(ctx, records)
			}
			return toLeader(ctx, records)
		},
	})
	s.OnLead = outbox.Retry
	f.audit = s
	d.Trail = outbox
	if m != nil {
		d.Source = trail.Source(m.TokenKeys)
	}
	if d.Registrar != nil {
		d.Registrar.OnJoin = s.RecordJoin
	}
	// The trail has what the masters' logs have, so it needs the same permission. ServeReport checks the sender's certificate.
	reader := access.Path{Area: access.Read, Need: access.Need{Action: access.AccessMesosLogs}}
	d.Routes = append(d.Routes,
		httpapi.Route{Path: api.Path, Access: reader, Handler: http.HandlerFunc(s.ServeList)},
		httpapi.Route{Path: api.ReportPath, Public: true, Bounded: true, Handler: http.HandlerFunc(s.ServeReport)},
	)
	d.Components = append(d.Components, master.Component{Name: "audit", Run: s.Run})
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // requests may still end while the master stops
	var running sync.WaitGroup
	running.Go(func() { outbox.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
