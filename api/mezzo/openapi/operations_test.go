package openapi

// operation is one method of one path.
type operation struct {
	id      string // its name in a generated client
	route   string // "METHOD /path"
	summary string
	// parameters has their keys in the table below, separated by spaces. "!" marks one that is required. "Scope" stands
	// for the fields of services.Scope. Those of a view come from package gateway/views.
	parameters string
	// request and answer have the forms of a body, separated by " | ". A form is a Go type for JSON, "lines TYPE" for a
	// stream with JSON on each line, "form NAME" for a form with one field, or a media type.
	request, answer string
	flags           flags
}

type flags uint8

const (
	public    flags = 1 << iota // needs no login
	atAgent                     // only agents serve it
	relayed                     // with atAgent: masters serve it too, below /relay/{agent}
	oci                         // refuses as a registry does
	accepted                    // the status of a success is 202
	noContent                   // the status of a success is 204
	webSocket                   // the status of a success is 101
)

// operations lists mezzo's own API, by tag.
var operations = map[string][]operation{
	"services": {
		{"get_status", "GET /services", "Get the state of projects, services and jobs", "Scope tasks slot max_tasks", "", "services.Status", 0},
		{"plan", "POST /services/plan", "Find out what a submission would change", "", "services.Submission", "services.Plan", 0},
		{"submit", "POST /services/submit", "Set the desired state of a project", "", "services.Submission", "services.Plan", 0},
		{"command", "POST /services/command", "Scale, restart, roll back or remove services", "", "services.Command", "services.Plan", 0},
		{"list_commands", "GET /services/commands", "List the commands that a project or a service would accept", "Scope", "",
			"services.Commands", 0},
		{"get_verdict", "POST /services/verdict", "Find out whether a change has succeeded", "", "services.Wait", "services.Verdict", 0},
		{"list_versions", "GET /services/versions", "List the versions of one service", "Scope against", "", "services.Versions", 0},
		{"list_releases", "GET /services/releases", "List the releases of projects", "Scope", "", "services.Releases", 0},
		{"list_failures", "GET /services/failures", "List the last failures of services, with their output", "Scope", "", "services.Failures", 0},
		{"list_oversized", "GET /services/oversized", "List the services and jobs that reserve far more than they use", "team", "",
			"services.OversizedList", 0},
		{"list_runs", "GET /services/runs", "List the runs of jobs", "Scope", "", "services.Runs", 0},
		{"list_project_volumes", "GET /services/volumes", "List the volumes of projects", "Scope stored_on", "", "services.Volumes", 0},
		{"list_snapshots", "GET /services/snapshots", "List the policies and snapshots of a team's volumes", "team snapshots.volume", "",
			"services.Catalogue", 0},
		{"command_snapshots", "POST /services/snapshots/command", "Protect volumes, or take, verify, find or delete snapshots", "",
			"services.SnapshotCommand", "services.Catalogue", 0},
		{"list_transfers", "GET /services/transfers", "List the moves and restores of volumes", "Scope id", "", "services.Transfers", 0},
		{"start_transfer", "POST /services/transfers/start", "Move or restore volumes, or recover a lost machine", "",
			"services.TransferRequest", "services.Transfers", 0},
		{"cancel_transfer", "POST /services/transfers/cancel", "Cancel a move or a restore", "",
			"services.TransferCancel", "services.Transfers", 0},
		{"plan_drain", "GET /services/drain", "Find out what a drain would move and stop", "drain.agent! grace job_deadline", "",
			"services.DrainPlan", 0},
		{"get_drain_progress", "GET /services/drain/progress", "Count the volumes that are still on drained agents", "drain.agent! results_on", "",
			"services.DrainProgress", 0},
		{"submit_one_off", "POST /services/one-offs/submit", "Run a task once", "", "services.OneOffSubmission", "services.OneOff", 0},
		{"kill_one_off", "POST /services/one-offs/kill", "End a one-off job permanently", "", "services.OneOffKill", "services.OneOff", 0},
		{"plan_one_off_kill", "GET /services/one-offs/kill/plan", "Find out what the kill of a one-off job would end", "id! team", "",
			"services.KillPlan", 0},
		{"list_queues", "GET /services/one-offs/queues", "List the first jobs of each team's queue", "team", "", "services.Queues", 0},
		{"search_one_offs", "GET /services/one-offs/search", "Find one-off jobs by parts of their names or IDs", "q! team limit", "",
			"services.FoundJobs", 0},
		{"change_one_off", "POST /services/one-offs/change", "Hold, release or change a one-off job that waits", "",
			"services.OneOffChange", "services.OneOff", 0},
		{"get_one_off", "GET /services/one-offs", "Get the state of a one-off job", "id! team or_name submitted_since", "", "services.OneOff", 0},
		{"retry_one_off", "POST /services/one-offs/retry", "Run what has failed of a one-off job again", "", "services.OneOffRetry",
			"services.Retried", 0},
		{"set_queue_defaults", "POST /services/one-offs/defaults", "Set the defaults of a team's new one-off jobs", "", "services.QueueDefaults",
			"services.QueueDefaults", 0},
		{"get_job_history", "GET /services/one-offs/history", "List the one-off jobs that have ended",
			"team job.name job.user job.failed job.since limit", "", "services.JobHistory", 0},
		{"get_queue", "GET /services/one-offs/queue", "List the one-off jobs that wait or run", "team array array.each", "", "services.Queue", 0},
		{"get_array_ends", "GET /services/one-offs/ends", "List how and where the elements of an array have ended", "id! team array.from", "",
			"services.ArrayEnds", 0},
		{"get_next_steps", "GET /services/one-offs/next", "List the commands that would help with a job's failures or lost results", "id! team", "",
			"services.NextSteps", 0},
		{"watch_one_off", "GET /services/one-offs/watch", "Follow a one-off job, or with the ID * all of them", "id! team attach prefix", "",
			"lines services.OneOffUpdate", 0},
		{"get_events", "GET /services/events", "Follow the events of services, or list the latest ones", "Scope after last event.kind", "",
			"services.Events | lines services.Event", 0},
		{"watch_team", "GET /services/watch", "Learn when the services, jobs or volumes of a team may have changed", "team", "",
			"lines services.TeamUpdate", 0},
		{"list_sites", "GET /sites", "List the host names of sites, with their certificates and requests", "team", "", "sites.List", 0},
		{"release_site", "POST /sites/release", "Free a reserved host name for other teams", "", "sites.Release", "sites.Release", 0},
		{"upload_site_certificate", "POST /sites/certificate", "Store or remove a team's own certificate for a host name", "",
			"sites.Upload", "sites.List", 0},
		{"get_site_log", "GET /sites/log", "Get the requests and errors that one agent has logged for a site",
			"team site.name! site.agent! site.errors site.since site.last site.after", "", "sites.Log", 0},
		{"get_local_authority", "GET /sites/authority", "Get the root certificate for names below .localhost", "", "", "sites.Authority", 0},
		{"export_traefik", "GET /services/traefik", "Get the configuration for Traefik's HTTP provider", "Scope servers", "",
			"map[string]any", 0},
		{"export_prometheus", "GET /services/prometheus", "Get the targets for Prometheus's http_sd", "Scope", "", "[]export.Targets", 0},
		{"list_scrape_targets", "GET /services/scrape-targets", "List the replicas that Prometheus can scrape through agents or masters",
			"team scrape.via", "", "[]export.Targets", 0},
		{"scrape_replica", "GET /services/scrape", "Get the metrics of a replica, wherever it runs", ofReplica, "", "text/plain", 0},
		{"export_metrics", "GET /services/metrics", "Get the state of services as metrics for Prometheus", "Scope", "", "text/plain", 0},
	},
	"views": {
		view("me", "Get who the caller is, and what it may do", "views.Caller"),
		view("overview", "Get counts, and allocated beside used resources", "views.Overview"),
		view("attention", "List what needs attention", "views.Attention"),
		view("search", "Find objects of all kinds", "views.Search"),
		view("map", "Get a few bytes about each agent", "views.Map"),
		view("map/layout", "Get the names of the agents on the map", "views.MapLayout"),
		view("tasks", "List tasks", "views.List[views.Task]"),
		view("lookup", "Find the task that a person means by a name", "views.Lookup"),
		view("executors", "List executors", "views.List[views.Executor]"),
		view("agents", "List agents", "views.List[views.Agent]"),
		view("frameworks", "List frameworks", "views.List[views.Framework]"),
		view("roles", "List roles", "views.List[views.Role]"),
		view("volumes", "List volumes", "views.List[views.Volume]"),
		view("masters", "List masters", "views.List[views.Master]"),
		view("services", "List what the tasks of each service use", "views.List[views.ServiceUsage]"),
		view("task", "Get one task", "views.TaskDetail"),
		view("agent", "Get one agent", "views.AgentDetail"),
		view("framework", "Get one framework", "views.FrameworkDetail"),
		view("role", "Get one role", "views.RoleDetail"),
		view("quota-plan", "Find out whether a new quota would be accepted", "views.QuotaPlan"),
		view("explain", "Explain why a framework gets no offers", "views.Explanation"),
		view("history", "Get the last hour of usage", "views.History"),
		view("shares", "Get the history of the largest roles", "views.Shares"),
		{"watch_views", "GET /views/watch", "Follow the answers to several requests", "get have", "", "lines views.Update", 0},
	},
	"accounts": {
		{"whoami", "GET /whoami", "Get the caller's account and teams", "", "", "accounts.Identity", 0},
		{"list_users", "GET /users", "List accounts", "", "", "accounts.Users", 0},
		{"change_user", "POST /users", "Add, change, lock or remove an account", "", "accounts.UserChange", "accounts.Secret", 0},
		{"list_teams", "GET /teams", "List teams, with their members", "", "", "accounts.Teams", 0},
		{"change_team", "POST /teams", "Add or remove a team, or change its members", "", "accounts.TeamChange", "accounts.Team", 0},
		{"change_password", "POST /password", "Replace the secret of an account", "", "accounts.PasswordChange", "accounts.Secret", 0},
		{"list_rules", "GET /acls", "List the rules", "", "", "accounts.Rules", 0},
		{"change_rules", "POST /acls", "Add or remove rules", "", "accounts.RuleChange", "accounts.RuleAnswer", 0},
		{"try_changes", "POST /trial", "Find out what changes of accounts, teams and rules would do", "", "accounts.Trial",
			"accounts.TrialResult", 0},
		{"test_rules", "POST /acls/test", "Ask whether an account may do something", "", "accounts.Question", "accounts.Answer", 0},
	},
	"login": {
		{"login", "POST /login", "Exchange a secret or a certificate for a token", "", "", "accounts.Token", 0},
		{"login_at_agent", "POST /login/agent", "Get a token that only one agent accepts", "login.host! port login.agent", "", "accounts.Token", 0},
		{"get_provider", "GET /login/oidc", "Get the provider of single sign-on", "", "", "openid.Client", public},
		{"login_with_id_token", "POST /login/oidc", "Exchange an ID token for a token", "", "form id_token", "accounts.Token", public},
		{"get_session", "GET /session", "Get the browser's session, and the ways to log in", "", "", "web.Session", public},
		{"begin_session", "POST /session", "Begin a browser's session", "", "web.Login", "web.Session", public},
		{"end_session", "DELETE /session", "End a browser's session", "", "", "", noContent},
		{"begin_sign_on", "POST /session/sso", "Begin a browser's single sign-on", "", "web.Login", "web.SignOn", public},
		{"get_ticket", "POST /session/ticket", "Get a ticket that passes the caller's session to a browser", "", "", "web.Ticket", 0},
	},
	"cluster": {
		{"discover", "GET /cluster", "Get the masters and their CA certificates", "", "", "discovery.Cluster", public},
		{"get_description", "GET /openapi.json", "Get this description", "", "", "map[string]any", public},
		{"get_network", "GET /network", "List the subnets, addresses and ports of the cluster network", "", "", "routes.Listing", 0},
		{"get_limits", "GET /limits", "List what accounts use of the limits of the masters", "", "", "ledger.Report", 0},
		{"get_daily_usage", "GET /daily-usage", "Get what teams have reserved and used on each day", "usage.from usage.to usage.for_team usage.format",
			"", "dailyusage.Report | text/csv", 0},
		{"get_audit", "GET /audit", "List the newest entries of the audit trail",
			"audit.for_team audit.account audit.verb audit.kind audit.object audit.outcome audit.since audit.before audit.limit", "", "audit.Page", 0},
		{"get_framework_state", "GET /framework-state", "Get the state that the caller's framework has stored", "", "",
			"frameworkstate.State", 0},
		{"put_framework_state", "PUT /framework-state", "Replace that state, unless it has changed", "", "frameworkstate.State",
			"frameworkstate.State", 0},
		{"list_webhooks", "GET /webhooks", "List a team's webhooks, without their addresses", "team", "", "webhooks.List", 0},
		{"add_webhook", "POST /webhooks", "Give a team a webhook, if its test succeeds", "", "webhooks.Addition", "webhooks.Webhook", 0},
		{"test_webhook", "POST /webhooks/test", "Send a test to a webhook", "", "webhooks.Selection", "webhooks.List", 0},
		{"compare_webhook", "POST /webhooks/compare", "Find out whether a webhook has an address", "", "webhooks.Addition",
			"webhooks.Comparison", 0},
		{"adopt_webhook", "POST /webhooks/adopt", "Take over a webhook", "", "webhooks.Selection", "webhooks.List", 0},
		{"remove_webhook", "POST /webhooks/remove", "Remove a webhook", "", "webhooks.Selection", "webhooks.List", 0},
		{"get_replicas", "GET /log/status", "List the replicas of the masters' log", "", "", "[]masterlog.ReplicaStatus", 0},
		{"change_voters", "POST /log/members", "Add or remove one voter of the masters' log", "add remove", "", "", 0},
		{"plan_machine_removal", "GET /machines/removal", "Find out what the removal of a dead machine would remove and lose",
			"machine! keep_master", "", "machines.Plan", 0},
		{"remove_machine", "POST /machines/removal", "Remove a dead machine, with its master and its certificates",
			"machine! keep_master lose_snapshots lose_results if_tag", "", "machines.Plan", 0},
		{"take_unencrypted_backup", "POST /backup", "Download a backup, with all keys and secrets in clear text", "", "",
			"application/x-tar", 0},
		{"get_restore", "GET /backup/status", "Find out whether the cluster is paused after a restore", "", "", "backup.Status", 0},
		{"resume", "POST /backup/resume", "End the pause after a restore", "force dry_run let_in", "", "backup.Status", 0},
		{"get_repository", "GET /repository", "Find out where snapshots go", "", "", "repository.Status", 0},
		{"change_repository", "POST /repository", "Change where snapshots go, their key, or the schedule of backups", "",
			"repository.Change", "repository.Status", 0},
		{"compare_repository", "POST /repository/compare", "Find out whether the bucket has a setting, or could get it", "",
			"repository.Setting", "repository.Comparison", 0},
		{"get_repository_key", "POST /repository/key", "Get the key for snapshots", "", "repository.KeyRequest", "repository.Keys", 0},
	},
	"uploads": {
		{"list_uploads", "GET /v2/_uploads", "List uploaded images and bundles", "", "", "uploads.List", oci},
		{"remove_upload", "DELETE /v2/{repository}/manifests/{reference}", "Remove an upload, unless a service needs its tag", "upload.force", "",
			"uploads.Removed", oci | accepted},
	},
	"agents": {
		{"get_log", "GET /task/log", "Read or follow a task's output",
			ofTask + "stream tail lines log.since log.cursor follow times bytes log.raw download", "",
			"lines web.LogEvent | application/octet-stream", atAgent | relayed},
		{"list_files", "GET /task/files", "List a directory of a task", ofTask + "path", "", "web.Files", atAgent | relayed},
		{"get_file", "GET /task/file", "Download a file of a task", ofTask + "path!", "", "application/octet-stream", atAgent | relayed},
		{"list_container_files", "GET /task/container/files", "List a directory, or describe a file, in the container of a running task",
			ofTask + "path", "", "web.Files", atAgent | relayed},
		{"get_container_file", "GET /task/container/file", "Download a file from the container of a running task", ofTask + "path!", "",
			"application/octet-stream", atAgent | relayed},
		{"get_archive", "GET /task/archive", "Download a file or a directory of a task as a tar archive", ofTask + "path", "",
			"application/octet-stream", atAgent | relayed},
		{"get_results", "GET /task/results", "Download complete results of a job's task as a tar archive", ofTask + "path results.check", "",
			"application/octet-stream", atAgent | relayed},
		{"get_replica_metrics", "GET /task/metrics", "Get the metrics of a replica on this agent", ofReplica, "", "text/plain", atAgent | relayed},
		{"open_terminal", "GET /task/terminal", "Run a program with a terminal in a task, over a WebSocket: see docs/reference/api.md",
			ofTask + "command columns rows", "", "", atAgent | relayed | webSocket},
		{"open_stream", "GET /task/stream", "Exchange a task's stdin, stdout and stderr, over a WebSocket: see docs/reference/api.md",
			ofTask, "", "", atAgent | relayed | webSocket},
		{"start_exec", "POST /task/exec", "Start a command with a stream in a task: see docs/reference/api.md", "exec.input",
			"application/x-protobuf", "", atAgent | relayed},
		{"open_exec", "GET /task/exec", "Exchange that command's stdin, stdout and stderr, over a WebSocket", "", "", "",
			atAgent | relayed | webSocket},
		{"export_volume", "GET /volumes/archive", "Download a volume as a .tar.gz", ofVolume + "live", "", "application/gzip", atAgent},
		{"import_volume", "PUT /volumes/archive", "Create a volume from a .tar.gz", ofVolume, "application/gzip", "", atAgent},
	},
	"debug": {
		{"get_facts", "GET /debug/facts", "Examine the machine of a master or an agent", "", "", "doctor.Machine", 0},
		{"get_edits", "GET /debug/edits", "List the settings that a master or an agent has not loaded", "", "", "doctor.Edits", 0},
		{"probe", "POST /debug/probe", "Connect from a master or an agent to each host:port", "", "[]string", "[]doctor.Path", 0},
		{"try_tunnel", "POST /debug/tunnel", "Try the tunnel between agents", "", "doctor.TrialStep", "doctor.TrialResult", atAgent | relayed},
		{"get_daemon_log", "GET /debug/log", "Get the end of the log of a master or an agent", "", "", "text/plain", 0},
		{"get_profile", "GET /debug/pprof/{profile}", "Get a profile of a master or an agent", "seconds debug", "",
			"application/octet-stream | text/plain", 0},
	},
}

const (
	ofReplica = "team! project! service! replica!"
	ofTask    = "framework! task! "
	ofVolume  = "volume.name! volume.role! volume.principal kind "
)

// parameter describes a parameter of the query or the path. Its type is as in a form of a body, or lists its values.
type parameter struct{ typ, text string }

// parameters has all parameters. A key may have a prefix with a dot, to tell it from another one with the same name.
var parameters = map[string]parameter{
	"tasks":          {"bool", "false leaves out the tasks of each service"},
	"audit.for_team": {"string", "only the entries of this team"},
	"audit.account":  {"string", "only those of this account"},
	"audit.verb":     {"string", "only this verb, such as exec"},
	"audit.kind":     {"string", "only this kind of object, such as quota"},
	"audit.object":   {"string", "only this object; a project includes its services"},
	"audit.outcome":  {"ok | allowed | denied | failed", "only this outcome"},
	"audit.since":    {"string", "only entries since this time, in RFC 3339"},
	"audit.before":   {"string", "only entries before this time, or the next of a page"},
	"audit.limit":    {"int", "the most entries, from 1 to 10000; the default is 100"},
	"usage.from":     {"string", "the first day, such as 2026-11-01, in UTC; by default the report has 30 days"},
	"usage.to":       {"string", "the last day; by default today"},
	"usage.for_team": {"string", "only this team; by default all that the caller may see"},
	"usage.format":   {"json | csv", "the format of the answer; the default is json"},

	"replica":    {"int", "the number of a replica"},
	"scrape.via": {"string", "leader, or the HOST:PORT of a master, to scrape through it; by default targets are at their agents"},
	"slot":       {"int", "only the tasks of the replica with this number"},
	"max_tasks":  {"int", "at most this many tasks of each service; ready ones are preferred, and then running ones"},
	"against":    {"uint64", "the version to compare each one with; the default is the one that had last worked before it"},
	"after":      {"string", "the ID of the last event that the caller has seen"},
	"last":       {"int", "answer with this many of the latest events, instead of a stream"},
	"event.kind": {"string", "only events of this kind, such as change"},
	"array.each": {"int", "list at most this many failed, running, waiting and succeeded elements each"},
	"array":      {"string", "the ID of an array, to list its elements"},
	"array.from": {"int", "begin at this index; the previous answer has it as next"},
	"attach":     {"bool", "keep an attached job alive"},
	"servers":    {"names | tasks", "whether a server is the name of a service, which is the default, or each ready task"},

	"drain.agent":  {"[]string", "the ID of each agent to drain"},
	"job_deadline": {"string", "how long the drain lets jobs finish, such as 1h"},
	"grace":        {"string", "the drain's max_grace_period, such as 30s"},

	"site.name":   {"string", "the site's host name"},
	"site.agent":  {"string", "the agent_id of one of the proxies in GET /sites"},
	"site.errors": {"bool", "only the errors of the proxy"},
	"site.since":  {"time", "leave out the entries before this time"},
	"site.last":   {"int", "only this many of the newest entries"},
	"site.after":  {"string", "the field next of an earlier answer, to get only newer entries"},

	"job.name":        {"string", "only the jobs with this name"},
	"job.user":        {"string", "only the jobs that this account has submitted"},
	"job.failed":      {"bool", "only the jobs that have not succeeded"},
	"job.since":       {"time", "leave out the jobs that ended before this time"},
	"or_name":         {"bool", "id may also be [USER/]NAME[.INDEX]; the status is 409 if several jobs with that name wait or run"},
	"submitted_since": {"time", "answer with 409 instead of 404 if a job that was submitted since this time may have been forgotten"},

	"q":             {"string", "words that must all occur in an item's names, IDs or state"},
	"state":         {"string", "states, separated by commas"},
	"sort":          {"string", "the key to sort by, as docs/reference/api.md lists them; a leading - puts the largest first"},
	"limit":         {"int", "the most items in the answer, from 1 to 1000"},
	"cursor":        {"string", "the field next of the previous page"},
	"current":       {"bool", "wait until the answer has all changes that were made before the request"},
	"id":            {"string", "the ID of the object; of a role, its name"},
	"ref":           {"string", "a name, an ID, or the beginning of an ID, as a person would type it"},
	"name":          {"string", "the exact name"},
	"prefix":        {"string", "the beginning of an ID or a name"},
	"agent":         {"string", "the ID of an agent"},
	"host":          {"string", "the host name of an agent"},
	"framework":     {"string", "the ID of a framework"},
	"task":          {"string", "the ID of a task"},
	"team":          {"string", "the name of a team"},
	"role":          {"string", "the name of a role"},
	"principal":     {"string", "the name of a principal"},
	"project":       {"string", "the name of a project"},
	"service":       {"string", "the name of a service or job"},
	"fold":          {"bool", "list the running elements of each array as one item"},
	"teams":         {"bool", "add the teams that use nothing, and leave out the role * unless there is a Mesos framework"},
	"guarantees":    {"string", "all guarantees of the new quota, such as cpus:2;mem:512"},
	"limits":        {"string", "all limits of the new quota, in the same form"},
	"external":      {"bool", "leave out the frameworks of mezzo's own scheduler"},
	"for_team":      {"string", "leave out what belongs to other teams, but keep what belongs to no team"},
	"archive":       {"bool", "ask the agents for their records of ended tasks"},
	"since":         {"time", "leave out the tasks that ended before this time"},
	"records_since": {"time", "add the agents' records of the tasks that ended since this time"},
	"get":           {"[]string", "a request to follow, such as tasks?state=bad; at most 16"},
	"have":          {"[]string", "the tag of an answer that the caller has already"},

	"login.agent": {"string", "the agent's ID; with it, the token is not valid for another agent that claims the same address"},
	"login.host":  {"string", "the name or address under which the caller reaches the agent"},
	"port":        {"uint16", "the agent's port; needed only if several agents share the host"},
	"add":         {"string", "host:port of the master to add"},
	"remove":      {"string", "host:port of the master to remove"},
	"force":       {"bool", "end the pause although the review has obstacles"},
	"let_in":      {"bool", "unlock the accounts that the restore has locked"},
	"dry_run":     {"bool", "only review the cluster"},
	"repository":  {"string", "the name of the image or bundle"},
	"reference":   {"string", "a tag, or a digest to remove all its tags"},

	"upload.force":   {"bool", "remove it although a service needs it"},
	"machine":        {"string", "a host name, an IP address, the address of a master, or the whole ID of an agent"},
	"keep_master":    {"bool", "remove only the agent, because the machine stays a master"},
	"lose_snapshots": {"bool", "remove the machine although it has the only copy of some snapshots"},
	"lose_results":   {"bool", "remove the machine although it keeps the results of jobs"},
	"results_on":     {"[]string", "list only the results of jobs that the agents, or the machines with these host names, keep"},
	"stored_on":      {"string", "list only the names of the volumes that have snapshots on the agent with this ID; may be repeated"},
	"if_tag":         {"string", "answer with 409 unless the plan still has this tag"},

	"stream":           {"stdout | stderr", "the default is both"},
	"tail":             {"string", "how many bytes of the earlier output to send at most, or all; the default is 65536, or all with lines or since"},
	"lines":            {"int", "how many lines of the earlier output to send at most"},
	"log.since":        {"string", "leave out the lines that arrived before this time, in the format of RFC 3339"},
	"bytes":            {"bool", "send the exact output in data, as Base64, instead of text"},
	"log.raw":          {"bool", "send the output of each event after its line, as length bytes, instead of in text or data; not on a WebSocket"},
	"log.cursor":       {"string", "continue after the event that had this cursor"},
	"follow":           {"bool", "send new output until the task ends"},
	"times":            {"bool", "add the time of each line"},
	"download":         {"bool", "send all bytes of one stream, instead of JSON"},
	"results.check":    {"bool", "only check that the results are complete, and send no archive"},
	"path":             {"string", "a path in the task's working directory"},
	"command":          {"[]string", "the program, and each argument; the default is bash, or else sh"},
	"columns":          {"uint16", "the width of the terminal, in characters"},
	"rows":             {"uint16", "the height of the terminal, in characters"},
	"exec.input":       {"bool", "the client sends stdin"},
	"snapshots.volume": {"string", "the name of a volume; the default is all"},
	"volume.name":      {"string", "the name of the volume"},
	"volume.role":      {"string", "the role that owns the volume"},
	"volume.principal": {"string", "the principal that owns the volume"},
	"kind":             {"persistent | named", "the default is a named volume"},
	"live":             {"bool", "read the volume although tasks use it"},

	"profile": {"profile | heap | allocs | goroutine", "the kind of profile; profile is that of the CPU"},
	"seconds": {"int", "the length of a CPU profile"},
	"debug":   {"int", "1 asks for text instead of pprof's format"},
}

const introduction = `mezzo's own API. Mesos's API, at /api/v1 and its older paths, has protobuf files instead.

Every master takes every request. A follower redirects most of them to the leader with the status 307, so a client must send
its credentials there too. With the header Mezzo-Key, whose value may be "none", the follower forwards the request instead.

Projects, volumes, secrets and uploads belong to a team. A request names it in the header Mezzo-Team, or in its field or
parameter team. The default is the caller's only team, or else the team default.

A refusal has a status of 400 or more, and lists its problems. After a 503 with the header Retry-After, nothing has changed.
Clients must ignore fields and values that they don't know.`

var securitySchemes = object{
	"secret": object{"type": "http", "scheme": "basic", "description": "The name of an account, and its secret."},
	"token":  object{"type": "http", "scheme": "bearer", "description": "A token from /login; for an agent, from /login/agent."},
	"certificate": object{
		"type": "mutualTLS", "description": "A client certificate from the site's CA, for an account that allows it.",
	},
	"session": object{
		"type": "apiKey", "in": "header", "name": "Mezzo-Key",
		"description": "The key of a browser's session. It counts only together with the cookie from POST /session.",
	},
}
