package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

// site is the agents of one run: one for each job, and a small one. They form one shared cluster, or else
// a cluster for each job and a last one for the service.
type site struct {
	clusters   []*cluster
	serviceURL string
}

const serviceRole = "web"

// serviceFile is the Compose file of a web server. Its port is missing.
const serviceFile = `name: site
services:
  web:
    image: upload://busybox
    command: ["sh", "-c", "echo ok > /tmp/index.html; exec httpd -f -p 127.0.0.1:%[1]s -h /tmp"]
    network_mode: host
    deploy:
      resources:
        limits: {cpus: "0.1", memory: 32M}
      update_config:
        monitor: 1s
`

// startSite starts the clusters and the service.
func startSite(ctx context.Context, k *kit, jobs []job, setup string) (*site, error) {
	agents := append(slices.Repeat([]string{agentResources}, len(jobs)), smallResources)
	groups := [][]string{agents}
	if setup == partitioned {
		groups = slices.Collect(slices.Chunk(agents, 1))
	}
	s := &site{clusters: make([]*cluster, len(groups))}
	var all errgroup.Group
	for i, g := range groups {
		all.Go(func() (err error) {
			s.clusters[i], err = startCluster(ctx, k, g...)
			return err
		})
	}
	err := all.Wait()
	if err == nil {
		err = s.startService(ctx, k, s.clusterOf(len(jobs)))
	}
	if err != nil {
		s.stop(ctx)
		return nil, err
	}
	return s, nil
}

// clusterOf returns the cluster of the job with this index.
func (s *site) clusterOf(job int) *cluster { return s.clusters[min(job, len(s.clusters)-1)] }

// startService deploys the web server on any agent of c, and waits until it answers.
func (s *site) startService(ctx context.Context, k *kit, c *cluster) error {
	port := testenv.FreePort()
	s.serviceURL = "http://127.0.0.1:" + port + "/"
	file := filepath.Join(c.dir, "compose.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, serviceFile, port), 0o644); err != nil {
		return err
	}
	if err := c.mezzo(ctx, "image", "push", k.image, "--team="+serviceRole); err != nil {
		return err
	}
	if err := c.mezzo(ctx, "up", "-f", file, "--team="+serviceRole); err != nil {
		return err
	}
	return c.await(ctx, "the service to answer", func(*state) bool { return s.visit(ctx) == nil })
}

// visit requests the service's page.
func (s *site) visit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return callJSON(ctx, http.MethodGet, s.serviceURL, "", nil)
}

// watchService visits the service twice a second until ctx is canceled. It returns the number of visits,
// or the error of the first one that fails.
func (s *site) watchService(ctx context.Context) (int, error) {
	visits := 0
	for pause.For(ctx, sampleInterval) == nil {
		if err := s.visit(context.WithoutCancel(ctx)); err != nil {
			return 0, fmt.Errorf("the service failed: %w", err)
		}
		visits++
	}
	return visits, nil
}

// stop stops the clusters that have started.
func (s *site) stop(ctx context.Context) {
	var all sync.WaitGroup
	for _, c := range s.clusters {
		if c != nil {
			all.Go(func() { c.stop(ctx) })
		}
	}
	all.Wait()
}

// loseAgent kills an agent of c, marks it as gone and replaces it, at the times that l sets.
func loseAgent(ctx context.Context, c *cluster, l *loss, began time.Time) error {
	if !sleepUntil(ctx, began, l.at) {
		return nil
	}
	id, a, err := c.busiestAgent(ctx, l.victim)
	if err != nil {
		return err
	}
	progress(began, "agent %s dies", a.hostname)
	a.kill(ctx)
	if !sleepUntil(ctx, began, l.gone) {
		return nil
	}
	call := fmt.Sprintf(`{"type":"MARK_AGENT_GONE","mark_agent_gone":{"agent_id":{"value":%q}}}`, id)
	if err := callJSON(ctx, http.MethodPost, "http://"+c.master+"/api/v1", call, nil); err != nil {
		return err
	}
	if !sleepUntil(ctx, began, l.replaced) {
		return nil
	}
	progress(began, "a new agent joins")
	return c.addAgent(agentResources)
}

// busiestAgent returns the agent on which a job has the most CPUs, and its ID. It spares the agent of the
// service, which has only one replica.
func (c *cluster) busiestAgent(ctx context.Context, job string) (string, *agent, error) {
	s, err := c.state(ctx)
	if err != nil {
		return "", nil, err
	}
	cpus := map[string]float64{}
	for _, f := range s.Frameworks {
		for _, t := range f.Tasks {
			switch {
			case f.runs(job):
				cpus[t.Agent] += t.Resources.CPUs
			case f.runs("services"):
				cpus[t.Agent] -= 2 * agentCPUs
			}
		}
	}
	busiest := slices.MaxFunc(s.Slaves, func(a, b struct{ ID, Hostname string }) int { return int(cpus[a.ID] - cpus[b.ID]) })
	if cpus[busiest.ID] <= 0 {
		return "", nil, errors.New("no agent can be lost, because " + job + " has no tasks yet; is the machine overloaded?")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return busiest.ID, c.agents[slices.IndexFunc(c.agents, func(a *agent) bool { return a.hostname == busiest.Hostname })], nil
}

// sleepUntil waits until this many seconds have passed since began. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, began time.Time, seconds int) bool {
	return pause.For(ctx, time.Until(began.Add(time.Duration(seconds)*time.Second))) == nil
}
