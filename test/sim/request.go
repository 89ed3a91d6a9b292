package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	mastercore "mezzo/master/core"
	"mezzo/orchestrator/core"
)

// The labels by which a container knows what to do, and the checks know what to expect.
const (
	labelTakes    = "takes"        // after this time the program exits; without it, it runs for ever
	labelExit     = "exit"         // with this code
	labelStubborn = "stubborn"     // it ignores SIGTERM
	labelRetries  = "retries"      // as in its job
	labelOnce     = "at-most-once" // as in its service
	labelJob      = "job"          // differs for each step that describes a job
	labelFailover = "failover"     // its volumes get a snapshot each minute, and fail over
	labelEvery    = "every"        // its job has a schedule
	labelLayout   = "layout"       // the index in ledger.layouts of a database of the user's file

	labelBuild = "build" // the index in site.builds of a task of the site

	labelPreemptible = "preemptible" // as in its job
	labelTeam        = "team"        // the team of its one-off job, if that is not mainTeam
)

// describe applies options such as "replicas=3" to a service.
func describe(s *spec.Service, options []string, a arguments) {
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		switch key {
		case "image":
			s.Task.Image.Name = s.Name + ":" + value
		case "replicas":
			s.Replicas = a.parseNumber(value)
		case "global":
			s.Global, s.Replicas = true, 0
		case "mem":
			s.Task.Size.MemMB, s.Task.Size.MemLimitMB = int64(a.parseNumber(value)), int64(a.parseNumber(value))
		case "cpus":
			s.Task.Size.CPUMilli = 1000 * int64(a.parseNumber(value))
		case "size": // that many CPUs, and the same share of a machine's memory
			describe(s, []string{"cpus=" + value, fmt.Sprint("mem=", a.parseNumber(value)*machineMemMB/machineCPUs)}, a)
		case "limit":
			limit, err := time.ParseDuration(value)
			a.invalid(err)
			s.Task.TimeLimit = spec.Duration(limit)
		case "check":
			s.Task.Health = &spec.Health{TCPPort: 80}
		case "port":
			s.Task.Ports = []spec.Port{{Published: a.parseNumber(value), Target: 80}}
		case "stop-first":
			s.Update.Order = spec.StopFirst
		case "volume":
			s.Task.Mounts = []spec.Mount{{Kind: spec.VolumeMount, Source: s.Name + "_data", Target: "/data"}}
		case "own-volumes":
			s.Task.Mounts = []spec.Mount{{Kind: spec.VolumeMount, Source: s.Name + "_data" + spec.SlotPlaceholder, Target: "/data"}}
		case labelOnce:
			s.AtMostOnce, s.Task.Labels[key] = new(true), "true"
		case labelTakes, labelExit, labelStubborn, labelRetries, labelEvery, labelFailover, labelPreemptible, labelTeam, labelIdle:
			s.Task.Labels[key] = "true"
			if value != "" {
				s.Task.Labels[key] = value
			}
		default:
			a.invalid(fmt.Errorf("there is no option %q", key))
		}
	}
}

// parseService returns a service with options. One that takes some time is a job.
func parseService(name string, options []string, a arguments) *spec.Service {
	s := &spec.Service{Name: name, Replicas: 1, Task: spec.Task{Size: spec.Size{CPUMilli: 100}, Labels: map[string]string{}}}
	describe(s, append([]string{"image=0", "mem=64"}, options...), a)
	if labels := s.Task.Labels; labels[labelTakes] != "" {
		a.w.user.made++
		labels[labelJob] = strconv.Itoa(a.w.user.made)
		s.Job = &spec.Job{}
		if retries := labels[labelRetries]; retries != "" {
			s.Job.Retries = a.parseNumber(retries)
		}
		if every := labels[labelEvery]; every != "" {
			s.Job.Schedule = "@every " + every
		}
	}
	return s
}

// up submits a service or a job, as a file that has only this one. It never takes the place of another.
func up(w *world, a arguments) { submit(w, parseService(a.word(0), a.step[2:], a), a) }

// update changes some options of a service.
func update(w *world, a arguments) {
	if s := w.user.file[a.word(0)]; s != nil && s.Job == nil {
		s = s.Clone()
		if s.Task.Labels == nil {
			s.Task.Labels = map[string]string{}
		}
		describe(s, a.step[2:], a)
		submit(w, s, a)
	}
}

func submit(w *world, s *spec.Service, a arguments) {
	p := spec.Project{Name: project, Services: []spec.Service{*s}}
	for _, name := range s.Task.Volumes() {
		v := spec.Volume{Name: name}
		if s.Task.Labels[labelFailover] != "" {
			v.Snapshots = &spec.SnapshotPolicy{Every: spec.MinEvery, Failover: true}
		}
		p.Volumes = append(p.Volumes, v)
	}
	sub := w.user.seal(p, a)
	sub.Data.Leave, sub.Data.Rerun = true, true // A job with a volume counts as a migration, and a restore may have undone its work.
	w.user.change(s.Name, "", sub.Project.Services[0].Clone(), func(c *core.Core) error {
		plan, _, _ := c.Plan(sub) // Submit repeats any refusal.
		sub.StopFirst = plan.StopFirst
		_, err := c.Submit(w.nowOf(c), sub, author)
		return err
	})
}

// seal returns the submission of a project, as a client makes it.
func (u *user) seal(p spec.Project, a arguments) api.Submission {
	p.SetDefaults()
	if problems := p.Validate(); len(problems) > 0 {
		a.invalid(fmt.Errorf("%v", problems))
	}
	p.Seal([]byte("salt"))
	u.submissions++
	return api.Submission{ID: fmt.Sprint("up", u.submissions), Project: p}
}

// command gives a command for a service that exists. after is as for user.change.
func command(w *world, name string, cmd api.Command, after *spec.Service) {
	cmd.Scope = api.Scope{Project: project, Service: name}
	w.user.change(name, cmd.Verb, after, func(c *core.Core) error {
		_, err := c.Command(w.nowOf(c), cmd, author)
		return err
	})
}

func scale(w *world, a arguments) {
	if s := w.user.file[a.word(0)]; s != nil && s.Job == nil && !s.Global {
		s = s.Clone()
		if s.Replicas = a.number(1); len(s.Task.Mounts) > 0 && !s.Task.Numbered() {
			s.Replicas %= 2 // further replicas would share the volume on purpose
		}
		command(w, s.Name, api.Command{Verb: api.Scale, Replicas: &s.Replicas}, s)
	}
}

func restart(w *world, a arguments) {
	if s := w.user.file[a.word(0)]; s != nil && s.Job == nil {
		command(w, s.Name, api.Command{Verb: api.Restart}, s)
	}
}

func down(w *world, a arguments) {
	if s := w.user.file[a.word(0)]; s != nil {
		command(w, s.Name, api.Command{Verb: api.Down}, nil)
	}
}

// drainage is an operator who drains a machine, and reactivates it later.
type drainage struct {
	w        *world
	host     *machine
	operator *process      // repeats each call until a leader has accepted it
	asked    *term         // the leader that has a call; nil if none has
	accepted bool          // the drain is acknowledged
	over     bool          // it is time to reactivate
	began    time.Duration // the value of world.elapsed at the first call
	jobs     time.Duration // its job_deadline
	turn     turn          // of the task with data that it has stopped last
}

// drain drains a machine for a time, unless another drain is under way. A third argument lets jobs finish for so long.
func drain(w *world, a arguments) {
	hosts := a.hosts(0)
	if w.user.isBusy() || len(hosts) != 1 || hosts[0].disk.agentID == nil {
		return
	}
	d := &drainage{w: w, host: hosts[0], operator: newProcess(w.clock), began: w.elapsed}
	if len(a.step) > 3 {
		d.jobs = a.duration(2)
	}
	w.user.drains++
	w.user.draining, w.gangs.excused = d, true
	w.until(a.duration(1), func() { d.over = true })
	d.operator.every(time.Second, d.call)
	d.call()
}

// checkKill checks the first kill of a task: the drain must not end a job before its deadline. d may be nil.
func (d *drainage) checkKill(t *launched, reason v1.TaskStatus_Reason) {
	if d == nil || reason != v1.TaskStatus_REASON_AGENT_DRAINING || t.label(labelJob) == "" {
		return
	}
	if waited := d.w.elapsed - d.began; waited < d.jobs {
		d.w.fail(WrongVictim, "the drain kills %s after %v, but lets jobs finish for %v", t.id, waited, d.jobs)
	}
}

func (d *drainage) call() {
	t, agent := d.w.leader(), ids.AgentID(d.host.disk.agentID.GetValue())
	if t == nil || t == d.asked || d.accepted && !d.over {
		return
	}
	d.asked = t
	reactivates := d.accepted
	config := &v1.DrainConfig{JobDeadline: &v1.DurationInfo{Nanoseconds: new(int64(d.jobs))}}
	var call mastercore.Event = mastercore.DrainAgent{Agent: agent, Config: config}
	if reactivates {
		call = mastercore.SetDeactivated{Agent: agent}
	}
	t.step(call, func(err error) {
		d.asked = nil
		switch {
		case !reactivates:
			d.w.must(err)
			d.accepted = true
		case err == nil && !d.operator.dead: // otherwise it is still draining
			d.operator.dead, d.w.user.draining = true, nil
		}
	})
}
