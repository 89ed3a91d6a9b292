package webhooks

import (
	"slices"
	"time"
)

// Topic is what an Alert is about.
type Topic string

// The topics. Outages, crash loops, snapshots, stuck shims, sick agents, certificates and clocks are conditions, which begin and end.
// The others happen once.
const (
	Outage    Topic = "outage"     // a service is down
	CrashLoop Topic = "crash_loop" // a service keeps crashing after its release has succeeded
	Release   Topic = "release"    // a release has failed
	Job       Topic = "job"        // a job has failed
	Snapshots Topic = "snapshots"  // a volume lacks the snapshots that it should have
	StuckShim Topic = "stuck_shim" // a shim with tasks of the team does not answer
	DeadShim  Topic = "dead_shim"  // a shim has died, and its tasks with it
	SickAgent Topic = "agent_sick" // an agent has a condition, and takes no new tasks

	Certificate Topic = "certificate" // a site has no certificate, or its certificate nears its end
	Clock       Topic = "clock"       // a machine's clock differs from the others

	Paused        Topic = "paused"         // the cluster is paused after a restore of the masters; a condition
	RevertedDisk  Topic = "reverted_disk"  // an agent has returned with an older disk
	AvoidedAgent  Topic = "avoided_agent"  // a job or a service avoids an agent, because its tasks keep failing there; a condition
	BlockedLaunch Topic = "blocked_launch" // a job or a service has not been able to start for minutes; a condition
	Overdue       Topic = "overdue"        // a scheduled job has not succeeded for two of its periods; a condition
)

// IsCondition reports whether the alerts of a topic last, and have an end.
func (t Topic) IsCondition() bool {
	return slices.Contains([]Topic{
		Outage, CrashLoop, Snapshots, StuckShim, SickAgent, Certificate, Paused, AvoidedAgent, BlockedLaunch, Clock, Overdue,
	}, t)
}

// Verdict says whether the subject of an Alert needs attention.
type Verdict int

// The verdicts.
const (
	Bad     Verdict = iota
	Good            // the condition does not hold, or a later success has solved the failure
	Unknown         // nobody can tell at the moment
)

// Alert is the judgement of one subject. Package gateway/views/catalog makes it, and package orchestrator/webhooks reports its
// changes. No text in it may quote a task's output or a status message, because the texts leave the cluster.
type Alert struct {
	Topic   Topic
	Subject string // unique within the team and the topic, such as "shop/db"
	Verdict Verdict
	// Number tells the failures of one subject apart, as the number of a run does. It is 0 for a condition.
	Number uint64
	Since  time.Time // when the condition began, or when the failure happened; may be zero

	Title, Cause, Next string // what has happened, why, and what to do; Cause and Next are clauses
}

// OneOffs is the Subject of the one Alert about all of a team's one-off jobs. No service has that name.
const OneOffs = "*"
