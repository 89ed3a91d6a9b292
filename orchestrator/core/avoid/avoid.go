// Package avoid decides which agents a job or a service avoids, because its tasks fail there. An agent on which a program fails at once
// is always free, so without these rules it would get, and fail, the whole queue. See docs/design/jobs.md#agents-on-which-a-job-fails.
//
// A Record belongs to one workload of one team, and has a bounded size. An agent passes through these stages:
//
//	a task has failed there         retries prefer other agents, and wait up to Wait for one
//	three in a row have failed      for one period, all tasks wait for an agent without failures, if there is one
//	and tasks work elsewhere        the agent is to blame: after each period it gets one task, whose failure doubles the period
//
// A success on the agent clears its entry. Package lifecycle reports the results, and package placement compares the agents' standings.
//
//mezzo:pure package
package avoid

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/internal/liveness/backoff"
	"mezzo/internal/timers"
)

const (
	// Wait is how long a retry waits for an agent on which its job has not failed.
	Wait = 2 * time.Minute
	// MaxAgents limits the entries of a Record.
	MaxAgents = 32
	// streak is the number of failures in a row that begins a period.
	streak = 3
	// memory is how long a failure counts. It covers a weekly job, and a user's retry.
	memory = 8 * 24 * time.Hour
)

// The lengths of the periods. A service does not try an agent with a single task, because that would take a replica away.
var (
	JobPeriods     = backoff.Policy{Min: 2 * time.Minute, Max: time.Hour}
	ServicePeriods = backoff.Policy{Min: 24 * time.Hour, Max: 24 * time.Hour}
)

// Record lists the agents on which the latest task of a workload has failed. It is stored as JSON. The zero value is empty, and a
// copy is independent of its original.
type Record struct {
	Agents []Entry `json:"agents,omitempty"` // the latest failure comes last; replaced, never changed in place
	// WorksOn is the ID of the agent with the latest success, until tasks keep failing there too.
	WorksOn string `json:"works_on,omitempty"`
	// Program identifies what the tasks have run. The failures of one program say nothing about another, unless an agent is to blame.
	Program string `json:"program,omitempty"`
}

// Entry describes the failures on one agent since the last success there.
type Entry struct {
	Agent    string        `json:"agent"` // its ID
	Host     string        `json:"host"`
	Failures int           `json:"failures"`
	Last     time.Time     `json:"last"`              // of the latest failure
	Longest  time.Duration `json:"longest,omitempty"` // the longest time that one of the failed tasks has run
	Until    time.Time     `json:"until,omitzero"`    // the end of the latest period; zero before the first
	Periods  int           `json:"periods,omitempty"` // how many periods have begun
	Blamed   bool          `json:"blamed,omitempty"`  // the workload has worked elsewhere meanwhile
}

// Failure describes a task that has failed.
type Failure struct {
	Agent, Host string
	Ran         time.Duration // for how long
	Periods     backoff.Policy
	// Working counts the workload's tasks that have been running for at least d: on the agent, and on the others. It may be nil.
	Working func(d time.Duration) (here, elsewhere int)
}

// Proof returns how long a task must run to show that it does not fail as the entry's tasks have.
func (e *Entry) Proof() time.Duration { return 2*e.Longest + 2*time.Second }

// inPeriod reports whether a period is under way. A clock that was set back ends it.
func (e *Entry) inPeriod(now time.Time) bool { return now.Before(e.Until) && !now.Before(e.Last) }

// Find returns the entry of an agent, or nil. The caller must not change it. r may be nil.
func (r *Record) Find(now time.Time, agent string) *Entry {
	if r == nil {
		return nil
	}
	for i := range r.Agents {
		if e := &r.Agents[i]; e.Agent == agent && now.Sub(e.Last) < memory {
			return e
		}
	}
	return nil
}

// Empty reports whether no agent has an entry. r may be nil.
func (r *Record) Empty() bool { return r == nil || len(r.Agents) == 0 }

// Follow prepares the record for a result of a program.
func (r *Record) Follow(program string) {
	if program != r.Program {
		*r = Record{Program: program, Agents: r.only(func(e *Entry) bool { return e.Blamed })}
	}
}

// only returns a new list of the entries that pass a test. It is nil if none does, as after a load.
func (r *Record) only(test func(*Entry) bool) (entries []Entry) {
	for i := range r.Agents {
		if test(&r.Agents[i]) {
			entries = append(entries, r.Agents[i])
		}
	}
	return entries
}

// Fail records a failure. It reports whether the agent is to blame now, and was not before.
func (r *Record) Fail(now time.Time, f Failure) (blamed bool) {
	e := *cmp.Or(r.Find(now, f.Agent), &Entry{Agent: f.Agent})
	before, inPeriod := e.Blamed, e.inPeriod(now)
	if !inPeriod && e.Until.After(now) {
		e.Until = now
	}
	e.Host, e.Last, e.Longest = f.Host, now, max(e.Longest, f.Ran)
	e.Failures++
	others := r.only(func(o *Entry) bool { return o.Agent != f.Agent && now.Sub(o.Last) < memory })
	if len(others) >= MaxAgents {
		least := slices.MinFunc(others, func(a, b Entry) int { return cmp.Compare(a.Failures, b.Failures) })
		others = slices.DeleteFunc(others, func(o Entry) bool { return o.Agent == least.Agent })
	}
	r.Agents = append(others, e)
	if e.Failures >= streak && (!inPeriod || !e.Blamed) {
		r.judge(now, &r.Agents[len(others)], f)
	}
	return r.Agents[len(others)].Blamed && !before
}

// judge decides whether the failures of an entry are the fault of its agent, and begins a period if they may be.
func (r *Record) judge(now time.Time, e *Entry, f Failure) {
	var here, elsewhere int
	if f.Working != nil {
		here, elsewhere = f.Working(e.Proof())
	}
	if e.Failures < streak+here { // A few bad inputs fail before the long tasks beside them succeed.
		return
	}
	if r.WorksOn == e.Agent {
		r.WorksOn = ""
	}
	e.Blamed = elsewhere > 0 || r.WorksOn != ""
	if !e.Blamed { // The workload works nowhere.
		for i := range r.Agents {
			r.Agents[i].Blamed = false
		}
	}
	if e.Periods == 0 || e.Blamed && !e.inPeriod(now) {
		e.Periods++
		e.Until = now.Add(f.Periods.Ceiling(e.Periods))
	}
}

// Succeed records a success on an agent, and reports whether that has changed the record.
func (r *Record) Succeed(now time.Time, agent string) (changed bool) {
	next := Record{WorksOn: agent, Program: r.Program}
	for _, e := range r.Agents {
		if e.Agent != agent {
			e.Blamed = e.Blamed || e.inPeriod(now)
			next.Agents = append(next.Agents, e)
		}
	}
	changed = r.WorksOn != agent || !slices.Equal(r.Agents, next.Agents)
	*r = next
	return changed
}

// Review blames the agents in their first period for which worksElsewhere has become true, and reports whether there were any. An agent
// can fail three tasks before any other task has run long enough.
func (r *Record) Review(now time.Time, worksElsewhere func(*Entry) bool) (changed bool) {
	for i := range r.Agents {
		if e := &r.Agents[i]; !e.Blamed && e.inPeriod(now) && worksElsewhere(e) {
			r.Agents = slices.Clone(r.Agents)
			r.Agents[i].Blamed, changed = true, true
		}
	}
	return changed
}

// Forget deletes the entry of an agent. Unlike Succeed, it blames no other agent.
func (r *Record) Forget(agent string) {
	r.Agents = r.only(func(e *Entry) bool { return e.Agent != agent })
}

// Standing says how much speaks against an agent. A task does not take an agent while another one with a lower standing could run it.
type Standing int

// The values of Standing.
const (
	Clean      Standing = iota
	JobFailed           // another task of the workload has failed there
	TaskFailed          // an earlier attempt of this task has
	Avoided             // the agent is to blame
)

// Task describes a task that looks for an agent.
type Task struct {
	Job   *Record // of the whole workload; may be nil
	Own   *Record // of the task's earlier attempts; may be nil, or the same as Job
	Waits bool    // it is a retry, and WaitEnd has not come
	// Tries reports whether an agent has a task of the workload that has not yet run for d.
	Tries func(agent string, d time.Duration) bool
}

// WaitEnd returns when a retry that has waited since some time stops waiting. After a period, the wait begins again, so that first
// attempts try the agent before a retry does.
func (r *Record) WaitEnd(now, since time.Time) time.Time {
	if since.After(now) { // The clock was set back.
		return now
	}
	for i := range r.Agents {
		if e := &r.Agents[i]; e.Blamed && e.Until.After(since) && !now.Before(e.Last) {
			since = e.Until
		}
	}
	return since.Add(Wait)
}

// Standing returns the standing of an agent.
func (t *Task) Standing(now time.Time, agent string) Standing {
	switch e := t.Job.Find(now, agent); {
	case e != nil && e.Blamed && t.staysAway(now, e):
		return Avoided
	case t.Waits && t.Own.Find(now, agent) != nil:
		return TaskFailed
	case e != nil && (t.Waits || e.inPeriod(now)):
		return JobFailed
	}
	return Clean
}

// staysAway reports whether the task must not be the one that tries an agent that is to blame.
func (t *Task) staysAway(now time.Time, e *Entry) bool {
	return e.inPeriod(now) || t.Waits || t.Tries(e.Agent, e.Proof())
}

// Avoids reports whether users should hear that the workload avoids the agent. That lasts a little beyond each period, so that the
// next one continues it.
func (e *Entry) Avoids(now time.Time) bool {
	return e.Blamed && now.Before(e.Until.Add(Wait)) && !now.Before(e.Last)
}

// AvoidsAny reports whether Entry.Avoids holds for some agent.
func (r *Record) AvoidsAny(now time.Time) bool {
	return slices.ContainsFunc(r.Agents, func(e Entry) bool { return e.Avoids(now) })
}

// Describe says why an agent is to blame.
func (e *Entry) Describe() string {
	return fmt.Sprintf("%d tasks in a row have failed on %s, while tasks work on other agents", e.Failures, e.Host)
}

// NextReview returns the next time at which Review may find a task that has run long enough, or the zero time.
func (r *Record) NextReview(now time.Time) (at time.Time) {
	for i := range r.Agents {
		if e := &r.Agents[i]; !e.Blamed && e.inPeriod(now) {
			at = timers.Earliest(at, now.Add(max(e.Proof(), now.Sub(e.Last)))) // The intervals double.
		}
	}
	return at
}

// NextChange returns when the next period ends, or the zero time.
func (r *Record) NextChange(now time.Time) (at time.Time) {
	for i := range r.Agents {
		if e := &r.Agents[i]; e.inPeriod(now) {
			at = timers.Earliest(at, e.Until)
		}
	}
	return at
}
