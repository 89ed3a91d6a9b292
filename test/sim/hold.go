package sim

import (
	"fmt"
	"slices"
	"time"

	turns "mezzo/allocator/gang"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
)

// A hold must never stop those who make progress. While a contest is calm and has no quotas, a task that fits into idle CPUs must start
//
//   - at once, if it is a replica of a service;
//   - at once, if it is a worker, and a gang that waits can't start before its driver ends;
//   - about a minute after the last end of a task, if its team has nothing.
//
// contest.finish has the last promise: each gang starts once the jobs in its way have ended.

const (
	// labelDriver marks a driver, and labelWorkerOf has the ID of the driver of a worker.
	labelDriver, labelWorkerOf = "driver", "worker-of"
	workerCPUs                 = 4
	// yieldPatience is how long a team that has nothing may wait beside a gang that makes no progress.
	yieldPatience = 2*turns.AnswerTime + turns.Patience + patience
	// vacancyTime is how long after the end of a replica the leader may count its room as taken.
	vacancyTime = 30 * time.Second
)

// runDriver submits a job that asks for a worker after some time, and ends only with that worker, or with the other long jobs.
func runDriver(w *world, a arguments) {
	s := parseService(fmt.Sprint("driver", w.user.made+1), append([]string{"takes=" + longJob.String()}, a.step[2:]...), a)
	s.Task.Labels[labelDriver] = a.duration(0).String()
	submitOneOff(w, s, api.Terms{})
}

// drive is the program of a driver.
func drive(c *container) {
	w, t := c.host.w, c.task
	delay, err := time.ParseDuration(t.label(labelDriver))
	if err != nil {
		return
	}
	w.outside.after(delay, func() {
		if c.running && !w.contest.over {
			options := []string{"takes=3s", fmt.Sprint("cpus=", workerCPUs)}
			s := parseService(t.id+"-worker", options, arguments{w: w})
			s.Task.Labels[labelWorkerOf], s.Task.Labels[labelTeam] = t.id, t.label(labelTeam)
			submitOneOff(w, s, api.Terms{Driver: t.id})
		}
	})
}

// endDriver ends the driver of a worker that has succeeded.
func endDriver(worker *container) {
	w := worker.host.w
	if driver := w.checks.tasks[worker.task.label(labelWorkerOf)]; driver != nil && worker.task.succeeded {
		w.after(time.Second, func() { driver.container.exit(0) })
	}
}

// runStream submits an array of that many elements, which run side by side.
func runStream(w *world, a arguments) {
	s := parseService(fmt.Sprint("stream", w.user.made+1), a.step[2:], a)
	delete(s.Task.Labels, labelJob)
	submitOneOff(w, s, api.Terms{Array: a.number(0)})
}

// expectRunning fails the story unless that many tasks of a service or a job run.
func expectRunning(w *world, a arguments) {
	if n := len(slices.DeleteFunc(w.running(), func(c *container) bool { return c.task.service != a.word(0) })); n != a.number(1) {
		w.fail(Blocked, "%d tasks of %s run, not %d", n, a.word(0), a.number(1))
	}
}

// checkHolds calls suspect for each task that a hold seems to block against the promises.
func (c *contest) checkHolds(m *model, suspect suspicion) {
	if len(m.quotas) > 0 {
		return
	}
	var most resources.Scalar // the idle CPUs of one machine
	for _, a := range m.Agents {
		most = max(most, regularCPUs(a.Total)-regularCPUs(a.Used))
	}
	w := c.w
	backfills := slices.ContainsFunc(w.running(), func(one *container) bool { return w.gangs.fillers[one.task.id] })
	for _, t := range w.leader().tenants {
		for _, task := range t.core.Waiting(t.host.now()) {
			switch cpus := resources.Scalar(1000 * task.Want["cpus"]); {
			case task.Why != "" || task.Agent != "" || cpus > most:
			case task.Project != "":
				suspect(Blocked, task.ID, "is a replica, and waits beside %v idle CPUs", most)
			case c.waitsForDriverOf(m, task.ID):
				suspect(Blocked, task.ID, "is a worker, and waits beside %v idle CPUs for a gang that waits for its driver", most)
			case !backfills && !c.served[t.team]:
				suspect(NoYield, fmt.Sprint(task.ID, " after end ", c.ends), "has waited beside %v idle CPUs, and its team has nothing", most)
			}
		}
	}
}

// largestJobs returns the CPUs of the largest job that waits, by team. Such a job may gather room as a gang of one.
func (c *contest) largestJobs() map[string]resources.Scalar {
	largest := map[string]resources.Scalar{}
	for _, t := range c.w.leader().tenants {
		for _, task := range t.core.Waiting(t.host.now()) {
			if task.Project == "" && task.Why == "" {
				largest[t.team] = max(largest[t.team], resources.Scalar(1000*task.Want["cpus"]))
			}
		}
	}
	return largest
}

// waitsForDriverOf reports whether a job is a worker, and all gangs that wait need the room of its driver.
func (c *contest) waitsForDriverOf(m *model, job string) bool {
	var driver *container
	for _, one := range c.w.running() {
		if one.task.id+"-worker" == job {
			driver = one
		}
	}
	if driver == nil {
		return false
	}
	res, err := resources.FromProto(driver.task.info.GetResources())
	c.w.must(err)
	room, reasons := slices.Clone(m.room), c.reasons()
	room[driver.host.index] -= res.Total("cpus")
	all := slices.Clone(c.w.gangs.submitted)
	for _, t := range c.w.leader().tenants {
		for _, task := range t.core.Waiting(t.host.now()) {
			id, _ := api.JobOf(task.ID) // A job that was preempted waits with a new task.
			isGang := slices.ContainsFunc(all, func(g gang) bool { return g.id == id })
			if c.w.gangs.gathers[id] && !isGang { // It gathers as a gang of one.
				all = append(all, gang{id: id, team: t.team, ranks: 1, cpus: resources.Scalar(1000 * task.Want["cpus"])})
			}
		}
	}
	return !slices.ContainsFunc(all, func(g gang) bool {
		ranks, _ := place(g, room)
		return reasons[g.id] != "" && ranks == g.ranks
	})
}

// noteStart and noteEnd record what the promises depend on.
func (c *contest) noteStart(t *launched) { c.served[c.w.user.teamOf(t.service)] = true }

func (c *contest) noteEnd(t *launched) {
	if c.ends++; labels.IsTrue(t.info.GetLabels(), labels.Endless) {
		c.vacantUntil = c.w.elapsed + vacancyTime
	}
}
