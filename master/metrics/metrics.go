// Package metrics defines the master's metrics and computes their values from a snapshot.
package metrics

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/access/limits"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
)

// Sources holds the inputs that the master collects for Read.
type Sources struct {
	Snapshot     *core.Snapshot // empty if this master is a follower
	Started, Now time.Time      // when the master started, and the current time
	Leads        bool           // this master leads
	Inbox        int            // requests queued for the master's loop
	Watchers     int64          // subscribers to the operator event stream
	Standbys     int            // agents that have a standby connection to this master

	Cycles, Delays *Timing // how long the allocator's cycles took, and how late they began
	Commits        *Timing // how long it took to save changes of the registry

	Calls map[string]limits.Count // the frameworks' calls, by principal

	// Shown is the part of Snapshot that the reader may see, and the only source of metrics with the name of
	// a framework or role. Totals come from Snapshot. If Shown is nil, the reader sees everything.
	Shown *core.Snapshot

	QueuedStores  int           // changes of the registry that are not durable
	RegistryBytes int64         // size of the registry's names and values
	LoadTime      time.Duration // how long it took to load the registry when the term began
	Replicas      int           // number of the log's replicas that vote
	Recovered     bool          // this master's replica votes
}

// Read returns the values of all metrics, by name.
func Read(from Sources) map[string]float64 {
	t, s := newTally(from), cmp.Or(from.Shown, from.Snapshot)
	out := make(map[string]float64, len(declared))
	for _, d := range declared { // the metrics with fixed names
		out[d.Name] = d.value(t)
	}
	for end, n := range s.TaskEnds {
		out[taskEndMetricName(end)] = float64(n)
	}
	for i := range s.Frameworks {
		readFramework(out, &s.Frameworks[i], from.Now)
	}
	readRoles(out, s)
	for principal, n := range from.Calls {
		base := "frameworks/" + principalEscaper.Replace(principal) + "/"
		out[base+"messages_received"] = float64(n.Received)
		out[base+"messages_processed"] = float64(n.Processed)
	}
	System(out) // adds the machine's load, CPUs and memory
	return out
}

// taskEndMetricName returns the name of the counter for tasks that ended with a given state, source
// and reason, such as master/task_lost/source_master/reason_slave_removed. Mesos uses "slave" for
// agent in these names.
func taskEndMetricName(e core.TaskEnd) string {
	word := func(enum, prefix string) string {
		return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(enum, prefix)), "agent", "slave")
	}
	return "master/task_" + word(e.State.String(), "TASK_") +
		"/source_" + word(e.Source.String(), "SOURCE_") +
		"/reason_" + word(e.Reason.String(), "REASON_")
}

// readFramework adds one framework's metrics to out. Their names include the framework's name and
// ID.
func readFramework(out map[string]float64, f *core.FrameworkView, now time.Time) {
	base := "master/frameworks/" + url.QueryEscape(f.Info.GetName()) + "/" + string(f.ID) + "/"
	out[base+"subscribed"] = boolToFloat(f.Connected)
	out[base+"calls"] = float64(f.Counts.Calls)
	out[base+"events"] = float64(f.Counts.Events)
	out[base+"offers/sent"] = float64(f.Counts.OffersSent)
	out[base+"offers/accepted"] = float64(f.Counts.OffersAccepted)
	out[base+"offers/declined"] = float64(f.Counts.OffersDeclined)
	out[base+"offers/rescinded"] = float64(f.Counts.OffersRescinded)
	out[base+"offers/held"] = float64(len(f.Offers))
	out[base+"offers/oldest_secs"] = age(now, f.OldestOffer())
	// Export these states even if no task is in them.
	for _, state := range []v1.TaskState{
		v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING,
	} {
		out[base+"tasks/active/"+strings.ToLower(state.String())] = 0
	}
	for _, t := range f.Tasks {
		out[base+"tasks/active/"+strings.ToLower(t.State.String())]++
	}
	for state, n := range f.Counts.Ended {
		out[base+"tasks/terminal/"+strings.ToLower(state.String())] = float64(n)
	}
	for _, role := range f.Roles() {
		_, suppressed := slices.BinarySearch(f.Suppressed, role)
		out[base+"roles/"+url.QueryEscape(role)+"/suppressed"] = boolToFloat(suppressed)
	}
}

// readRoles adds per-role metrics to out: the dominant share of each role with frameworks, and the
// guarantee, limit and consumption of each role with quota.
func readRoles(out map[string]float64, s *core.Snapshot) {
	for _, share := range s.Shares {
		out["allocator/mesos/roles/"+url.QueryEscape(share.Role)+"/shares/dominant"] = share.Fraction()
	}
	for i := range s.Quotas {
		q := &s.Quotas[i]
		base := "allocator/mesos/quota/roles/" + url.QueryEscape(q.Role) + "/resources/"
		for _, a := range q.Guarantee {
			out[base+a.Name+"/guarantee"] = a.Amount.Float()
			out[base+a.Name+"/consumed"] = q.Consumed.Get(a.Name).Float()
		}
		for _, a := range q.Limit {
			out[base+a.Name+"/limit"] = a.Amount.Float()
			out[base+a.Name+"/consumed"] = q.Consumed.Get(a.Name).Float()
		}
	}
}

// principalEscaper escapes the characters that would keep the Prometheus exporter from parsing a principal
// back out of a metric name. Mesos does not escape principals.
var principalEscaper = strings.NewReplacer("%", "%25", "/", "%2F", "+", "%2B")

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
