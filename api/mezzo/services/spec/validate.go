package spec

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
)

// The limits of a Project.
const (
	MaxBytes        = 4 << 20   // the JSON of a project
	MaxServiceBytes = 512 << 10 // the JSON of a service; a task is limited to 1 MiB
	MaxServices     = 1000
	MaxVolumes      = 1000
	MaxReplicas     = 100_000 // of one service, and of all services of a project together
	MaxNameBytes    = 63      // of a project or a service

	maxList     = 1000 // the elements of each list and map of a service, unless a check names another limit
	maxProblems = 200
	maxDuration = Duration(366 * 24 * time.Hour)
)

// Problem is one reason why a Project is invalid.
type Problem struct {
	Service string `json:"service,omitempty"` // empty if the problem concerns the whole project
	Field   string `json:"field"`             // such as "ports"
	Message string `json:"message"`           // says what is wrong, and how to fix it
}

func (p Problem) String() string {
	if p.Service == "" {
		return p.Field + ": " + p.Message
	}
	return p.Service + ": " + p.Field + ": " + p.Message
}

// Problems is a list of problems.
type Problems []Problem

// Err returns nil if there is no problem, and otherwise an errs.Invalid with one line for each.
func (ps Problems) Err() error {
	if len(ps) == 0 {
		return nil
	}
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.String()
	}
	return fmt.Errorf("%s: %w", strings.Join(lines, "\n"), errs.Invalid)
}

// checker collects the problems of a project.
type checker struct {
	problems Problems // at most maxProblems
	service  string   // the service that is being checked, if any
	oneOff   bool     // it checks a OneOff instead

	patternWork int // what the services so far have used of maxProjectWork
}

// require adds a problem unless ok, and returns ok.
func (c *checker) require(ok bool, field, format string, args ...any) bool {
	if !ok && len(c.problems) < maxProblems {
		c.problems = append(c.problems, Problem{Service: c.service, Field: field, Message: fmt.Sprintf(format, args...)})
	}
	return ok
}

func (c *checker) between(field string, n, low, high int) {
	c.require(low <= n && n <= high, field, "%d is out of range; use %d to %d", n, low, high)
}

func (c *checker) count(field string, n, limit int) bool {
	return c.require(n <= limit, field, "%d entries are too many; the limit is %d", n, limit)
}

func (c *checker) durations(field string, ds ...Duration) {
	for _, d := range ds {
		c.require(0 <= d && d <= maxDuration, field, "%s is out of range; use 0s to a year", d)
	}
}

func oneOf[T ~string](c *checker, field string, value T, allowed ...T) {
	if !slices.Contains(allowed, value) {
		c.require(false, field, "%.40q is unknown; use one of %q", value, allowed)
	}
}

// Validate returns the problems of p, up to 200. Call SetDefaults first. Messages contain no secret value.
//
// It checks what can be known without a cluster, with two exceptions that need other packages: the syntax
// of Job.Schedule and Job.TimeZone, and the values of Task.Options.
func (p *Project) Validate() Problems {
	c := &checker{}
	c.require(isName(p.Name, "-_", MaxNameBytes) && p.Name == strings.ToLower(p.Name), "name",
		"%.70q is not a project name; use up to %d lower-case letters, digits, - and _", p.Name, MaxNameBytes)
	c.require(len(p.Services) > 0, "services", "the project has no services; to remove all of them, use `mezzo down`")
	if !c.count("services", len(p.Services), MaxServices) || !c.count("volumes", len(p.Volumes), MaxVolumes) {
		return c.problems
	}
	volumes := map[string]bool{}
	for _, v := range p.Volumes {
		c.checkVolumeName(ForSlot(v.Name, MaxReplicas))
		c.require(!v.External || !PerReplica(v.Name), "volumes",
			"%.130q can't be external; remove that, and the replicas use the volumes that exist", v.Name)
		c.require(!volumes[v.Name], "volumes", "%.130q is listed twice", v.Name)
		c.require(len(v.Origin) <= maxPathBytes, "volumes", "the origin of %.130q is too long", v.Name)
		err := v.Snapshots.Check()
		c.require(err == nil, "volumes", "the snapshots of %.130q: %v", v.Name, err)
		volumes[v.Name] = true
	}
	services := map[string]*Service{}
	names := map[string]bool{}
	for i := range p.Services {
		s := &p.Services[i]
		c.require(!names[strings.ToLower(s.Name)], "services", "%.70q is listed twice; names must differ in more than case", s.Name)
		names[strings.ToLower(s.Name)] = true
		services[s.Name] = s
	}
	bytes, replicas, ownVolumes := len(encode(p.Volumes)), 0, 0
	ports := map[portKey][]portClaim{}
	for i := range p.Services {
		s := &p.Services[i]
		c.service = fmt.Sprintf("%.70s", s.Name)
		ratios := c.ratio("update", s.Update.MaxFailureRatio) && c.ratio("rollback", s.Rollback.MaxFailureRatio)
		if !ratios {
			continue // JSON can't encode a NaN
		}
		n := len(encode(s))
		bytes += n
		if !c.require(n <= MaxServiceBytes, "service", "%d bytes are too many; the limit is %d. Move data into files", n, MaxServiceBytes) {
			continue
		}
		c.checkService(s, services)
		c.checkTask(&s.Task, volumes)
		c.checkSnapshots(s)
		c.claimPorts(s, ports)
		ownVolumes += c.checkVolumesOf(s)
		replicas += min(max(s.mostReplicas(), 0), MaxReplicas)
	}
	c.service = ""
	c.checkProxyPorts(ports)
	c.require(bytes <= MaxBytes, "services", "%d bytes are too many; the limit is %d. Split the project", bytes, MaxBytes)
	c.require(replicas <= MaxReplicas, "services", "%d replicas are too many; the limit is %d. Split the project", replicas, MaxReplicas)
	c.require(ownVolumes <= MaxVolumes, "volumes", "the replicas would have %d volumes; the limit is %d", ownVolumes, MaxVolumes)
	c.checkCycles(p, services)
	return c.problems
}

func (c *checker) checkVolumeName(name string) {
	c.require(isName(name, "-_.", 128), "volumes", "%.130q is not a volume name; use up to 128 letters, digits, ., - and _", name)
}

func (c *checker) ratio(field string, r float64) bool {
	return c.require(0 <= r && r <= 1, field+".max_failure_ratio", "%v is out of range; use 0 to 1", r)
}

// mostReplicas returns the highest number of replicas that s can have, or 0 if it is global.
func (s *Service) mostReplicas() int {
	if s.Autoscale != nil {
		return s.Autoscale.Max
	}
	return s.Replicas
}

func (c *checker) checkService(s *Service, services map[string]*Service) {
	c.checkSiteOptions(s)
	c.require(isName(s.Name, "-_.", MaxNameBytes), "name", "use up to %d letters, digits, ., - and _", MaxNameBytes)
	c.between("replicas", s.Replicas, 0, MaxReplicas)
	c.between("max_unavailable", s.MaxUnavailable, 1, MaxReplicas)
	c.require(!s.Global || s.Replicas == 0, "replicas", "a global service has one replica on each agent; remove replicas")
	c.checkLabels("labels", s.Labels)
	c.require(s.Sources == "" || isDigest(s.Sources), "sources", "%.80q is not a sha256 digest", s.Sources)
	c.checkPlacement(&s.Placement)
	oneOf(c, "restart.condition", s.Restart.Condition, Always, OnFailure, OnInterruption, Never)
	c.between("restart.max_attempts", s.Restart.MaxAttempts, 0, 1_000_000)
	c.durations("restart", s.Restart.Delay, s.Restart.Window)
	c.checkUpdate("update", s, &s.Update, Rollback, Pause, Continue)
	c.checkUpdate("rollback", s, &s.Rollback, Pause, Continue)
	if a := s.Autoscale; a != nil {
		c.require(!s.Global && s.Job == nil, "autoscale", "jobs and global services can't scale with their load; remove it")
		c.between("autoscale.min", a.Min, 1, MaxReplicas)
		c.between("autoscale.max", a.Max, a.Min, MaxReplicas)
		c.between("autoscale.cpu_percent", a.CPUPercent, 1, 10_000)
	}
	if s.Job != nil {
		c.checkJob(s.Job)
	} else {
		c.require(!s.Task.Size.Revocable || s.Task.Size.Cores() == 0, "size", "a service with cores can't be preemptible")
	}
	c.count("depends_on", len(s.DependsOn), maxList)
	for i, d := range s.DependsOn {
		oneOf(c, "depends_on", d.Until, Started, Healthy, Completed)
		c.require(i == 0 || s.DependsOn[i-1].Service != d.Service, "depends_on", "%.70q is listed twice", d.Service)
		other := services[d.Service]
		if !c.require(other != nil, "depends_on", "the project has no service %.70q", d.Service) {
			continue
		}
		c.require(d.Until != Completed || other.Job != nil, "depends_on", "%s never completes; make it a job", d.Service)
		c.require(other.Job == nil || other.Job.Schedule == "", "depends_on", "%s runs on a schedule; remove the dependency", d.Service)
	}
}

func (c *checker) checkUpdate(field string, s *Service, u *Update, actions ...Action) {
	c.between(field+".parallelism", u.Parallelism, 1, MaxReplicas)
	c.durations(field, u.Delay, u.Monitor, u.Deadline)
	c.require(u.Monitor < u.Deadline, field+".monitor", "%s is not below the deadline of %s; raise the deadline", u.Monitor, u.Deadline)
	oneOf(c, field+".order", u.Order, StartFirst, StopFirst)
	c.require(u.Order != StartFirst || !s.forbidsOverlap(), field+".order",
		"start-first runs a replica twice, which at_most_once forbids; remove one of them")
	oneOf(c, field+".on_failure", u.OnFailure, actions...)
	writes := slices.ContainsFunc(s.Task.Mounts, func(m Mount) bool { return m.Kind == VolumeMount && !m.ReadOnly })
	c.require(u.Order != StartFirst || !writes, field+".order", "two versions would write to one volume; use stop-first")
}

func (c *checker) checkJob(j *Job) {
	c.between("job.completions", j.Completions, 0, MaxReplicas)
	c.between("job.retries", j.Retries, 0, MaxReplicas)
	c.between("job.history", j.History, 1, 100)
	c.durations("job.timeout", j.Timeout)
	if j.Schedule == "" {
		c.require(j.TimeZone == "" && j.Overlap == "" && j.Missed == "", "job", "time_zone, overlap and missed need a schedule")
		return
	}
	c.require(len(j.Schedule) <= 256 && len(j.TimeZone) <= 64, "job.schedule", "the schedule or its time zone is too long")
	oneOf(c, "job.overlap", j.Overlap, Skip, Allow, Replace)
	oneOf(c, "job.missed", j.Missed, RunOnce, SkipMissed)
}

// checkCycles reports each cycle of dependencies once.
func (c *checker) checkCycles(p *Project, services map[string]*Service) {
	done := map[string]bool{}
	var path []string
	var visit func(name string)
	visit = func(name string) {
		if done[name] || services[name] == nil || len(c.problems) == maxProblems {
			return
		}
		if at := slices.Index(path, name); at >= 0 {
			c.require(false, "depends_on", "%.300s -> %.70s is a cycle; remove one dependency", strings.Join(path[at:], " -> "), name)
			return
		}
		path = append(path, name)
		for _, d := range services[name].DependsOn {
			visit(d.Service)
		}
		path = path[:len(path)-1]
		done[name] = true
	}
	for i := range p.Services {
		visit(p.Services[i].Name)
	}
}

// isName reports whether s has 1 to limit bytes, begins with an ASCII letter or digit, and continues with
// those or with the characters in extra.
func isName(s, extra string, limit int) bool {
	for i, r := range s {
		plain := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
		if !plain && (i == 0 || !strings.ContainsRune(extra, r)) {
			return false
		}
	}
	return s != "" && len(s) <= limit
}
