package access

import (
	"maps"
	"slices"

	"mezzo/api/wire/grant"
	"mezzo/api/wire/reach"
)

// Action is an operation that a caller can be allowed or denied. Its value is the key under which an
// ACL file lists the rules for it. A new Action must also be added to the kinds table below, or it
// is always denied.
type Action string

// The actions that Mesos defines, grouped by the type of object that they apply to.
const (
	// Objects are roles.
	RegisterFrameworks Action = "register_frameworks"
	ReserveResources   Action = "reserve_resources"
	CreateVolumes      Action = "create_volumes"
	ResizeVolumes      Action = "resize_volumes"
	GetQuotas          Action = "get_quotas"
	UpdateQuotas       Action = "update_quotas"
	UpdateWeights      Action = "update_weights"
	ViewRoles          Action = "view_roles"
	CreateBlockDisks   Action = "create_block_disks"
	DestroyBlockDisks  Action = "destroy_block_disks"
	CreateMountDisks   Action = "create_mount_disks"
	DestroyMountDisks  Action = "destroy_mount_disks"
	DestroyRawDisks    Action = "destroy_raw_disks"

	// Objects are principals: the one that created the framework, reservation or volume.
	TeardownFrameworks Action = "teardown_frameworks"
	UnreserveResources Action = "unreserve_resources"
	DestroyVolumes     Action = "destroy_volumes"

	// Objects are the operating system users that the processes run as.
	RunTasks                          Action = "run_tasks"
	ViewFrameworks                    Action = "view_frameworks"
	ViewTasks                         Action = "view_tasks"
	ViewExecutors                     Action = "view_executors"
	ViewContainers                    Action = "view_containers"
	AccessSandboxes                   Action = "access_sandboxes"
	LaunchNestedContainersAsUser      Action = "launch_nested_containers_as_user"
	LaunchNestedContainersUnderParent Action = "launch_nested_containers_under_parent_with_user"
	LaunchNestedSessionsAsUser        Action = "launch_nested_container_sessions_as_user"
	LaunchNestedSessionsUnderParent   Action = "launch_nested_container_sessions_under_parent_with_user"
	KillNestedContainers              Action = "kill_nested_containers"
	WaitNestedContainers              Action = "wait_nested_containers"
	RemoveNestedContainers            Action = "remove_nested_containers"
	AttachContainersInput             Action = "attach_containers_input"
	AttachContainersOutput            Action = "attach_containers_output"
	LaunchStandaloneContainers        Action = "launch_standalone_containers"
	KillStandaloneContainers          Action = "kill_standalone_containers"
	WaitStandaloneContainers          Action = "wait_standalone_containers"
	RemoveStandaloneContainers        Action = "remove_standalone_containers"
	ViewStandaloneContainers          Action = "view_standalone_containers"

	// Objects are agents, machines and other parts of the cluster. Mesos looks only at the
	// caller; in mezzo a rule may also name specific objects.
	RegisterAgents                Action = "register_agents"
	DrainAgents                   Action = "drain_agents"
	DeactivateAgents              Action = "deactivate_agents"
	ReactivateAgents              Action = "reactivate_agents"
	MarkAgentsGone                Action = "mark_agents_gone"
	GetMaintenanceSchedules       Action = "get_maintenance_schedules"
	UpdateMaintenanceSchedules    Action = "update_maintenance_schedules"
	StartMaintenances             Action = "start_maintenances"
	StopMaintenances              Action = "stop_maintenances"
	GetMaintenanceStatuses        Action = "get_maintenance_statuses"
	GetEndpoints                  Action = "get_endpoints"
	AccessMesosLogs               Action = "access_mesos_logs"
	ViewFlags                     Action = "view_flags"
	SetLogLevel                   Action = "set_log_level"
	PruneImages                   Action = "prune_images"
	ViewResourceProviders         Action = "view_resource_providers"
	ModifyResourceProviderConfigs Action = "modify_resource_provider_configs"
	MarkResourceProvidersGone     Action = "mark_resource_providers_gone"
)

// ManageAuthority allows a caller to see and change which machines belong to the cluster. Mesos has no such action.
const ManageAuthority Action = "manage_authority"

// Diagnose allows a caller to read the profiles, recent log and machine facts of masters and agents, and to make them
// probe the network. It has no particular objects. Mesos has no such action.
const Diagnose Action = "diagnose_machines"

// ManageAccess allows a caller to see and change all logins and rules, and so to gain every other
// permission. It has no particular objects. Mesos has no such action.
const ManageAccess Action = "manage_access"

// UseVolumes allows a framework to mount or resize persistent volumes. Its objects are the principals that created
// them. Mesos has no such action.
const UseVolumes Action = "use_volumes"

// PublishPorts allows a task to publish ports of the agents' machines. Its objects are port numbers. Mesos has no such action.
const PublishPorts Action = "publish_ports"

// PublishHosts allows a caller to claim host names of sites for a team. Its objects are names, and patterns such as *.example.com. A rule
// for a team applies to all who deploy for that team. Mesos has no such action.
const PublishHosts Action = "publish_hosts"

// UseHost allows a task to access parts of its agent's machine. Its objects are the Host constants. Mesos has no such action.
const UseHost Action = "use_host"

// ReachAddresses allows the tasks of a team or a framework's login to connect to addresses outside the cluster network.
// Package reach describes its objects. Mesos has no such action.
const ReachAddresses Action = reach.Action

// Actions on the secrets of tasks; Mesos has none of them. Their objects are PRINCIPAL/NAME, and "ann/%" stands
// for all secrets of ann. The principal of the team shop is team:shop.
const (
	PutSecrets    Action = "put_secrets"
	ViewSecrets   Action = "view_secrets" // list their names; no call returns a secret's value
	RemoveSecrets Action = "remove_secrets"
	UseSecrets    Action = "use_secrets" // pass them to tasks
)

// Actions on services and jobs; Mesos has none of them. Their objects are teams.
const (
	ViewServices   Action = "view_services"
	ManageServices Action = "manage_services" // this includes using the team's secrets, uploads and volumes
)

// ScrapeMetrics allows a caller to request the port and the path at which a service declares metrics. Its objects are teams.
// Mesos has no such action.
const ScrapeMetrics Action = "scrape_metrics"

// The objects of UseHost: the kinds of host access that a task can request. Package grant describes them.
const (
	HostRoot         = grant.Root
	HostFiles        = grant.Files
	HostPaths        = grant.Paths
	HostURIs         = grant.URIs
	HostArchives     = grant.Archives
	HostCapabilities = grant.Capabilities
	HostPrivileged   = grant.Privileged
	HostRealtime     = grant.Realtime
	HostNetwork      = grant.Network
)

// kind describes the objects that an action applies to.
type kind struct {
	field        string // the key under which a rule in an ACL file lists the objects
	hierarchical bool   // objects form a tree, and "eng/%" in a rule matches everything below eng
	// private matters only if no rule matches and the caller has no access level. Normally a
	// permissive ACL file then allows the action on all objects, as in Mesos. A private action is
	// allowed only on the caller's own objects.
	private bool
}

// kinds lists every known action and describes its objects.
var kinds = map[Action]kind{
	RegisterFrameworks: {field: "roles", hierarchical: true},
	ReserveResources:   {field: "roles", hierarchical: true},
	CreateVolumes:      {field: "roles", hierarchical: true},
	ResizeVolumes:      {field: "roles", hierarchical: true},
	GetQuotas:          {field: "roles", hierarchical: true},
	UpdateQuotas:       {field: "roles", hierarchical: true},
	UpdateWeights:      {field: "roles", hierarchical: true},
	ViewRoles:          {field: "roles", hierarchical: true},
	CreateBlockDisks:   {field: "roles", hierarchical: true},
	DestroyBlockDisks:  {field: "roles", hierarchical: true},
	CreateMountDisks:   {field: "roles", hierarchical: true},
	DestroyMountDisks:  {field: "roles", hierarchical: true},
	DestroyRawDisks:    {field: "roles", hierarchical: true},

	TeardownFrameworks: {field: "framework_principals"},
	UnreserveResources: {field: "reserver_principals"},
	UseVolumes:         {field: "creator_principals"},
	DestroyVolumes:     {field: "creator_principals"},

	RunTasks:                          {field: "users"},
	ViewFrameworks:                    {field: "users"},
	ViewTasks:                         {field: "users"},
	ViewExecutors:                     {field: "users"},
	ViewContainers:                    {field: "users"},
	AccessSandboxes:                   {field: "users"},
	LaunchNestedContainersAsUser:      {field: "users"},
	LaunchNestedContainersUnderParent: {field: "users"},
	LaunchNestedSessionsAsUser:        {field: "users"},
	LaunchNestedSessionsUnderParent:   {field: "users"},
	KillNestedContainers:              {field: "users"},
	WaitNestedContainers:              {field: "users"},
	RemoveNestedContainers:            {field: "users"},
	AttachContainersInput:             {field: "users"},
	AttachContainersOutput:            {field: "users"},
	LaunchStandaloneContainers:        {field: "users"},
	KillStandaloneContainers:          {field: "users"},
	WaitStandaloneContainers:          {field: "users"},
	RemoveStandaloneContainers:        {field: "users"},
	ViewStandaloneContainers:          {field: "users"},

	RegisterAgents:                {field: "agents"},
	DrainAgents:                   {field: "agents"},
	DeactivateAgents:              {field: "agents"},
	ReactivateAgents:              {field: "agents"},
	MarkAgentsGone:                {field: "agents"},
	GetMaintenanceSchedules:       {field: "machines"},
	UpdateMaintenanceSchedules:    {field: "machines"},
	StartMaintenances:             {field: "machines"},
	StopMaintenances:              {field: "machines"},
	GetMaintenanceStatuses:        {field: "machines"},
	GetEndpoints:                  {field: "paths"},
	AccessMesosLogs:               {field: "logs"},
	ViewFlags:                     {field: "flags"},
	SetLogLevel:                   {field: "level"},
	PruneImages:                   {field: "images"},
	ViewResourceProviders:         {field: "resource_providers"},
	ModifyResourceProviderConfigs: {field: "resource_providers"},
	MarkResourceProvidersGone:     {field: "resource_providers"},

	PublishPorts:    {field: "ports"},
	PublishHosts:    {field: "hosts"},
	UseHost:         {field: "features"},
	ReachAddresses:  {field: "addresses"},
	ManageAuthority: {field: "machines"},
	ManageAccess:    {field: "logins"},
	Diagnose:        {field: "machines"},

	ViewServices:   {field: "teams", private: true},
	ManageServices: {field: "teams", private: true},
	ScrapeMetrics:  {field: "teams"},

	PutSecrets:    {field: "secrets", hierarchical: true, private: true},
	ViewSecrets:   {field: "secrets", hierarchical: true, private: true},
	RemoveSecrets: {field: "secrets", hierarchical: true, private: true},
	UseSecrets:    {field: "secrets", hierarchical: true, private: true},

	PutUploads:    {field: "owner_principals", private: true},
	ViewUploads:   {field: "owner_principals", private: true},
	UseUploads:    {field: "owner_principals", private: true},
	RemoveUploads: {field: "owner_principals", private: true},
}

// Actions returns all actions sorted by name.
func Actions() []Action { return slices.Sorted(maps.Keys(kinds)) }

// Objects returns the name that rules give to the objects of an action, such as "roles".
func (a Action) Objects() string { return kinds[a].field }
