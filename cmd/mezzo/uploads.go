package main

import (
	"context"
	"crypto/tls"
	"net/http"
	"path/filepath"
	"sync"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/uploads"
	"mezzo/client/election"
	"mezzo/images"
	"mezzo/internal/flags"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/uploads"
)

// uploadsFeature is the store of uploaded images and bundles, beside a master.
type uploadsFeature struct {
	cfg    uploads.Config
	store  *uploads.Store // set by start
	master *master.Master // must be set before the master runs
	// users return what the program's other features refer to. They must be added before the master runs.
	users []func(context.Context) ([]api.Use, error)
}

// add sets the defaults of u and registers its flags.
func (u *uploadsFeature) add(s *flags.Set) {
	u.cfg = uploads.Default()
	s.Bytes(&u.cfg.MinFreeBytes, "uploads_min_free", "Space that uploads must leave free on the master's disk, which also stores the log.")
	s.Duration(&u.cfg.GCDelay, "uploads_gc_delay", "How long to keep an upload after the last tag, task or service that referred to it.")
	s.Hide("uploads_gc_delay") // tests of the garbage collection can't wait for an hour
}

// start opens the store, adds its routes and its component to d, and maintains it until stop is called. machine is
// nil if the master has no certificate.
func (u *uploadsFeature) start(
	ctx context.Context, workDir string, machine *enroll.Machine, ens *ensemble.Ensemble, d *master.Deps,
) (stop func(), err error) {
	u.cfg.Dir = filepath.Join(workDir, "uploads")
	u.store, err = uploads.Open(u.cfg, uploads.Deps{
		Log: d.Log, Variables: ens.State(), Masters: ens.Masters, TLS: tlsToMasters(machine), NeedCertificates: d.RequiresMachineCerts(),
		Guard: func() *guard.Guard { return u.master.Guard() }, Uses: u.uses, IsCurrent: func() bool { return u.master.IsCurrent() },
		Ledger: func() *ledger.Ledger { return u.master.Ledger() }, Supervisor: d.Supervisor,
	})
	if err != nil {
		return nil, err
	}
	d.Routes = append(d.Routes,
		httpapi.Route{Path: api.UserPath, Access: access.Path{Area: access.Read}, Handler: http.HandlerFunc(u.store.ServeUser)},
		httpapi.Route{Path: api.MachinePath, Public: true, OnFollowers: true, Bounded: true, Handler: http.HandlerFunc(u.store.ServeMachine)},
	)
	d.Components = append(d.Components, master.Component{Name: "uploads", Run: func(ctx context.Context, _ *v1.MasterInfo) error {
		if term := ens.Term(); term != nil { // else the term is already over
			u.store.Lead(ctx, term)
		}
		return nil
	}})
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { u.store.Maintain(ctx) })
	return func() {
		cancel()
		running.Wait()
	}, nil
}

// uses returns the uploads that tasks, executors and u.users refer to.
func (u *uploadsFeature) uses(ctx context.Context) (all []api.Use, err error) {
	seen := map[api.Use]bool{}
	err = u.master.Containers(func(principal string, c *v1.ContainerInfo) {
		for _, ref := range api.Refs(c) {
			if use := (api.Use{Owner: principal, Ref: ref}); !seen[use] {
				seen[use] = true
				all = append(all, use)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	for _, user := range u.users {
		more, err := user(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}

// tlsToMasters returns the configuration with which a machine calls the masters; nil if it has no certificate.
func tlsToMasters(m *enroll.Machine) *tls.Config {
	if m == nil {
		return nil
	}
	return authority.Client(m.Identity, authority.Master)
}

// uploadSource returns the client with which an agent fetches uploads.
func uploadSource(d agentDeps) *images.Masters {
	return images.NewMasters(func(ctx context.Context) ([]string, error) {
		if listed := election.Listed(d.detector); len(listed) > 0 {
			return listed, nil
		}
		leader, err := d.detector.Detect(ctx, "") // ZooKeeper names only the leader
		return []string{leader}, err
	}, tlsToMasters(d.joined))
}
