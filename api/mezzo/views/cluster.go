package views

import (
	"time"

	"mezzo/api/mezzo/reasons"
)

// Overview is the answer to GET /views/overview.
type Overview struct {
	Agents     map[string]int `json:"agents"`     // by AgentState
	Tasks      map[string]int `json:"tasks"`      // by TaskState, with the ended ones that the master remembers
	Frameworks map[string]int `json:"frameworks"` // by FrameworkState, without those of the built-in scheduler
	Services   map[string]int `json:"services"`   // without the jobs, by their state in the API for services
	// Jobs counts the one-off jobs and the projects' jobs that are "waiting", "running" or "scheduled". An array or a gang is one job.
	Jobs map[string]int `json:"jobs"`

	Total     Amounts `json:"total"`     // of the registered agents
	Allocated Amounts `json:"allocated"` // reserved by the tasks and executors that the caller may see
	Borrowed  Amounts `json:"borrowed"`  // by these
	Used      Usage   `json:"used"`      // by these
	// Idle is what can still be borrowed on all agents. It is absent if no agent lends.
	Idle      *Amounts    `json:"idle,omitempty"`
	Preempted Preemptions `json:"preempted,omitzero"` // of the tasks that the caller may see
}

// Caller is the answer to GET /views/me.
type Caller struct {
	Principal string `json:"principal,omitempty"` // empty without an account
	Level     string `json:"level,omitempty"`     // viewer, member, framework, operator or admin
	SeesAll   bool   `json:"sees_all"`            // no task or role is hidden from it
	// HasFrameworks is true if the caller sees a framework that is not the built-in scheduler's.
	HasFrameworks bool `json:"has_frameworks"`
	// Teams are those whose services it may see, sorted. Team is its default among them; empty if it has none.
	Teams []string `json:"teams"`
	Team  string   `json:"team,omitempty"`
	// May has the permissions for the objects that the request names.
	May []Permission `json:"may"`

	Cluster string `json:"cluster,omitempty"` // the masters' --cluster
	Leader  string `json:"leader"`            // "host:port"
	Version string `json:"version"`           // of the leader
	Warning string `json:"warning,omitempty"` // why the cluster is not secure
}

// Permission is something that the caller may do with an object. The call that does it checks again.
type Permission string

// The permissions.
const (
	MayKill           Permission = "kill"
	MayExec           Permission = "exec"
	MayReadFiles      Permission = "read_files" // the sandbox, with the logs
	MayManageServices Permission = "manage_services"
	MayRepairServices Permission = "repair_services" // restart them, and roll them back
	MayTeardown       Permission = "teardown"
	MayDrain          Permission = "drain"
	MayDeactivate     Permission = "deactivate"
	MayReactivate     Permission = "reactivate"
	MaySetQuota       Permission = "set_quota"
	MaySetWeight      Permission = "set_weight"
)

// Master is an item of GET /views/masters. A caller without view_flags gets only Address and Leads, and the State
// of the leader.
type Master struct {
	Address   string    `json:"address"`
	Leads     bool      `json:"leads"`
	State     string    `json:"state"`            // "leader", "unknown", or its role in mezzo admin replog status, such as "unreachable"
	Elected   time.Time `json:"elected,omitzero"` // only for the leader
	Version   string    `json:"version,omitempty"`
	Position  uint64    `json:"position,omitempty"` // the end of its copy of the log
	DiskBytes float64   `json:"disk_bytes,omitempty"`
	Problem   string    `json:"problem,omitempty"`
	Member    string    `json:"member,omitempty"` // its ID in the log
	Votes     bool      `json:"votes,omitempty"`  // it counts for a quorum, also while it is unreachable
	Quorum    int       `json:"quorum,omitempty"` // how many voters the cluster needs
}

// ProblemKind is the kind of a Problem.
type ProblemKind string

// The kinds of problems, the most urgent first.
const (
	PausedCluster  ProblemKind = "paused"        // services launch no task, because the masters' state was restored
	ServiceDown    ProblemKind = "down"          // a service has been ready, should run, and has no ready replica
	MasterProblem  ProblemKind = "master"        // a master is unreachable or lags
	AgentAway      ProblemKind = "agent_away"    // an agent is unreachable or disconnected
	SickAgent      ProblemKind = "agent_sick"    // an agent has conditions
	RevertedDisk   ProblemKind = "reverted_disk" // an agent has returned with an older disk within the last week
	StuckShim      ProblemKind = "stuck_shim"    // a shim does not answer, so the health of its tasks is unknown
	DeadShim       ProblemKind = "dead_shim"     // a shim of an agent has died within the last hour, and its tasks with it
	CrashLoop      ProblemKind = "crash_loop"    // a service is failing, or tasks of one name failed three times in ten minutes
	MemoryKill     ProblemKind = "memory_kill"   // a task or one of its processes was killed for memory
	ServiceProblem ProblemKind = "service"       // a service is degraded, has failed, rolls back, or does not listen on a port
	VolumeProblem  ProblemKind = "volume"        // a volume lacks the snapshots that it should have, or an old copy has newer data
	BackupProblem  ProblemKind = "backup"        // the masters have no backup on another machine, or nobody has exported the recovery key
	AccessProblem  ProblemKind = "access"        // a team's webhooks have stopped, or accounts are locked since a restore
	WaitingWork    ProblemKind = "waiting"       // a service or framework waits for resources, or no agent is large enough for a job
	SlowAgent      ProblemKind = "agent_slow"    // the processes of an agent wait for CPU, memory or disks
	StalledTask    ProblemKind = "stalled"       // a task waits for CPU, memory or disks because of a neighbour
	UnhealthyTask  ProblemKind = "unhealthy"     // a task fails its health check
	ThrottledTask  ProblemKind = "throttled"     // the CPU limit stops a task in a quarter of its periods
	FailedTask     ProblemKind = "failed"        // a task that is no one-off job failed within the last hour, and that is not solved
)

// SetAside begins the title of a MasterProblem or a ServiceProblem about a stored record that exceeds a bound.
const SetAside = "Set aside: "

// Problem is something that needs attention.
type Problem struct {
	Kind     ProblemKind  `json:"kind"`
	Reason   reasons.Code `json:"reason,omitempty"` // refines Kind; usually empty
	Critical bool         `json:"critical"`
	Title    string       `json:"title"`            // such as "web was killed for memory"
	Detail   string       `json:"detail,omitempty"` // why
	Next     string       `json:"next,omitempty"`   // what to do, unless Detail says it
	Since    time.Time    `json:"since,omitzero"`   // when it began, or last happened
	Count    int          `json:"count"`            // how many tasks of this name have it; 1 for other objects
	Target   Ref          `json:"target"`           // the object whose page explains it; of several tasks, the newest
	Cause    *Ref         `json:"cause,omitempty"`  // the task or framework that slows an agent or a task
}

// Attention is the answer to GET /views/attention.
type Attention struct {
	Problems []Problem      `json:"problems"` // in the order of the kinds; of each kind the newest ?limit= (5)
	Kinds    map[string]int `json:"kinds"`    // the number of all problems, by kind
}

// Hit is one result of a search.
type Hit struct {
	Ref
	State  string `json:"state,omitempty"`
	Detail string `json:"detail,omitempty"` // such as the host of a task
}

// Search is the answer to GET /views/search.
type Search struct {
	Hits []Hit `json:"hits"` // the best first, and at most ?limit= (5) of each kind
	// Incomplete explains why hits may be missing.
	Incomplete string `json:"incomplete,omitempty"`
}
