// Package gang has the rules by which the ranks of a gang start, stop and restart together. Each rank is a one-off job, and
// the orchestrator's core has the tasks. See docs/design/jobs.md#gangs. The package is pure.
//
// An attempt begins when all ranks are launched with one set of offers, and lasts until no rank has a task:
//
//	Wait ──offers──▶ Run ──a rank ends badly──▶ Stop ──no task is left──▶ Restart ──▶ Wait
//	                  └───────all have succeeded────────┴───────────────▶ Finish
//
// Gang.Next derives the step from stored state alone. So a new leader has no procedure to resume.
//
//mezzo:pure package
package gang

import (
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// End says how the task of a rank has ended. It is empty while the task exists, and before its launch.
type End string

// The values of End. They are stored.
const (
	Succeeded   End = "succeeded"
	Failed      End = "failed"      // a restart costs a retry
	Stopped     End = "stopped"     // the core has killed it because of another rank
	Aborted     End = "aborted"     // likewise, but before its program began
	Interrupted End = "interrupted" // by a drain or a preemption
	Unstarted   End = "unstarted"   // its launch has provably started nothing
	Final       End = "final"       // a user has killed it, or the master has refused it
)

// Rank is the state of one rank in the present attempt.
type Rank struct {
	End     End
	HasTask bool // it has a task that is not known to have ended
	Lost    bool // it has such a task, and its agent is unreachable
	Killed  bool // the job must end for good
}

// Gang is the stored state of a gang, beside that of its ranks.
type Gang struct {
	PerAgent int  `json:"per_agent,omitempty"` // the most ranks on one agent; 0 is no limit
	Attached bool `json:"attached,omitempty"`  // a client follows its tasks, so it starts only once
	Retries  int  `json:"retries,omitempty"`
	Failures int  `json:"failures,omitempty"` // how many retries it has used
	// Cause describes the task whose end made the latest attempt fail, and ExitCode is that task's exit code. CauseEnd classifies
	// that end; it is empty until the present attempt fails.
	Cause    string `json:"cause,omitempty"`
	CauseEnd End    `json:"cause_end,omitempty"`
	ExitCode *int   `json:"exit_code,omitempty"`
}

// New returns the state of a gang that is submitted.
func New(sub *api.OneOffSubmission) *Gang {
	return &Gang{PerAgent: sub.Job.Placement.MaxPerAgent, Attached: sub.Attached, Retries: sub.Terms.Retries}
}

// Check returns why a submission with Terms.Gang is invalid. task is its task, with the defaults.
func Check(sub *api.OneOffSubmission, task *spec.Task) (problems []string) {
	t := sub.Terms
	require := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, "gang: "+fmt.Sprintf(format, args...))
		}
	}
	require(t.Gang > 0 && t.Gang <= api.MaxGang, "it can have 1 to %d ranks; let each rank start several processes", api.MaxGang)
	require(t.Elements() == 0 && sub.Pull == nil, "it can be neither an array nor a pull")
	perAgent := sub.Job.Placement.MaxPerAgent
	require(perAgent >= 0 && perAgent <= api.MaxGang, "the limit of ranks on one agent must be between 0 and %d", api.MaxGang)
	require(len(task.Volumes()) == 0, "a volume is on one agent, and ranks may run on several; mount NFS or a shared path instead")
	require(!task.Size.Revocable, "it can't be preemptible")
	require(task.Terminal == nil, "its ranks can't have a terminal")
	require(len(task.Networks) > 0 || task.NetworkMode == spec.HostNetwork,
		"its ranks find each other only in a network of the cluster, or in that of the host")
	require(!slices.ContainsFunc(task.Ports, func(p spec.Port) bool { return p.Local }), "its ranks can't publish a port of their agents")
	return problems
}

// Step is what a gang must do next.
type Step int

// The values of Step.
const (
	Wait    Step = iota // no rank is launched; it may ask for offers
	Run                 // nothing
	Stop                // kill all tasks
	Restart             // call Gang.Restart, and let all ranks wait again
	Finish              // end all ranks for good
)

// Next returns the step for a gang with these ranks. restarts counts its earlier attempts.
func (g *Gang) Next(ranks []Rank, restarts int) Step {
	var tasks, lost, waiting int
	killed, ends := false, map[End]int{}
	for _, r := range ranks {
		killed = killed || r.Killed
		switch {
		case r.Lost:
			tasks++
			lost++
		case r.HasTask:
			tasks++
		case r.End == "":
			waiting++
		default:
			ends[r.End]++
		}
	}
	// If all running ranks are unreachable, they may still reach each other, so the gang keeps running.
	whole := tasks+ends[Succeeded] == len(ranks) && (lost == 0 || lost == tasks)
	switch {
	case tasks > 0 && whole && !killed:
		return Run
	case tasks > 0:
		return Stop
	case waiting == len(ranks) && !killed:
		return Wait
	case killed, whole, ends[Final] > 0, restarts >= api.MaxRestarts:
		return Finish
	case ends[Unstarted] > 0 && ends[Unstarted]+ends[Aborted] == len(ranks):
		return Restart
	case !g.Attached && (g.Excused() || g.Failures < g.Retries):
		return Restart
	}
	return Finish
}

// excuses reports whether an end makes the next restart free.
func (e End) excuses() bool { return e == Interrupted || e == Unstarted }

// Excused reports whether the cluster has broken the present attempt, so that a restart costs no retry.
func (g *Gang) Excused() bool { return g.CauseEnd.excuses() }

// Note records the end of a rank, and reports whether g has changed. The first bad end is the cause. But a rank often fails
// because its peer is drained, and may be the first to report. So an end that excuses the gang replaces one that does not.
func (g *Gang) Note(end End, description string, exitCode *int) bool {
	isCause := g.CauseEnd == "" || end.excuses() && !g.Excused()
	if end == Succeeded || !isCause {
		return false
	}
	g.Cause, g.CauseEnd, g.ExitCode = description, end, exitCode
	return true
}

// Restart begins the next attempt.
func (g *Gang) Restart() {
	if !g.Excused() {
		g.Failures++
	}
	g.CauseEnd, g.ExitCode = "", nil
}
