package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/client"
	"mezzo/client/mesoshttp"
	"mezzo/internal/pause"
	"mezzo/test/bench/closed"
	"mezzo/test/bench/history"
)

var (
	withHistory = flag.Bool("history", false, "compare a new cluster with one whose histories are full instead")
	idleTime    = flag.Duration("idle", 2*time.Minute, "for -history: how long to measure at rest; Go collects garbage every two minutes")
	profiles    = flag.String("profiles", "", "for -history: a directory for CPU profiles of each row; they add to the figures")
)

// These histories have no limit, or one that takes too long to reach.
const (
	oldSandboxes = 20_000
	goneAgents   = 1000
	oldAddresses = 8000
	// An agent has at most 1,000 volumes, and keeps some of them for other teams.
	deletedVolumes = 500
)

// cost is what the master or the agent has used.
type cost struct{ cpuMillis, allocations float64 }

// costs has the cost of the master, and then that of the agent.
type costs [2]cost

// row is the cost of one operation.
type row struct {
	name string
	each costs
}

// aging is the cluster of -history. It is secured, and its user is an ordinary member of a team, who passes all checks.
type aging struct {
	*cluster
	http   *http.Client
	client *client.Client
	image  string
	serial int // makes the IDs of jobs and the versions of the project unique
}

// compareHistory implements -history. It measures a cluster with one service, fills its histories, and measures it again.
func compareHistory(ctx context.Context, bin, dir, socket, image string) error {
	secrets, err := closed.Bootstrap(filepath.Join(dir, "master"))
	if err != nil {
		return err
	}
	c, err := startCluster(ctx, bin, dir, socket, secrets)
	if err != nil {
		return err
	}
	defer c.stop()
	a := &aging{cluster: c, http: mesoshttp.NewHTTP(secrets.Client()), image: image}
	a.client = client.New(client.Config{HTTP: a.http, Team: func() string { return teams.Default }}).At(c.master)
	join := accounts.TeamChange{Do: accounts.Join, Name: teams.Default, Members: []string{closed.Principal}}
	if err := a.client.Do(ctx, client.Request{Path: "/teams", JSON: join}, &accounts.Team{}); err != nil {
		return err
	}
	empty, err := a.measureAll(ctx, "empty")
	if err != nil {
		return err
	}
	if err := a.fill(ctx); err != nil {
		return err
	}
	full, err := a.measureAll(ctx, "full")
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	for d, daemon := range []string{"master", "agent"} {
		fmt.Fprintf(w, "%s; the aim is 1.3\tCPU ms: empty\tfull\tratio\tallocations: empty\tfull\tratio\t\n", daemon)
		for i, r := range empty {
			if e, f := r.each[d], full[i].each[d]; e.cpuMillis > 0 {
				fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.2f\t%.0f\t%.0f\t%.2f\t\n", r.name, e.cpuMillis, f.cpuMillis, f.cpuMillis/e.cpuMillis,
					e.allocations, f.allocations, f.allocations/e.allocations)
			}
		}
	}
	return w.Flush()
}

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...) }

// fill fills the histories of the master and of the agent, which it restarts.
func (a *aging) fill(ctx context.Context) error {
	const volumesPerJob = 50
	if err := repeat(deletedVolumes/volumesPerJob, func() error { return a.deleteVolumes(ctx, volumesPerJob) }); err != nil {
		return fmt.Errorf("fill deleted volumes: %w", err)
	}
	logf("filled deleted volumes")
	tlsConfig, credential := a.closed.Client()
	if err := history.Fill(ctx, history.Cluster{
		Client: a.client, Leader: a.master, TLS: tlsConfig, Credential: credential, Machine: a.closed.MachineLogin, Logf: logf,
		Frameworks: 50, Tasks: 1000, GoneAgents: goneAgents, Addresses: oldAddresses,
	}); err != nil {
		return err
	}
	if err := errors.Join(a.agentProcess.Process.Signal(syscall.SIGTERM), a.agentProcess.Wait()); err != nil {
		return err
	}
	defaults := agent.Default()
	if err := history.FillWorkDir(filepath.Join(a.dir, "agent"), oldSandboxes, int(defaults.HistoryMaxBytes)); err != nil {
		return err
	}
	if err := errors.Join(a.startAgent(), a.waitForAgent(ctx)); err != nil {
		return err
	}
	if err := a.runJob(ctx, services.Terms{Array: defaults.MaxCompletedTasksPerFramework}); err != nil {
		return err
	}
	logf("filled the agent's sandboxes, records and completed tasks")
	return repeat(services.KeptReleases, func() error { return a.release(ctx) })
}

// deleteVolumes has a job create n volumes, and deletes them. The masters and the agent keep them for a week.
func (a *aging) deleteVolumes(ctx context.Context, n int) error {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("old-%d-%d", a.serial, i)
	}
	err := a.runJob(ctx, services.Terms{}, names...)
	for i := 0; i < n && err == nil; i++ {
		_, err = a.client.Services().Do(ctx, services.Command{Verb: services.RemoveVolume, Volume: names[i]})
	}
	return err
}

func repeat(n int, f func() error) (err error) {
	for i := 0; i < n && err == nil; i++ {
		err = f()
	}
	return err
}

func (a *aging) task(command ...string) spec.Task {
	return spec.Task{Image: spec.Image{Name: a.image}, Command: command, Size: spec.Size{CPUMilli: 2000, MemMB: 64}}
}

// submit submits a job that writes to some volumes. The master has to look for their other users.
func (a *aging) submit(ctx context.Context, terms services.Terms, volumes ...string) (id string, err error) {
	a.serial++
	id = fmt.Sprint("job-", a.serial)
	job := spec.OneOff{Name: id, Task: a.task("true")}
	for _, name := range volumes {
		job.Task.Mounts = append(job.Task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: name, Target: "/" + name})
	}
	_, err = a.client.Services().SubmitOneOff(ctx, &services.OneOffSubmission{ID: id, Job: job, Terms: terms, UniqueName: true})
	return id, err
}

// runJob submits a job, and waits for its success.
func (a *aging) runJob(ctx context.Context, terms services.Terms, volumes ...string) error {
	id, err := a.submit(ctx, terms, volumes...)
	if err != nil {
		return err
	}
	return a.client.Services().WatchOneOff(ctx, "", id, false, func(j *services.OneOff) error {
		if !j.Ended.IsZero() && !j.Succeeded() {
			return fmt.Errorf("job %s has ended as %s: %s", id, j.State, j.Message)
		}
		return nil
	})
}

// release replaces the only replica of the project.
func (a *aging) release(ctx context.Context) error {
	a.serial++
	task := a.task("sleep", strconv.Itoa(1e8+a.serial))
	task.Networks = []spec.Network{{Name: "app_default"}}
	p := spec.Project{Name: "app", Services: []spec.Service{{Name: "web", Replicas: 1, Task: task}}}
	return history.Deploy(ctx, a.client.Services(), p)
}

// measureAll returns the rows of the table. The cost of an operation leaves out what the daemons use at rest in the same time.
func (a *aging) measureAll(ctx context.Context, phase string) (rows []row, err error) {
	logf("measuring the %s cluster", phase)
	const settle = 10 * time.Second
	if err := errors.Join(a.release(ctx), a.runJob(ctx, services.Terms{}), pause.For(ctx, settle)); err != nil {
		return nil, err
	}
	var held []string
	var atRest costs // in one second
	get := func(path string) func() error {
		return func() error {
			_, err := a.get(ctx, a.master, path)
			return err
		}
	}
	for _, op := range []struct {
		name      string
		times     int
		usesAgent bool
		run       func() error
	}{
		{"a second at rest", int(idleTime.Seconds()), true, func() error { return pause.For(ctx, time.Second) }},
		{"a launch", 40, true, func() error { return a.runJob(ctx, services.Terms{}) }},
		{"a release", services.KeptReleases - 1, true, func() error { return a.release(ctx) }},
		{"a scrape of /metrics", 100, false, get("/metrics")},
		{"a list of active tasks", 100, false, get("/views/tasks?state=active&current=true")},
		{"a submission", 500, false, func() error {
			id, err := a.submit(ctx, services.Terms{Hold: true}, "scratch")
			held = append(held, id)
			return err
		}},
	} {
		stop := a.profile(ctx, fmt.Sprintf("%s-%d", phase, len(rows)))
		used, seconds, err := a.measure(ctx, func() error { return repeat(op.times, op.run) })
		if err := errors.Join(err, stop()); err != nil {
			return nil, fmt.Errorf("%s: %w", op.name, err)
		}
		r := row{name: op.name}
		for d := range used {
			if d == 0 || op.usesAgent {
				r.each[d].cpuMillis = (used[d].cpuMillis - seconds*atRest[d].cpuMillis) / float64(op.times)
				r.each[d].allocations = (used[d].allocations - seconds*atRest[d].allocations) / float64(op.times)
			}
		}
		if len(rows) == 0 {
			atRest = r.each
		}
		logf("%s: %.2f", r.name, r.each)
		rows = append(rows, r)
	}
	for _, id := range held {
		if _, err := a.client.Services().KillOneOff(ctx, services.OneOffKill{ID: id}); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// addresses returns that of the master, and that of the agent.
func (a *aging) addresses() [2]string {
	port := a.agentArgs[slices.IndexFunc(a.agentArgs, func(arg string) bool { return strings.HasPrefix(arg, "--port=") })]
	return [2]string{a.master, "127.0.0.1:" + strings.TrimPrefix(port, "--port=")}
}

// measure returns what the daemons use during work, and how long that takes. It first has them collect their garbage.
func (a *aging) measure(ctx context.Context, work func() error) (used costs, seconds float64, err error) {
	addrs := a.addresses()
	processes := [2]*exec.Cmd{a.masterProcess, a.agentProcess}
	allocations := func(d int) float64 {
		n, readErr := a.allocations(ctx, addrs[d])
		err = errors.Join(err, readErr)
		return n
	}
	for d := range used {
		_, gcErr := a.get(ctx, addrs[d], "/debug/pprof/heap?gc=1")
		err = errors.Join(err, gcErr)
		allocations(d) // The first scrape may cost more.
		first, second := allocations(d), allocations(d)
		used[d].allocations = -second - (second - first) // The last scrape counts its own allocations too.
	}
	for d := range used {
		used[d].cpuMillis = -cpuMillis(processes[d].Process.Pid)
	}
	began := time.Now()
	err = errors.Join(err, work())
	seconds = time.Since(began).Seconds()
	for d := range used {
		used[d].cpuMillis += cpuMillis(processes[d].Process.Pid)
	}
	for d := range used {
		used[d].allocations += allocations(d)
	}
	return used, seconds, err
}

// cpuMillis returns the CPU time that a process has used. It reads the clock that clock_getcpuclockid(3) would return.
func cpuMillis(pid int) float64 {
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|2), &t) // 0 for a process that has ended, whose next request fails
	return float64(t.Nano()) / 1e6
}

var mallocs = regexp.MustCompile(`(?m)^go_memstats_mallocs_total (\S+)$`)

// allocations returns how many objects a daemon has allocated so far.
func (a *aging) allocations(ctx context.Context, addr string) (float64, error) {
	text, err := a.get(ctx, addr, "/metrics")
	found := mallocs.FindSubmatch(text)
	if found == nil {
		return 0, errors.Join(fmt.Errorf("the metrics of %s lack the allocations", addr), err)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}

// profile starts CPU profiles of the next seconds, if -profiles is set. The result waits until they are saved.
func (a *aging) profile(ctx context.Context, name string) (save func() error) {
	if *profiles == "" {
		return func() error { return nil }
	}
	saved := make(chan error, 2)
	for d, daemon := range []string{"master", "agent"} {
		go func() {
			_ = pause.For(ctx, time.Second) // after the collection with which measure begins
			data, err := a.get(ctx, a.addresses()[d], "/debug/pprof/profile?seconds=10")
			saved <- errors.Join(err, os.WriteFile(filepath.Join(*profiles, daemon+"-"+name+".pprof"), data, 0o600))
		}()
	}
	return func() error { return errors.Join(<-saved, <-saved) }
}

func (a *aging) get(ctx context.Context, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %.200s", path, resp.Status, body)
	}
	return body, err
}
