// Package history makes a new cluster as old as it can get: it fills what the masters and an agent remember of past work, up to
// the limits. `make bench BENCH=history` then measures what that costs, and the soak test looks for any further growth.
//
// Fill uses only the public API and simulated agents, so the masters store what they would store for real work. It leaves out what
// needs a real disk: deleted volumes, snapshots and uploads.
package history

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/client"
	"mezzo/internal/pause"
)

// Cluster says how to reach a cluster, and how much it remembers.
type Cluster struct {
	Client *client.Client // its login must be in a team, whose history is filled
	Leader string         // "host:port"; the leader must not change meanwhile
	// TLS and Credential are the login of frameworks, and Machine returns that of a new agent. All three may yield nil in an
	// unsecured cluster.
	TLS        *tls.Config
	Credential *v1.Credential
	Machine    func(id string) (*tls.Config, error)
	Logf       func(format string, args ...any) // reports the progress

	Frameworks, Tasks int // --max_completed_frameworks and --max_completed_tasks_per_framework
	GoneAgents        int // how many agents to mark as gone
	// Addresses is the number of services that leave an unused address. With 0, no simulated agent joins the cluster network.
	// Stay below the limit service_addresses, or the team can start no new service for an hour.
	Addresses int
}

const (
	// keptResults is how many ended jobs a team keeps in full. Submitting and killing that many also fills the leader's event log.
	keptResults = 10_000
	// keptTags is how many image tags a team remembers. Deploying that many services also fills its stored events.
	keptTags           = 2000
	servicesPerProject = 50
	// maxJobs ends the attempt to fill a list of summaries that seems to have no limit.
	maxJobs = 30_000
	workers = 8
	// firstPort is the first of the simulated agents' ports, which are below those that the kernel hands out.
	firstPort = 10_001
)

// Fill fills the histories of the masters. That takes one to four minutes. It leaves no job, service or agent behind.
func Fill(ctx context.Context, c Cluster) error {
	f := &filler{Cluster: c, api: c.Client.Services(), prefix: "past-" + randomName()}
	if err := f.step("gone agents", func() error { return f.goneAgents(ctx) }); err != nil {
		return err
	}
	a, err := f.attach(ctx, f.prefix, firstPort, c.Addresses > 0)
	if err != nil {
		return err
	}
	for _, s := range []struct {
		name string
		run  func() error
	}{
		{"completed frameworks and tasks", func() error { return f.frameworks(ctx) }},
		{"events, image tags and service addresses", func() error { return f.projects(ctx) }},
		{"summaries of arrays", func() error { return f.summaries(ctx, "array", services.Terms{Array: 1}) }},
		{"summaries of failed jobs", func() error { return f.summaries(ctx, "killed", services.Terms{Hold: true}) }},
		{"results, summaries of jobs, and learned sizes", func() error { return f.summaries(ctx, "job", services.Terms{}) }},
	} {
		if err == nil {
			err = f.step(s.name, s.run)
		}
	}
	return errors.Join(err, f.remove(ctx, a))
}

// Renew fills the histories that don't last: the events that only one leader keeps, and the results, which expire after an hour. It
// needs only Client and Logf, and starts no task.
func Renew(ctx context.Context, c Cluster) error {
	f := &filler{Cluster: c, api: c.Client.Services(), prefix: "past-" + randomName()}
	return f.step("results and the leader's events", func() error {
		return parallel(workers, keptResults, func(i int) error { return f.job(ctx, f.id("killed", i), services.Terms{Hold: true}) })
	})
}

func randomName() string { return fmt.Sprintf("%x", rand.Text()[:3]) }

// filler is one call of Fill or Renew.
type filler struct {
	Cluster
	api    *client.Services
	prefix string // begins all names, and is the host name of the agent that runs the tasks
}

func (f *filler) id(kind string, n int) string { return fmt.Sprintf("%s-%s-%d", f.prefix, kind, n) }

func (f *filler) step(name string, run func() error) error {
	began := time.Now()
	if err := run(); err != nil {
		return fmt.Errorf("fill %s: %w", name, err)
	}
	f.Logf("filled %s in %v", name, time.Since(began).Round(time.Second))
	return nil
}

// parallel calls f for 0 to n-1 on some goroutines, each of which stops at its first error.
func parallel(goroutines, n int, f func(i int) error) error {
	var next atomic.Int64
	var group sync.WaitGroup
	failures := make([]error, goroutines)
	for g := range goroutines {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && failures[g] == nil; i = int(next.Add(1)) - 1 {
				failures[g] = f(i)
			}
		})
	}
	group.Wait()
	for _, err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}

// until polls done until it returns true or an error.
func until(ctx context.Context, what string, done func() (bool, error)) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if late := pause.Until(ctx, 200*time.Millisecond, func() (ok bool) {
		ok, err = done()
		return ok || err != nil
	}); late != nil {
		return fmt.Errorf("wait until %s: %w", what, late)
	}
	return err
}

func (f *filler) goneAgents(ctx context.Context) error {
	return parallel(workers, f.GoneAgents, func(i int) error {
		a, err := f.attach(ctx, f.id("agent", i), firstPort+int32(i), false /* inNetwork */)
		if err != nil {
			return err
		}
		return f.remove(ctx, a)
	})
}

// remove marks a simulated agent as gone, and ends it.
func (f *filler) remove(ctx context.Context, a *agent) error {
	defer a.close()
	gone := &master.Call_MarkAgentGone{AgentId: a.id}
	_, err := f.Client.Call(ctx, &master.Call{Type: master.Call_MARK_AGENT_GONE.Enum(), MarkAgentGone: gone})
	return err
}

// placement keeps a task off the real agents.
func (f *filler) placement() spec.Placement {
	return spec.Placement{Constraints: []spec.Constraint{{Field: spec.FieldHostname, Operator: spec.Equal, Value: f.prefix}}}
}

func task(image string) spec.Task {
	return spec.Task{Image: spec.Image{Name: image}, NetworkMode: spec.NoNetwork, Size: spec.Size{CPUMilli: 100, MemMB: 32}}
}

// job submits a job with a name of its own. It kills a job that is on hold.
func (f *filler) job(ctx context.Context, id string, terms services.Terms) error {
	job := spec.OneOff{Name: id, Task: task("registry.example/job:1"), Placement: f.placement()}
	job.Task.Command = []string{"process", "--input", id}
	_, err := f.api.SubmitOneOff(ctx, &services.OneOffSubmission{ID: id, Job: job, Terms: terms})
	if err == nil && terms.Hold {
		_, err = f.api.KillOneOff(ctx, services.OneOffKill{ID: id})
	}
	return err
}

// summaries runs jobs of one kind until the team has forgotten one of them, which shows that their list is full.
func (f *filler) summaries(ctx context.Context, kind string, terms services.Terms) error {
	const batch = 500
	for done := 0; done < maxJobs; done += batch {
		if err := parallel(workers, batch, func(i int) error { return f.job(ctx, f.id(kind, done+i), terms) }); err != nil {
			return err
		}
		if err := until(ctx, "the jobs have ended", func() (bool, error) {
			q, err := f.api.Queue(ctx, "", "")
			return err == nil && !slices.ContainsFunc(q.Jobs, func(j services.OneOff) bool { return strings.HasPrefix(j.ID, f.prefix) }), err
		}); err != nil {
			return err
		}
		h, err := f.api.JobHistory(ctx, "", services.HistoryFilter{Name: f.id(kind, 0)})
		switch {
		case err != nil:
			return err
		case len(h.Jobs) == 0, h.Forgotten.After(h.Jobs[0].Ended): // The first ones stay for as long as their results.
			f.Logf("the list is full after %d jobs", done+batch)
			return nil
		case h.Jobs[0].Succeeded() == terms.Hold:
			return fmt.Errorf("job %s has ended as %s: %s", h.Jobs[0].ID, h.Jobs[0].State, h.Jobs[0].Message)
		}
	}
	return fmt.Errorf("the team still has all of %d jobs", maxJobs)
}

// projects deploys short-lived projects, in which each service has an image tag of its own.
func (f *filler) projects(ctx context.Context) error {
	const atOnce = 4 // Their tasks fit into one agent's subnet.
	return parallel(atOnce, max(keptTags+servicesPerProject, f.Addresses)/servicesPerProject, func(n int) error {
		p := spec.Project{Name: f.id("project", n)}
		for i := range servicesPerProject {
			t := task(fmt.Sprintf("registry.example/app:%d.%d", n, i))
			if f.Addresses > 0 {
				t.NetworkMode, t.Networks = "", []spec.Network{{Name: p.Name + "_default"}}
			}
			p.Services = append(p.Services, spec.Service{Name: fmt.Sprint("s", i), Replicas: 1, Task: t, Placement: f.placement()})
		}
		if err := Deploy(ctx, f.api, p); err != nil {
			return err
		}
		scope := services.Scope{Project: p.Name}
		if _, err := f.api.Do(ctx, services.Command{Scope: scope, Verb: services.Down}); err != nil {
			return err
		}
		return until(ctx, p.Name+" is removed", func() (bool, error) {
			s, err := f.api.Status(ctx, scope)
			return err == nil && len(s.Projects) == 0, err
		})
	})
}

// Deploy submits a project, and waits until its release has succeeded. It sets each Update.Monitor to a moment.
func Deploy(ctx context.Context, api *client.Services, p spec.Project) error {
	for i := range p.Services {
		p.Services[i].Update.Monitor = spec.Duration(time.Millisecond)
	}
	if _, err := api.Submit(ctx, &services.Submission{Project: p}); err != nil {
		return err
	}
	return until(ctx, p.Name+" is healthy", func() (bool, error) {
		s, err := api.Status(ctx, services.Scope{Project: p.Name})
		if err != nil || len(s.Projects) == 0 {
			return false, err
		}
		if failed := s.Projects[0].FailedRelease; failed != nil {
			return false, fmt.Errorf("the release of %s has failed: %+v", p.Name, failed.Failure)
		}
		r := s.Projects[0].Release
		return r != nil && r.Outcome == services.Succeeded, nil
	})
}
