package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"mezzo/images/imagetest"
)

const (
	image = "upload://busybox"
	host  = "shop.localhost"

	// replicaCPUShare is the share of the machine's CPUs that each of the site's two replicas reserves.
	replicaCPUShare = 0.3
)

const composeFile = `name: shop
services:
  web:
    image: ` + image + `
    command: httpd -f -p 8000 -h /www
    volumes: ["./www:/www:ro"]
    x-mezzo: {https: "` + host + `:8000"}
    deploy:
      replicas: 2
      resources:
        reservations: {cpus: "%.1f", memory: 128M}
      update_config: {monitor: 2s}
`

// searchScript is a page of the site that needs much CPU time.
const searchScript = `#!/bin/sh
awk 'BEGIN { while (i < 200000) i++; printf "Content-Type: text/plain\r\n\r\n%d products searched\n", i }'
`

// scenario contains what the steps of the demo share.
type scenario struct {
	*environment
	cpus    float64  // of the machine
	compose string   // the Compose file of the good release
	visitor *visitor // nil until the site is deployed
}

// runScenario runs the steps of the demo on a new cluster.
func runScenario(ctx context.Context, env *environment) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s := &scenario{environment: env}
	for _, step := range []func(context.Context) error{s.deploy, s.exceedMemory, s.share, s.rollBack} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	answered, err := s.visitor.result()
	if err != nil {
		return err
	}
	heading("Through all of this, the site has answered each of its visitor's %d requests", answered)
	return nil
}

// deploy starts the site, and a visitor that requests its home page until ctx ends.
func (s *scenario) deploy(ctx context.Context) error {
	m, err := measure(ctx, s.environment)
	if err != nil {
		return err
	}
	s.cpus = m.totalCPUs
	s.compose = fmt.Sprintf(composeFile, replicaCPUShare*s.cpus)
	if err := errors.Join(
		imagetest.WriteBusybox(filepath.Join(s.project, "busybox.tar"), imagetest.Options{}),
		s.write("compose.yaml", s.compose),
		s.write("www/index.html", "Welcome to the shop\n"),
		s.write("www/cgi-bin/search", searchScript),
	); err != nil {
		return err
	}
	heading("1. A site reserves %.0f %% of the CPUs for its busiest hour. One line gives it HTTPS", 200*replicaCPUShare)
	fmt.Print("$ cat compose.yaml\n", s.compose)
	if err := s.mezzo(ctx, "image", "push", "busybox.tar"); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "up"); err != nil {
		return err
	}
	s.visitor, err = startVisitor(ctx, s.environment)
	return err
}

// write saves a file of the Compose project.
func (s *scenario) write(name, content string) error {
	path := filepath.Join(s.project, name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o755))
}

// exceedMemory runs a job that needs more memory than it has. Meanwhile, the agent learns that the site is idle.
func (s *scenario) exceedMemory(ctx context.Context) error {
	heading("2. A job with 32 MiB of memory tries to take 256. The kernel kills it, and mezzo says why")
	if err := s.mezzoFails(ctx, "run", "--name=greedy", "--cpus=0.2", "--mem=32", image,
		"dd", "if=/dev/zero", "of=/dev/null", "bs=256M", "count=1"); err != nil {
		return err
	}
	return poll(ctx, func(ctx context.Context) error {
		m, err := measure(ctx, s.environment)
		if err == nil && m.oomKills == 0 {
			return errors.New("the master knows of no OOM kill")
		}
		return err
	})
}

// share lets a second framework borrow the site's reservation, and the site take it back.
func (s *scenario) share(ctx context.Context) error {
	heading("3. The site is nearly idle, so a Mesos framework borrows its CPUs for batch work")
	fmt.Println("(Here the agent looks at the usage of the last 15 seconds. By default, it looks at five minutes.)")
	if err := s.mezzo(ctx, "image", "push", "--login=root", "busybox.tar"); err != nil { // a framework can't use a team's uploads
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	b, err := startBatch(ctx, s.environment, s.cpus, fail)
	if err != nil {
		return err
	}
	if err := s.chart(ctx, 5, "batch work runs", func(m measurement) bool { return m.batch.cpus > 0 }); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "top", "--once"); err != nil {
		return err
	}

	heading("4. Many visitors search the site. It gets its reservation back at once, and the batch work waits")
	rush, endRush := context.WithCancel(ctx)
	defer endRush()
	s.visitor.search(rush, 2*int(s.cpus))
	if err := s.chart(ctx, 4, "the site has the CPUs", func(m measurement) bool { return m.site.cpus > 4*m.batch.cpus }); err != nil {
		return err
	}
	return b.client.Teardown(ctx)
}

// rollBack deploys a release that can't start.
func (s *scenario) rollBack(ctx context.Context) error {
	heading("5. A release with a typo in its command is rolled back")
	if err := s.write("compose.yaml", strings.Replace(s.compose, "-h /www", "-h /wwww", 1)); err != nil {
		return err
	}
	return s.mezzoFails(ctx, "up")
}
