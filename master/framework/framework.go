package framework

import (
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/timers"
	"mezzo/master/constraint"
	"mezzo/master/offer"
	"mezzo/master/workload"
)

// Framework is the part of a framework's state that is copied into snapshots for the API. Member
// adds the master's internal state.
type Framework struct {
	ID           ids.FrameworkID
	Info         *v1.FrameworkInfo           // shared with snapshots: replace it, never modify it
	Constraints  *scheduler.OfferConstraints // validated, in the form that the framework sent
	Suppressed   []string                    // the roles for which it wants no offers, sorted
	Connected    bool
	Recovered    bool // known from the registry or from agents, but has not subscribed to this leader yet
	Registered   time.Time
	Reregistered time.Time // equal to Registered if it subscribed only once
	Unregistered time.Time // zero until it is removed
	Counts       Counts
	// Quarantine says which bound a recovered framework exceeds. It is empty if there is none, or once the framework has subscribed.
	Quarantine string
}

// Counts holds the per-framework counters that are exported as metrics.
type Counts struct {
	Calls, Events                                               uint64
	OffersSent, OffersAccepted, OffersDeclined, OffersRescinded uint64
	Ended                                                       map[v1.TaskState]uint64 // tasks, by terminal state
}

// StreamID identifies a SUBSCRIBE stream: the UUID in its Mesos-Stream-Id header.
type StreamID string

// Member is a Framework with the fields that only the master needs.
type Member struct {
	Framework

	// Stream identifies the connection on which events are sent. While the framework is
	// disconnected, Stream is empty, Disconnected is the time of the disconnect, and Failover is the
	// timer that removes the framework when its failover timeout expires.
	Stream       StreamID
	Disconnected time.Time
	Failover     *timers.Timer

	// Work tracks the framework's tasks and executors, including completed tasks.
	Work *workload.Framework
	// Offers are its outstanding offers.
	Offers offer.List
	// compiled is the compiled form of Constraints, by role.
	compiled map[string]*constraint.Constraint
	// Wanted is the latest description that it has sent, if that has refused roles. Otherwise it is the zero value.
	Wanted Description

	// Inherited is set if this master learned of the framework from the registry or an agent. Such a
	// framework may have tasks on agents that have not reregistered yet. Unlike Recovered, Inherited
	// stays set after the framework subscribes.
	Inherited bool

	cost         cost  // what its account pays for it; only the Tracker changes it
	requestBytes int64 // the memory charged for the framework's last REQUEST; only the Tracker changes it
}

// New returns a framework that has just registered. It is not connected yet.
func New(now time.Time, d Description, work *workload.Framework) *Member {
	return &Member{
		Framework: Framework{
			ID:           ids.FrameworkID(d.Info.GetId().GetValue()),
			Info:         d.Info,
			Constraints:  d.Constraints,
			Suppressed:   distinct(d.Suppressed),
			Registered:   now,
			Reregistered: now,
			Counts:       Counts{Ended: map[v1.TaskState]uint64{}},
		},
		Work:     work,
		compiled: d.Compiled,
	}
}

// Has reports whether the framework has a capability.
func (f *Framework) Has(capability v1.FrameworkInfo_Capability_Type) bool {
	return slices.ContainsFunc(f.Info.GetCapabilities(), func(c *v1.FrameworkInfo_Capability) bool { return c.GetType() == capability })
}

// MultiRole reports whether the framework can have several roles.
func (f *Framework) MultiRole() bool { return isMultiRole(f.Info) }

// Roles returns the roles for which the framework gets offers.
func (f *Framework) Roles() []string { return rolesOf(f.Info) }

// ResourceFormat returns the form of resources that the framework understands.
func (f *Framework) ResourceFormat() resources.Format {
	if f.Has(v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT) {
		return resources.Refined
	}
	return resources.Legacy
}

func rolesOf(info *v1.FrameworkInfo) []string {
	if isMultiRole(info) {
		return info.GetRoles()
	}
	return []string{info.GetRole()}
}

func isMultiRole(info *v1.FrameworkInfo) bool {
	return (&Framework{Info: info}).Has(v1.FrameworkInfo_Capability_MULTI_ROLE)
}

// Suppress marks roles as suppressed if on is true, and as revived otherwise. An empty list means all roles of the framework.
func (f *Member) Suppress(roles []string, on bool) {
	if len(roles) == 0 {
		roles = f.Roles()
	}
	if on {
		f.Suppressed = distinct(slices.Concat(f.Suppressed, roles))
		return
	}
	revived := setOf(roles)
	f.Suppressed = slices.DeleteFunc(slices.Clone(f.Suppressed), func(r string) bool { return revived[r] })
}

// setOf returns names as a set. A framework can have so many roles that a linear search for each role in a call
// would take minutes.
func setOf(names []string) map[string]bool {
	set := make(map[string]bool)
	for _, n := range names {
		set[n] = true
	}
	return set
}

// distinct returns each name once, in ascending order.
func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
