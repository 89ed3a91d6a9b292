package snapshots

import (
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
)

// Cluster is the Controller's only access to the rest of the scheduler: it provides the time and the facts, and
// collects records to save and steps to start. All volume names are own names, unless stated otherwise.
type Cluster interface {
	// Now returns the wall time without a monotonic reading, because schedules and retention follow the calendar.
	Now() time.Time
	Facts() Facts
	// HasVolumes reports whether Facts may contain a volume. It is much cheaper than Facts.
	HasVolumes() bool
	// HasService reports whether a service exists. If service is empty, it reports whether the project contains
	// any service.
	HasService(project, service string) bool
	// Removed reports whether an operator has removed the agent at a place for good, and its disk has not returned.
	Removed(volumes.Place) bool
	// CurrentName returns the name by which users and their files know a volume. It differs from the own name
	// only after a rename.
	CurrentName(volume string) string
	// FoundAlias reports that a List found a snapshot in which the volume is known by an alias. latest is set
	// if the volume's newest snapshot records that alias.
	FoundAlias(alias, volume string, latest bool)
	// Mark returns the state.Mark for a snapshot of a volume that begins now.
	Mark(volume string) int64
	// Hooks returns the snapshot hooks of the running tasks that write to any of the named volumes.
	Hooks(names []string) []volumes.Hook
	NewStepID() string

	// Save stores value as JSON with the next commit. The value is encoded at that commit, so it includes later
	// changes. A nil value deletes the record. Every key begins with Prefix.
	Save(key string, value any)
	// Full reports whether the pending commit is so large that further changes should wait for the next one.
	Full() bool
	// Start asks an agent to perform a step, after the next commit. The result arrives through
	// Controller.Record. Cancel stops asking, but the step may still take effect.
	Start(id string, on volumes.Place, step volumes.Step)
	Cancel(id string)
	Report(e api.Event, volume string)
}

// Facts describes the team's volumes and the cluster's agents at one moment.
type Facts struct {
	Volumes []Volume // sorted by name
	Agents  []Agent  // the registered ones, sorted by ID
	// Together lists the volumes that should be snapshotted at the same instant. It contains one list of names
	// for each task, and for each replica that currently lacks a task.
	Together [][]string
	// ClockUnsettled is set for a day after a large step of the clock, during which retention waits.
	ClockUnsettled bool
	// MemoryBytes is how much of the masters' memory the team may use, or 0 if there is no limit.
	MemoryBytes int64
}

// Volume is a named volume of the team.
type Volume struct {
	Name, Project string
	Created       time.Time        // when its record was created; tells volumes apart without a data ID
	Data          volumes.Identity // identifies the contents; Data.ID is empty while unknown
	Home          volumes.Place    // the agent that stores it; empty until it is placed
	HasData       bool             // its agent stores it, no restore failed halfway, and no other agent's copy may be newer
	Starting      bool             // a writer with a snapshot hook is not ready yet, so scheduled snapshots wait
}

// Agent is a registered agent.
type Agent struct {
	volumes.Place
	Zone      string
	Answers   bool  // the master does not suspect that it has failed
	Open      bool  // the team may use it: it is not fully reserved for others
	Accepts   bool  // it is active, and no drain or maintenance is near
	Inactive  bool  // it is deactivated, sick or disconnected, as it is during its restart; Accepts is then false
	Drained   bool  // a user is draining it, so the snapshots that it stores must move away
	Unlisted  bool  // it has not appeared in the master's agent list yet, so Place lacks the disk ID
	DiskBytes int64 // its disk space that is not reserved for others
}

// usable reports whether the agent can perform steps for any volume of the team.
func (a *Agent) usable() bool { return a.Answers && a.Open }
