// Package services defines the JSON with which clients deploy and watch services and jobs. The
// package client sends it, and docs/reference/api.md describes it for other languages.
//
// A team has projects, such as one Compose file each, and a project has
// services, jobs and volumes. Each change of a service's description is a new version, and each submission that
// changes something is a new release of its project.
//
// Times are RFC 3339. Clients must ignore fields and states that they don't know.
//
//mezzo:pure package
package services

// The paths of the API, at every master. A follower redirects to the leader.
const (
	Path              = "/services"                // GET ?Scope, optionally with tasks=false, slot=N or max_tasks=N: Status
	PlanPath          = "/services/plan"           // POST Submission: Plan; changes nothing
	SubmitPath        = "/services/submit"         // POST Submission: Plan
	CommandPath       = "/services/command"        // POST Command: Plan
	CommandsPath      = "/services/commands"       // GET ?Scope with project: Commands
	VerdictPath       = "/services/verdict"        // POST Wait: Verdict; changes nothing
	VersionsPath      = "/services/versions"       // GET ?Scope with project and service: Versions
	ReleasesPath      = "/services/releases"       // GET ?Scope: Releases
	RunsPath          = "/services/runs"           // GET ?Scope: Runs
	FailuresPath      = "/services/failures"       // GET ?Scope: Failures
	OwnersPath        = "/services/owners"         // GET ?project&data&service&job&volume&site: Owners
	OversizedPath     = "/services/oversized"      // GET ?team: OversizedList
	VolumesPath       = "/services/volumes"        // GET ?Scope: Volumes
	DrainPath         = "/services/drain"          // GET ?agent=ID for each agent, optionally with grace=30s: DrainPlan; changes nothing
	DrainProgressPath = "/services/drain/progress" // GET ?agent=ID, once for each agent: DrainProgress
	EventsPath        = "/services/events"         // GET ?Scope&after=ID: one Event on each line, without end; ?Scope&last=N: Events
	WatchPath         = "/services/watch"          // GET ?team: one TeamUpdate on each line, without end
	TraefikPath       = "/services/traefik"        // GET ?Scope: the configuration for Traefik's HTTP provider
	PrometheusPath    = "/services/prometheus"     // GET ?Scope: the targets for Prometheus's http_sd
	MetricsPath       = "/services/metrics"        // GET ?Scope: the state of each service, as metrics for Prometheus

	SnapshotsPath       = "/services/snapshots"         // GET ?team, optionally with volume=NAME: Catalogue
	SnapshotCommandPath = "/services/snapshots/command" // POST SnapshotCommand: Catalogue, with the command's volumes

	OneOffPath        = "/services/one-offs"          // GET ?Scope&id=ID: OneOff
	OneOffSubmitPath  = "/services/one-offs/submit"   // POST OneOffSubmission: OneOff
	OneOffKillPath    = "/services/one-offs/kill"     // POST OneOffKill: OneOff
	OneOffChangePath  = "/services/one-offs/change"   // POST OneOffChange: OneOff
	OneOffQueuePath   = "/services/one-offs/queue"    // GET ?team, optionally with array=ID and each=N: Queue
	QueueDefaultsPath = "/services/one-offs/defaults" // POST QueueDefaults: QueueDefaults
	OneOffRetryPath   = "/services/one-offs/retry"    // POST OneOffRetry: Retried
	OneOffHistoryPath = "/services/one-offs/history"  // GET ?team, optionally with name, user, failed, since and limit: JobHistory
	OneOffEndsPath    = "/services/one-offs/ends"     // GET ?team&id=ID, optionally with from=INDEX: ArrayEnds
	OneOffNextPath    = "/services/one-offs/next"     // GET ?team&id=ID: NextSteps
	OneOffWatchPath   = "/services/one-offs/watch"    // GET ?Scope&id=ID, optionally with attach=true: lines of OneOffUpdate

	OneOffKillPlanPath = "/services/one-offs/kill/plan" // GET ?team&id=ID: KillPlan; changes nothing
	OneOffQueuesPath   = "/services/one-offs/queues"    // GET ?team: Queues
	OneOffSearchPath   = "/services/one-offs/search"    // GET ?team&q=WORDS, optionally with limit=N: FoundJobs
)

// MaxRequestBytes limits the body of a request.
const MaxRequestBytes = 4 << 20
