package snapshots

import (
	"time"

	api "mezzo/api/services"
	"mezzo/api/volumes"
)

// Cluster is what a Controller needs of the core.
type Cluster interface {
	Now() time.Time
	Facts() Facts
	// HasService reports whether a service exists. An empty service stands for any of the project.
	HasService(project, service string) bool
	// CurrentName returns the name by which users and their files know a volume. It is the volume's own, unless that was renamed.
	CurrentName(volume string) string
	// FoundAlias reports that a snapshot in a repository has an alias of a volume. latest is set if the newest snapshot has it.
	FoundAlias(alias, volume string, latest bool)
	// Mark returns the state.Mark for a snapshot of a volume that begins now.
	Mark(volume string) int64
	// Hooks returns the hooks of the running tasks that write to some of the volumes.
	Hooks(names []string) []volumes.Hook
	NewStepID() string

	// Save stores the JSON that value has at the next commit. nil deletes the record. Each key begins with Prefix.
	Save(key string, value any)
	// Full reports whether further changes should wait for the next commit.
	Full() bool
	// Start begins a step after the next commit, and Cancel ends one.
	Start(id string, on volumes.Place, step volumes.Step)
	Cancel(id string)
	Report(e api.Event, volume string)
}

// Facts describes the team's volumes and the agents.
type Facts struct {
	Volumes []Volume // sorted by name
	Agents  []Agent  // the registered ones, sorted by ID
	// Together has the names of the volumes of each task, and of each replica that has no task now.
	Together [][]string
}

// Volume is a named volume of the team.
type Volume struct {
	Name, Project string
	Created       time.Time        // of its record; only migrate.go reads it
	Data          volumes.Identity // its ID is empty while it is unknown
	Home          volumes.Place    // its agent; empty until it is placed
	HasData       bool             // its agent has it, no restore has failed halfway, and no other agent has a copy that may be newer
	Starting      bool             // a writer that has a hook is not ready yet, but may soon be
}

// Agent is a registered agent.
type Agent struct {
	volumes.Place
	Zone      string
	Answers   bool  // the master does not suspect it
	Open      bool  // not all of it is reserved for others
	Accepts   bool  // it is active, and no drain or maintenance is near
	Inactive  bool  // it is deactivated, sick or disconnected, as it is during its restart; Accepts is then false
	Drained   bool  // a user drains it, so the snapshots that it stores leave
	Unlisted  bool  // the master's list has not had it yet, so Place lacks its disk
	DiskBytes int64 // that are not reserved for others
}

// usable reports whether the agent can perform steps for any volume of the team.
func (a *Agent) usable() bool { return a.Answers && a.Open }
