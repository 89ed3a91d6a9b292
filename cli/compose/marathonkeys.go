package compose

// marathonRules has the keys of Marathon's app definition.
var marathonRules = []rule{
	{"id instances cmd args user env labels cpus mem disk gpus resourceLimits resourceLimits.cpus resourceLimits.mem tty", Honoured,
		"the last part of `id` names the service, and the first part the project. `$HOST` names the agent"},
	{"secrets", Honoured, "`source` names a secret of `mezzo secret put`"},
	{"dependencies", Honoured, "on apps in the same file"},
	{"constraints", Honoured, "UNIQUE and MAX_PER for `hostname`; CLUSTER with a value, IS, LIKE, UNLIKE and GROUP_BY for any field"},
	{"backoffSeconds taskKillGracePeriodSeconds", Honoured, "the first wait before a restart; the time between SIGTERM and SIGKILL"},
	{children("upgradeStrategy", "minimumHealthCapacity", "maximumOverCapacity"), Honoured,
		"they become the order and the parallelism of updates"},
	{children("healthChecks", "protocol", "command", "path", "port", "portIndex", "gracePeriodSeconds", "intervalSeconds",
		"timeoutSeconds", "maxConsecutiveFailures"), Honoured, "the first check only; the agent runs it"},
	{"healthChecks.delaySeconds healthChecks.ignoreHttp1xx healthChecks.ipProtocol", Adapted,
		"no effect: checks begin at once, and use IPv4"},
	{"readinessChecks", Adapted, "no effect: updates wait for the health check"},
	{"ports " + children("portDefinitions", "port", "protocol", "name"), Honoured,
		"the task gets an address of its own, `$PORT0` and so on name its ports, and every agent forwards them"},
	{"requirePorts", Honoured, "changes nothing: a port other than 0 is always published under that number"},
	{children("networks", "mode", "name"), Honoured, "`host`, `container` and `container/bridge`"},
	{"networks.labels portDefinitions.labels container.portMappings.labels container.portMappings.networkNames " +
		"container.docker.portMappings.labels", Adapted, "no effect: other services reach this one by its name"},
	{"container " + children("container.docker", "image", "network", "privileged", "parameters", "forcePullImage", "pullConfig"),
		Honoured, "an app needs an image"},
	{"container.type", Honoured, "changes nothing: both types run as DOCKER containers"},
	{children("container.portMappings", "containerPort", "hostPort", "servicePort", "protocol", "name") + " " +
		children("container.docker.portMappings", "containerPort", "hostPort", "servicePort", "protocol", "name"), Honoured,
		"every agent forwards `servicePort`; the agents that run a task forward `hostPort`"},
	{children("container.volumes", "containerPath", "hostPath", "mode", "secret", "persistent"), Honoured,
		"a persistent volume becomes a named volume, for one instance only"},
	{"container.volumes.external", Refused, "agents have no volume plugins; mount the storage on the agents, and use hostPath"},
	{"container.appc container.linuxInfo container.docker.credential executor ipAddress check", Refused,
		"not supported; remove it, or write the app as a Compose file"},
	{"uris fetch storeUrls", Refused, "services fetch nothing; put the files into the image. For a registry's credentials, use pullConfig"},
	{"acceptedResourceRoles role", Adapted, "no effect: choose the team with `mezzo up --team`, and agents with constraints"},
	{"backoffFactor maxLaunchDelaySeconds unreachableStrategy killSelection residency", Adapted,
		"no effect: the scheduler's own rules apply"},
	{"version versionInfo tasks tasksStaged tasksRunning tasksHealthy tasksUnhealthy deployments lastTaskFailure taskStats " +
		"readinessCheckResults", Adapted, "no effect: it describes the app's state in Marathon"},
}
