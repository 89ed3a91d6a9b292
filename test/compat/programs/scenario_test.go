package programs

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/test/bench/frameworks/record"
	"mezzo/test/harness/netns"
)

var planFlag = flag.String("plan", "", "run TestScenario with this record.Plan, in JSON")

const (
	webResources = "cpus:0.1;mem:512;disk:1000" // of the first agent, which the web server fills
	webPort      = 8080
	spareCPUs    = 0.5      // of each team, for its driver
	teamMemory   = 16 << 10 // MiB
)

// TestScenario runs the jobs of a plan beside a web service, and saves how long they took. `make frameworks` calls it.
func TestScenario(t *testing.T) {
	if *planFlag == "" {
		t.Skip("takes minutes: run `make frameworks`")
	}
	var plan record.Plan
	if err := json.Unmarshal([]byte(*planFlag), &plan); err != nil {
		t.Fatal(err)
	}
	var needed []apps.App
	for _, j := range plan.Jobs {
		needed = append(needed, apps.App(j.Name))
	}
	options := netns.Options{Masters: 1, Agents: 1, MasterFlags: plan.MasterFlags, Resources: webResources}
	withSite(t, options, needed, func(s *site) {
		web := s.addTeam("web", s.Busybox())
		web.Succeeds(fmt.Sprintf("mezzo run -d -p %d:80 %s sh -c 'echo hello >/tmp/index.html; exec httpd -f -h /tmp'", webPort, web.image))
		s.until("the web service answers", func() bool { return s.visit() == nil })
		var teams []*team
		for _, app := range needed {
			teams = append(teams, s.addTeam(string(app), apps.Image(t, app)))
		}
		s.addAgents(plan)
		if err := s.measure(plan, teams).Save(plan.Result); err != nil {
			t.Fatal(err)
		}
	})
}

// unpackJob is a job of a Compose file that brings an image to an agent.
const unpackJob = `
  unpack-%[2]s:
    image: %[1]s
    entrypoint: ["true"]
    deploy: {mode: replicated-job, placement: {constraints: [node.hostname==%[2]s]}}
`

// unpack brings the team's image to some agents.
func (m *team) unpack(agents ...*netns.Host) {
	text := "services:"
	for _, agent := range agents {
		text += fmt.Sprintf(unpackJob, m.image, agent.Name)
	}
	file := m.site.Write("unpack/compose.yaml", text)
	up := m.Spawn("mezzo up -f " + file + " && mezzo down -f " + file)
	m.site.until("the image of "+m.Name+" is unpacked", up.Ended)
	if up.Wait() != 0 {
		m.site.t.Fatalf("mezzo up has failed:\n%s", up.Output())
	}
}

// addAgents adds an agent for each pair of jobs. In a partitioned cluster, half of it is reserved for each of the two teams. The
// agents get the images that they may need, so that the times don't include the unpacking.
func (s *site) addAgents(plan record.Plan) {
	for pair := range slices.Chunk(plan.Jobs, 2) {
		cpus := float64(plan.CPUs) + spareCPUs
		resources := fmt.Sprintf("cpus:%v;mem:%d", cpus*float64(len(pair)), teamMemory*len(pair))
		users := plan.Jobs
		if plan.Partitioned {
			var parts []string
			for _, j := range pair {
				// A gang can't use reservations. So its part has none, and the quotas keep the other teams out of it.
				role := j.Name
				if apps.App(j.Name) == apps.PyTorch {
					role = "*"
				}
				parts = append(parts, fmt.Sprintf("cpus(%[1]s):%[2]v;mem(%[1]s):%[3]d", role, cpus, teamMemory))
				s.Mezzo("roles", "quota", "set", j.Name, "--limit", fmt.Sprint("cpus:", cpus))
			}
			resources, users = strings.Join(parts, ";"), pair
		}
		agent := s.AddHost(fmt.Sprint("a", len(s.Agents)+1), diskMiB)
		s.Agents = append(s.Agents, agent)
		args := slices.Clone(s.AgentArgs)
		args[slices.Index(args, "--resources="+webResources)] = "--resources=" + resources + ";disk:10000"
		agent.Start(args...)
		s.until("the agent "+agent.Name+" is active", func() bool { return s.Active(agent) })
		for _, m := range s.teams {
			if slices.ContainsFunc(users, func(j record.Job) bool { return j.Name == m.Name }) {
				m.unpack(agent)
			}
		}
	}
}

// measure starts each job at its time, and samples the cluster twice a second until the last job is done. The teams are in the
// order of the jobs.
func (s *site) measure(plan record.Plan, teams []*team) *record.Result {
	r, meter, began := &record.Result{Done: map[string]float64{}}, cpuMeter{}, time.Now()
	usedBefore := meter.seconds()
	for tick := time.Tick(500 * time.Millisecond); len(r.Done) < len(plan.Jobs); <-tick {
		now := time.Since(began)
		if now > 2*patience {
			s.t.Fatalf("after %v, only these jobs are done: %v", now, r.Done)
		}
		s.checkCommands()
		sample, roles := record.Sample{At: now.Seconds(), CPUs: map[string]float64{}}, s.roles()
		for i, j := range plan.Jobs {
			m, w := teams[i], workOf(j, plan)
			sample.CPUs[j.Name] = float64(int(roles[j.Name].Allocated.CPUs)) // without the driver
			switch {
			case m.command == nil && now.Seconds() >= float64(j.Arrival):
				s.gate.Slow(m.Name, time.Duration(j.Seconds)*time.Second)
				programs[apps.App(j.Name)](m, w)
				s.Logf("%s is submitted", j.Name)
			case m.command != nil && m.command.Ended() && r.Done[j.Name] == 0:
				m.checkResult(m.command.Output(), w)
				r.Done[j.Name] = now.Seconds()
				s.Logf("%s is done", j.Name)
			}
		}
		r.Samples = append(r.Samples, sample)
		if err := s.visit(); err != nil {
			s.t.Fatalf("the web service failed: %v", err)
		}
		r.Visits++
		r.CPUSeconds = meter.seconds() - usedBefore
	}
	return r
}

// workOf returns the work of a job. A worker is as large as a partition, because each needs real CPU time to start.
func workOf(j record.Job, plan record.Plan) work {
	if apps.App(j.Name) == apps.PyTorch {
		return work{tasks: j.Tasks, workers: j.Tasks, cpus: 1}
	}
	return work{tasks: j.Tasks, workers: j.MaxCPUs / plan.CPUs, cpus: plan.CPUs}
}

// visit sends a request to the web service, and checks its answer.
func (s *site) visit() error {
	visitor := http.Client{Timeout: time.Minute}
	resp, err := visitor.Get(fmt.Sprintf("http://%s:%d/", s.Agents[0].IP, webPort))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err == nil && string(page) != "hello\n" {
		return fmt.Errorf("the page is %q", page)
	}
	return err
}

// cpuMeter has the clock ticks of each process that it has seen, by the path of its stat file. The test's PID namespace has
// the processes of all hosts and tasks, and no others.
type cpuMeter map[string]int

// seconds returns the CPU time of all processes so far. It misses what a process has used between the last call and its end.
func (c cpuMeter) seconds() float64 {
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
		user, _ := strconv.Atoi(fields[11]) // the kernel writes numbers
		system, _ := strconv.Atoi(fields[12])
		c[file] = max(c[file], user+system)
	}
	sum := 0
	for _, ticks := range c {
		sum += ticks
	}
	return float64(sum) / 100
}
