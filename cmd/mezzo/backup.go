package main

import (
	"context"
	"io"
	"path/filepath"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/failure"
	"mezzo/backup"
	"mezzo/cli/cluster"
	"mezzo/internal/liveness"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
)

// addBackup adds the routes and the component for backups to d. u must have been started.
// f must be started before the master runs.
func addBackup(u *uploadsFeature, f *servicesFeature, ens *ensemble.Ensemble, d *master.Deps) *backup.Server {
	deps := backup.Deps{
		Log: d.Log, Release: d.Version.GetGitTag(), Ensemble: ens, Uploads: u.store, SealKey: d.SealKey,
		Review: func(ctx context.Context, c access.Caller, final func([]string) bool) (api.Review, error) {
			return f.scheduler.Review(ctx, c, final)
		},
		Guard: func() *guard.Guard { return u.master.Guard() },
	}
	if d.Registrar != nil {
		deps.Authority = d.Registrar.Authority
	}
	if d.AccessStore != nil {
		deps.Accounts = d.AccessStore
	}
	s := backup.NewServer(deps)
	// The handler checks the permissions, which differ between its paths.
	d.Routes = append(d.Routes, httpapi.Route{Path: api.Path, Access: access.Path{Area: access.Read}, Handler: s})
	d.Components = append(d.Components, master.Component{Name: "backup", Run: s.Run})
	return s
}

// restoreBackup implements cluster.Restorer.
func restoreBackup(ctx context.Context, o cluster.RestoreOptions, open func() (io.ReadCloser, error)) (api.Restore, error) {
	target := backup.Target{
		WorkDir: o.WorkDir, Identity: identityDir(o.WorkDir, authority.Master),
		Log: filepath.Join(o.WorkDir, "log"), Uploads: filepath.Join(o.WorkDir, "uploads"),
	}
	return backup.Restore(target, open, func(m api.Manifest) error {
		if o.Force {
			return nil
		}
		running, _ := liveness.First(ctx, m.Masters, func(ctx context.Context, addr string) (string, error) {
			if _, reachable := probeTLS(ctx, addr); !reachable {
				return "", errs.Unavailable
			}
			return addr, nil
		})
		if running != "" {
			return failure.Conflict.Errorf("a master of this backup still answers at %s: if it has its log, follow docs/operation/replog.md, "+
				"which loses less; otherwise stop it; for a rehearsal that no agent will reach, add --force: %w", running, errs.Conflict)
		}
		return ctx.Err()
	})
}
