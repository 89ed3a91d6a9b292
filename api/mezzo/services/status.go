package services

import (
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/volumes"
)

// Status is the state of the selected projects.
type Status struct {
	Unknown
	Projects []Project `json:"projects"` // sorted by team and name
	// BlockedJobs has an entry for each team with one-off jobs that can't start. It is empty if the request selects a project.
	BlockedJobs []BlockedJobs `json:"blocked_jobs,omitempty"`
	// LastEvent is the ID after which a stream of events continues this status without a gap.
	LastEvent string `json:"last_event"`
	// NoTeam is set if the answer is about all teams because the caller is in none, and has named none.
	NoTeam bool `json:"no_team,omitempty"`
}

// Project is the state of one project.
type Project struct {
	Team        string `json:"team"`
	Name        string `json:"name"`
	Revision    uint64 `json:"revision"`
	FrameworkID string `json:"framework_id,omitempty"` // of the framework that runs the team's tasks
	// Blocked is the reason why no task is launched for this team, such as the pause after a restore.
	Blocked  string    `json:"blocked,omitempty"`
	Services []Service `json:"services"` // with the jobs, sorted by name
	// Release is the current release. FailedRelease is the newest one if that has failed, until a user rolls the project back.
	Release       *Release `json:"release,omitempty"`
	FailedRelease *Release `json:"failed_release,omitempty"`
}

// State summarizes a service or job.
type State string

// The states of services and jobs. Healthy, Scheduled, Completed, Failed and Stopped are stable.
const (
	Waiting     State = "waiting"      // for a dependency, a place, a volume or a permission: see Service.Message
	Starting    State = "starting"     // its first tasks are not all ready yet; for a job: none of its tasks runs yet
	Running     State = "running"      // a task of a job runs
	Updating    State = "updating"     // a new version replaces the old one
	RollingBack State = "rolling_back" // the old version replaces a bad one
	Healthy     State = "healthy"      // all replicas are ready, in the current version
	Degraded    State = "degraded"     // some replicas have failed, are lost or have a closed port, or nobody can confirm that they run
	IsDown      State = "down"         // it has been ready, should run, and has no ready replica: see Service.Outage
	Scheduled   State = "scheduled"    // a job waits for its next time
	Completed   State = "completed"    // its tasks have ended successfully, and are not started again
	Failing     State = "failing"      // a replica is in a crash loop: its tasks keep ending soon after their start
	Failed      State = "failed"       // its tasks have failed, and are not started again
	Stopping    State = "stopping"     // a user has stopped it, and some of its tasks are not known to have ended
	Stopped     State = "stopped"      // a user has stopped it, and it has no task
	Removing    State = "removing"     // its last tasks are stopping
)

// Service is the state of one service or job.
type Service struct {
	Name    string `json:"name"`
	Mode    string `json:"mode"` // as in the spec, such as "replicated", "global" or "job"
	Image   string `json:"image"`
	Digest  string `json:"digest,omitempty"` // of the image that the tag stands for in Version; empty until a task has reported it
	Version uint64 `json:"version"`          // the version that the tasks should have
	State   State  `json:"state"`
	// Release is the release that introduced Version, or 0 if that is unknown. Show this number to people, and not Version.
	Release uint64 `json:"release,omitempty"`
	// ReleasedBy is the account that deployed Release, and Released is when. A restart changes neither.
	ReleasedBy string    `json:"released_by,omitempty"`
	Released   time.Time `json:"released,omitzero"`
	// RolledBack is when a user last returned to Version, and RolledBackBy is that user's account.
	RolledBack   time.Time `json:"rolled_back,omitzero"`
	RolledBackBy string    `json:"rolled_back_by,omitempty"`
	// User is set for a job. It is the account that submitted Version.
	User string `json:"user,omitempty"`
	// Message explains the state, such as why a task can't be placed, by reason and number of agents.
	Message string `json:"message,omitempty"`
	// Reason is the code for Message, if it has one. Detail is then the cause alone: how the last task has failed for
	// "retrying", and the exceeded bound for "set_aside".
	Reason reasons.Code `json:"reason,omitempty"`
	Detail string       `json:"detail,omitempty"`

	Desired  int `json:"desired"`    // replicas that should run
	Running  int `json:"running"`    // tasks that run, in any version
	Ready    int `json:"ready"`      // of those, the ones that are healthy
	UpToDate int `json:"up_to_date"` // of those, the ones that have Version
	// Failing counts the replicas that are in a crash loop, wait out their back-off, or have given up.
	Failing int `json:"failing,omitempty"`
	// Restarts counts how often the present replicas were restarted after their task had ended.
	Restarts int `json:"restarts,omitempty"`
	// NotListening counts the ready tasks in which no process listens on the target of a published port.
	NotListening int `json:"not_listening,omitempty"`

	Rollout *Rollout `json:"rollout,omitempty"` // the latest start or update
	Ports   []string `json:"ports,omitempty"`   // published ports, such as "8080:80/tcp"
	Size    Size     `json:"size"`              // what the next task gets
	// Sites has the host names at which the agents serve it over HTTPS.
	Sites []sites.Site `json:"sites,omitempty"`
	// Recommended is the size that the measured usage suggests, for a service that names its own.
	Recommended *Size     `json:"recommended,omitempty"`
	NextRun     time.Time `json:"next_run,omitzero"` // of a job with a schedule
	Tasks       []Task    `json:"tasks,omitempty"`   // the live tasks, and the last one that ended in each slot
	// AnonymousVolumes lists those of the replicas' anonymous volumes, with their image's VOLUMEs, that have data.
	AnonymousVolumes []AnonymousVolume `json:"anonymous_volumes,omitempty"`
	// StaleMounts lists the mounts whose volumes have not got the local files of Version.
	StaleMounts []StaleMount `json:"stale_mounts,omitempty"`
	// LastOutcome is that of a job's latest run that has succeeded or failed.
	LastOutcome Outcome `json:"last_outcome,omitempty"`
	// LastSuccess is when a run of a job last succeeded.
	LastSuccess time.Time `json:"last_success,omitzero"`
	// Overdue is set, in any State, while a scheduled job has not succeeded for two of its periods.
	Overdue *OverdueJob `json:"overdue,omitempty"`
	// Interrupted is set while it has no ready replica because of a planned stop, as in the move of its volume. That is no outage.
	Interrupted bool `json:"interrupted,omitempty"`
	// Outage is set in the state "down".
	Outage *Outage `json:"outage,omitempty"`
	// CrashLoop is set while a replica keeps crashing in a version whose rollout has succeeded.
	CrashLoop *CrashLoop `json:"crash_loop,omitempty"`
	// FailedRun is the latest of a job's kept runs that has failed. A service has one in the state "failed".
	FailedRun *FailedRun `json:"failed_run,omitempty"`
}

// Outage says why a service is down. Unlike Service.Message, it quotes nothing that a task has printed.
type Outage struct {
	Since time.Time `json:"since"` // when the last ready replica was lost
	Cause string    `json:"cause"` // such as "its machine h1 does not answer"
	Next  string    `json:"next"`  // what to do, with a command
}

// OverdueJob says why a scheduled job has not succeeded for two of its periods. Like an Outage, it quotes nothing that a task has printed.
type OverdueJob struct {
	Since time.Time `json:"since"` // when the job became overdue
	Cause string    `json:"cause"` // such as "run 7 has been active for 2d"
	Next  string    `json:"next"`  // what to do, with a command
}

// CrashLoop says how the tasks of a service keep ending. Like an Outage, it quotes nothing that a task has printed.
type CrashLoop struct {
	Cause string `json:"cause"` // such as "its task on h1 exited with code 1"
	Next  string `json:"next"`  // what to do, with the command for a rollback if there is an earlier release
}

// FailedRun says why a job or a service has failed. Like an Outage, it quotes nothing that a task has printed.
type FailedRun struct {
	Number uint64    `json:"number"` // of the run; for a service it differs after each new start
	Time   time.Time `json:"time"`
	Cause  string    `json:"cause"`          // such as "its task on h1 exited with code 1"
	Next   string    `json:"next,omitempty"` // what to do, if the task's log will not show the cause
}

// ShimFault describes a stuck shim, or the shims that have died on one machine, for a team's webhooks.
type ShimFault struct {
	Host  string
	Fault labels.ShimFault
	Tasks int       // how many of the team's tasks it affects
	Task  string    // the ID of one of them
	Ended time.Time // when the last of them ended; zero for a stuck shim
}

// RevertedDisk describes an agent whose disk is older than it was, for a team's webhooks.
type RevertedDisk struct {
	Host    string
	Noticed time.Time
	Volumes []string // those of the team that may lack writes, sorted
}

// OnlyClosedPort reports whether all replicas are ready, and only a closed port keeps the service from being healthy. No earlier
// version has served that port, so no rollout waits for it.
func (s *Service) OnlyClosedPort() bool {
	closed := s.Reason == reasons.NotListening || s.Reason == reasons.ListensElsewhere
	return closed && s.Ready >= s.Desired && s.Rollout != nil && s.Rollout.Outcome != InProgress
}

// IsJob reports whether s is a job, with or without a schedule.
func (s *Service) IsJob() bool { return s.Mode == "job" || s.Mode == "global-job" }

// StaleMount is a mount of a local directory whose edits did not arrive in its volume.
type StaleMount struct {
	Target  string       `json:"target"` // the mount point
	Reason  reasons.Code `json:"reason"`
	Message string       `json:"message"` // why, and how to go on
}

// AnonymousVolume is an anonymous volume to which a replica has written. It pins the replica to its agent.
type AnonymousVolume struct {
	Name   string `json:"name"`             // as in Volume
	Slot   int    `json:"slot"`             // the number of the replica
	Target string `json:"target,omitempty"` // the mount point; empty until a task has mounted it
	Host   string `json:"host"`
}

// Outcome is the result of a Rollout, a Run or a Release.
type Outcome string

// The outcomes.
const (
	InProgress Outcome = "in_progress"
	Succeeded  Outcome = "succeeded"
	RolledBack Outcome = "rolled_back" // only for a Rollout or a Release
	GaveUp     Outcome = "failed"
	Skipped    Outcome = "skipped" // only for a Run
)

// Rollout describes how a service got, or failed to get, one version.
type Rollout struct {
	Version uint64    `json:"version"`           // Change.Version of the request that began it
	Release uint64    `json:"release,omitempty"` // Change.Release of that request
	Outcome Outcome   `json:"outcome"`
	Message string    `json:"message,omitempty"` // why it failed
	Started time.Time `json:"started,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
}

// Size has the resources of one task.
type Size struct {
	CPUs       float64 `json:"cpus"`                   // reserved
	MemMB      float64 `json:"mem_mb"`                 // reserved
	CPULimit   float64 `json:"cpu_limit,omitempty"`    // 0: none
	MemLimitMB float64 `json:"mem_limit_mb,omitempty"` // 0: none
	Automatic  bool    `json:"automatic,omitempty"`    // mezzo chose it
	// Cores is the number of exclusive cores. CPUs has what they cost; before the task has an agent, on the cheapest one.
	Cores int `json:"cores,omitempty"`
	// Borrowed is set if the CPUs and the memory are not reserved, but borrowed from idle capacity.
	Borrowed bool `json:"borrowed,omitempty"`
}

// Task is one task of a service or job. `mezzo logs` and the v1 API know it by its ID.
type Task struct {
	ID       string    `json:"id"`
	Slot     int       `json:"slot"` // the number of the replica
	Version  uint64    `json:"version"`
	Release  uint64    `json:"release,omitempty"` // the release that introduced Version; 0 if unknown
	AgentID  string    `json:"agent_id,omitempty"`
	Host     string    `json:"host,omitempty"`
	Address  string    `json:"address,omitempty"`   // its IP address
	State    string    `json:"state"`               // as in the v1 API, such as "TASK_RUNNING"; "TASK_UNKNOWN" on a suspect agent
	Ready    bool      `json:"ready"`               // it runs, is healthy, and is not being stopped
	WasReady bool      `json:"was_ready,omitempty"` // its state is unknown, but it was ready when its agent or its shim fell silent
	Moving   bool      `json:"moving,omitempty"`    // a rebalance is replacing it on another agent
	Message  string    `json:"message,omitempty"`   // of its last status, such as why it ended
	Restarts int       `json:"restarts,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	// HealthUnknown is set while its shim does not answer. It keeps its traffic, and Message says what to do.
	HealthUnknown bool `json:"health_unknown,omitempty"`
}

// Versions has the kept versions of one service, the newest first.
type Versions struct {
	Versions []Version `json:"versions"`
}

// Version is one description of a service.
type Version struct {
	Number  uint64    `json:"number"`
	Created time.Time `json:"created"`
	User    string    `json:"user"` // the account that has submitted it, or has restarted the service
	Current bool      `json:"current,omitempty"`
	// FewerUsers is set if a rule keeps its tasks from running as some user that the caller's tasks may run as.
	FewerUsers bool `json:"fewer_users,omitempty"`
	// Release is the release that introduced this description, or 0 if that is unknown. A restart makes a version with the same
	// Release. Source is that release's, and is not set once the release is no longer kept.
	Release uint64 `json:"release,omitempty"`
	Source  Source `json:"source,omitzero"`
	// Failed is set if the version has a Failure, or if that release has failed, and no other has worked with this version.
	Failed bool `json:"failed,omitempty"`
	// Failure says why the version itself has failed in its rollout. It is empty after a recovery.
	Failure string `json:"failure,omitempty"`
	// Undone is set if a user has rolled back the release, or this service alone, to before this version.
	Undone bool `json:"undone,omitempty"`
	// RolledBack is when a user last returned to this version, and RolledBackBy is that user's account.
	RolledBack   time.Time    `json:"rolled_back,omitzero"`
	RolledBackBy string       `json:"rolled_back_by,omitempty"`
	Spec         spec.Service `json:"spec"` // has the names of secrets, never their values
	// Base is the number of the version that had last worked when this one was submitted, or of the one that ?against= names.
	// It is 0 if that version is not kept. Differences leads from Base to this version.
	Base        uint64       `json:"base,omitempty"`
	Differences []Difference `json:"differences,omitempty"`
}

// Runs has the kept runs of the selected jobs, the newest first for each job.
type Runs struct {
	Unknown
	Runs []Run `json:"runs"`
}

// Run is one execution of a job.
type Run struct {
	Scope
	Number    uint64    `json:"number"`
	Outcome   Outcome   `json:"outcome"`
	Message   string    `json:"message,omitempty"`
	Scheduled time.Time `json:"scheduled,omitzero"` // zero unless the schedule started it
	Started   time.Time `json:"started,omitzero"`
	Ended     time.Time `json:"ended,omitzero"`
	Succeeded int       `json:"succeeded"`       // tasks
	Failed    int       `json:"failed"`          // tasks
	Tasks     []Task    `json:"tasks,omitempty"` // the latest ones
}

// Volumes has the volumes of the selected projects, also of those that were removed.
type Volumes struct {
	Unknown
	NoTeam  bool     `json:"no_team,omitempty"` // as in Status
	Volumes []Volume `json:"volumes"`
	// Copies has the copies whose name no volume has: deleted volumes, and what agents report beyond the records.
	Copies []OldCopy `json:"copies,omitempty"`
	// Origins is set if the request names a project. They are kept until the project is removed and has no volume.
	Origins []Origin `json:"origins,omitempty"`
}

// Volume is a directory on one agent that outlives its tasks.
type Volume struct {
	Scope             // without Service; without Project if a one-off job has created it
	Name    string    `json:"name"`               // as the agent knows it
	AgentID string    `json:"agent_id,omitempty"` // empty until the first task is placed
	Host    string    `json:"host,omitempty"`
	UsedBy  []string  `json:"used_by,omitempty"`  // services
	OneOffs []string  `json:"one_offs,omitempty"` // the IDs of the one-off jobs that use it
	Lost    bool      `json:"lost,omitempty"`     // its agent is unreachable or gone
	Created time.Time `json:"created,omitzero"`
	// UsedBytes is what it took on disk at the time Measured, which may be some minutes ago. It is not set if that is unknown.
	UsedBytes *int64    `json:"used_bytes,omitempty"`
	Measured  time.Time `json:"measured,omitzero"`
	// Pinned means that the volume does not move when its agent is drained.
	Pinned    bool      `json:"pinned,omitempty"`
	Transfer  *Transfer `json:"transfer,omitempty"`   // the active one, with at most 20 entries of each list of texts
	OldCopies []OldCopy `json:"old_copies,omitempty"` // the oldest first
	// External means that the project has declared the volume external. `mezzo down --volumes` keeps it.
	External bool `json:"external,omitempty"`
	// Owned means that the project has created the volume, and that its latest file declares it as its own. Only such a volume
	// goes with `mezzo down --volumes`.
	Owned bool `json:"owned,omitempty"`
	// Directory is the relative directory that it stands for, such as "./data". `mezzo down --volumes` keeps such a volume.
	Directory string `json:"directory,omitempty"`

	// Data is the identity of its data.
	Data volumes.Identity `json:"data,omitzero"`
	// Aliases has the volume's former names, which requests must not use. StoredName is set if there are any. It is the volume's first
	// name, under which its agent stores it.
	Aliases    []string `json:"aliases,omitempty"`
	StoredName string   `json:"stored_name,omitempty"`
	// Claims has the mounts that get it, at most 20. Writers has the services that may write to it together, as PROJECT/SERVICE.
	Claims  []VolumeClaim `json:"claims,omitempty"`
	Writers []string      `json:"writers,omitempty"`

	Protection Protection `json:"protection,omitzero"`
}

// SetAside begins the message of a service whose stored spec exceeds a bound of this release.
const SetAside = "set aside: "
