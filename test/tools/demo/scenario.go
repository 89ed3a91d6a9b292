package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/client"
	"mezzo/images/imagetest"
)

const (
	image = "upload://busybox"
	host  = "shop.localhost"

	// replicas is the site's size at first. With one more, an element still fits into the unreserved CPUs. So the array also ends
	// on a machine that is too busy to lend more than those.
	replicas = 3
	// taskShare is the share of the machine's CPUs that each replica reserves, and that each element of the array borrows.
	taskShare = 0.2
)

// composeFile takes the number of replicas, and the CPUs of each.
const composeFile = `name: shop
services:
  web:
    image: ` + image + `
    command: httpd -f -p 8000 -h /www
    volumes: ["./www:/www:ro"]
    x-mezzo: {https: "` + host + `:8000"}
    deploy:
      replicas: %d
      resources:
        reservations: {cpus: "%s", memory: 128M}
      update_config: {monitor: 2s}   # how long a new replica must run before it counts as good
`

// searchScript is a page of the site that needs much CPU time.
const searchScript = `#!/bin/sh
awk 'BEGIN { while (i < 200000) i++; printf "Content-Type: text/plain\r\n\r\n%d products searched\n", i }'
`

// scenario contains what the steps of the demo share.
type scenario struct {
	*environment
	api  *client.Client
	cpus float64 // of the machine
	// These are nil until the site is deployed. stopVisitor ends the requests for the home page.
	visitor     *visitor
	stopVisitor func()
}

// runScenario runs the steps of the demo on a new cluster.
func runScenario(ctx context.Context, env *environment) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s := &scenario{environment: env, api: client.New(client.Config{Masters: client.Addresses{masterAddress}, HTTP: env.http})}
	for _, step := range []func(context.Context) error{s.deploy, s.rollBack, s.borrow, s.rush, s.scale, s.fetch, s.count} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// size returns the CPUs of a replica or an element, as a user would write them.
func (s *scenario) size() string { return fmt.Sprintf("%.1f", taskShare*s.cpus) }

// deploy starts the site, and a visitor that keeps requesting its home page.
func (s *scenario) deploy(ctx context.Context) error {
	m, err := measure(ctx, s.environment)
	if err != nil {
		return err
	}
	s.cpus = m.totalCPUs
	if err := errors.Join(
		s.write("shop/compose.yaml", fmt.Sprintf(composeFile, replicas, s.size())),
		s.write("shop/www/index.html", "Welcome to the shop\n"),
		s.write("shop/www/cgi-bin/search", searchScript),
		imagetest.WriteBusybox(filepath.Join(s.root, "shop/busybox.tar"), imagetest.Options{}),
	); err != nil {
		return err
	}
	heading("1. A site reserves %s of the machine's %g CPUs for its busiest hour. One line gives it HTTPS",
		m.percent(replicas*taskShare*s.cpus), s.cpus)
	s.cd("shop")
	if err := s.mezzo(ctx, "image", "push", "busybox.tar"); err != nil {
		return err
	}
	if err := s.shell(ctx, "cat compose.yaml"); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "up"); err != nil {
		return err
	}
	web, err := s.checkSite(ctx, replicas)
	if err != nil {
		return err
	}
	if got, want := m.percent(web.Size.CPUs), m.percent(taskShare*s.cpus); got != want {
		return fmt.Errorf("each replica has reserved %s of the CPUs, instead of %s", got, want)
	}
	if s.visitor, err = newVisitor(ctx, s.environment); err != nil {
		return err
	}
	page, err := s.visitor.visit(ctx, "/")
	if err != nil {
		return err
	}
	note("From now on, a visitor keeps loading https://%s, and reads: %s", host, strings.TrimSpace(string(page)))
	s.stopVisitor = s.visitor.repeat(ctx, "/", 1, 500*time.Millisecond)
	return nil
}

// write saves a file below the demo's temporary directory.
func (s *scenario) write(name, content string) error {
	path := filepath.Join(s.root, name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o755))
}

// checkSite returns the site's service, or an error unless that many replicas of the first release are ready.
func (s *scenario) checkSite(ctx context.Context, ready int) (*services.Service, error) {
	status, err := s.api.Services().Status(ctx, services.Scope{Project: "shop"})
	if err != nil {
		return nil, err
	}
	if len(status.Projects) != 1 || len(status.Projects[0].Services) != 1 {
		return nil, fmt.Errorf("the cluster does not list the site: %+v", status.Projects)
	}
	web := &status.Projects[0].Services[0]
	if web.Release != 1 || web.UpToDate != ready {
		return nil, fmt.Errorf("the site has %d ready replicas of release %d, instead of %d of release 1", web.UpToDate, web.Release, ready)
	}
	return web, nil
}

// rollBack deploys a release that can't start. Meanwhile, the agent learns that the site is idle.
func (s *scenario) rollBack(ctx context.Context) error {
	heading("2. A release with a typo in its command is rolled back")
	if err := s.shell(ctx, "sed -i 's|-h /www|-h /wwww|' compose.yaml"); err != nil {
		return err
	}
	if err := s.mezzoFails(ctx, "up"); err != nil {
		return err
	}
	web, err := s.checkSite(ctx, replicas)
	if err != nil {
		return err
	}
	if web.Rollout == nil || web.Rollout.Outcome != services.RolledBack {
		return fmt.Errorf("the release was not rolled back: %+v", web.Rollout)
	}
	note("RESTARTS counts the failed start of the bad release. REQUESTS counts the site's answers by HTTP status, and 200 means OK.")
	return nil
}

// rush loads the site, so that it takes its CPUs back from the array.
func (s *scenario) rush(ctx context.Context) error {
	heading("4. Many visitors search the site. It takes its CPUs back, and the array gets only what is left")
	stop := s.visitor.repeat(ctx, "/cgi-bin/search", 2*int(s.cpus), 0 /* gap */)
	defer stop()
	_, err := s.chart(ctx, 3, "the site has the CPUs", func(m measurement) bool {
		return m.array.tasks > 0 && m.site.used > 4*m.array.used
	})
	return err
}

// count stops the visitor, and waits until the reverse proxy has counted the same answers as the visitors, and nothing else.
func (s *scenario) count(ctx context.Context) error {
	s.stopVisitor()
	answered, err := s.visitor.result()
	if err != nil {
		return err
	}
	var counted sites.Requests
	if err := poll(ctx, func(ctx context.Context) error {
		web, err := s.checkSite(ctx, replicas+1)
		if err != nil {
			return err
		}
		for _, site := range web.Sites {
			counted = site.Requests
		}
		if counted[http.StatusOK] < uint64(answered) {
			return fmt.Errorf("the proxy has reported only %d of the visitors' %d answers", counted[http.StatusOK], answered)
		}
		return nil
	}); err != nil {
		return err
	}
	if !maps.Equal(counted, sites.Requests{http.StatusOK: uint64(answered)}) {
		return fmt.Errorf("the visitors got %d answers, but the proxy has counted these statuses: %v", answered, counted)
	}
	heading("Through all of this, the visitors sent %d requests, and the site has answered each with the status 200", answered)
	return s.mezzo(ctx, "sites")
}
