package compose

// rule is the outcome of one or more keys.
type rule struct {
	// keys lists paths, separated by spaces. A path leaves out the positions in lists, and has * for a name
	// that the user chooses. A path without rules below it covers its whole value.
	keys    string
	outcome Outcome
	// text becomes the note of an adapted or refused key. For an honoured key it only appears in the docs, and
	// the translation adds notes for the values that it adapts or refuses.
	text string
}

const (
	noAddress = "no effect: a task has one interface, whose address the cluster chooses"
	noLabels  = "no effect: only services have labels"
)

// serviceRules has the keys of a service or job.
var serviceRules = []rule{
	{"image", Honoured, "an image in a registry, or `upload://NAME` after `mezzo image push`"},
	{"pull_policy", Honoured, "`always`, `daily` and so on ask the registry at `up` and `restart`; `never` needs a built or uploaded image"},
	{"pull_refresh_after", Adapted, "no effect: with `pull_policy: refresh`, each `up` and `restart` asks the registry"},
	{"platform", Adapted, "the tasks run only on agents with that platform, and a build is for it; nothing is emulated"},
	{"build build.context build.dockerfile build.dockerfile_inline build.target build.args build.labels build.network build.pull " +
		"build.no_cache build.cache_from build.cache_to build.tags build.shm_size build.ulimits build.extra_hosts build.ssh " +
		"build.additional_contexts build.platforms build.secrets build.secrets.source build.secrets.target",
		Honoured, "your builder builds the image for the agents' platform, and it is uploaded. See [Builds](../guides/uploads.md#builds)"},
	{"build.provenance build.sbom", Adapted, "no effect: only the image itself is uploaded"},
	{"build.secrets.uid build.secrets.gid build.secrets.mode", Adapted, "no effect: set it in the Dockerfile's RUN --mount"},
	{"build.entitlements build.privileged build.isolation build.no_cache_filter", Refused,
		"not passed to the builder; build the image yourself, and upload it with `mezzo image push`"},

	{"command entrypoint user working_dir group_add init tty stdin_open read_only stop_signal stop_grace_period", Honoured,
		"as in Docker, except that `init` is true by default"},
	{"environment env_file env_file.path env_file.required env_file.format", Honoured,
		"values from variables and env files travel as secrets"},
	{"labels label_file annotations deploy.labels", Honoured,
		"`deploy.labels` describe the service; changing the others, or any `prometheus.io/` label, replaces its tasks"},
	{"extends profiles", Honoured, "resolved on your machine"},
	{"healthcheck healthcheck.test healthcheck.disable healthcheck.interval healthcheck.timeout healthcheck.retries " +
		"healthcheck.start_period healthcheck.start_interval", Honoured,
		"the default is the image's check. An unhealthy task loses its traffic and is replaced, unless all fail together"},
	{"depends_on depends_on.* depends_on.*.condition depends_on.*.required depends_on.*.restart", Honoured,
		"orders starts, updates, stops and the return after a reboot. A service whose completion another waits for is a job"},
	{"restart deploy.restart_policy deploy.restart_policy.condition deploy.restart_policy.delay " +
		"deploy.restart_policy.max_attempts deploy.restart_policy.window", Honoured,
		"without them, [the other keys decide](restarts.md) whether the service is restarted"},
	{"post_start pre_start", Refused, "there are no hooks; put the command into the entrypoint, or into a job that this service depends on"},
	{"pre_stop", Refused, "there are no hooks; let the program handle stop_signal. The task leaves routing before it gets the signal"},

	{"scale deploy deploy.mode deploy.replicas", Honoured, "the modes are `replicated`, `global`, `replicated-job` and `global-job`"},
	{"deploy.endpoint_mode", Honoured, "with `dnsrr`, the service's name has the addresses of its tasks; with `vip`, one address for all"},
	{"deploy.placement deploy.placement.constraints deploy.placement.preferences deploy.placement.preferences.spread " +
		"deploy.placement.max_replicas_per_node", Honoured,
		"`node.labels.NAME` is the agent's attribute NAME; also `node.hostname`, `node.id`, `node.zone` and `node.region`. " +
			"`node.role` has no effect"},
	{updateKeys("deploy.update_config") + " " + updateKeys("deploy.rollback_config"), Honoured,
		"the defaults are `rollback`, and `start-first` unless the task writes to a volume or uses the host's network or devices"},
	{"triggers triggers.manual triggers.schedule triggers.schedule.cron triggers.schedule.timezone triggers.schedule.concurrency " +
		"triggers.schedule.missed_fires", Honoured, "under `jobs`, with exactly one schedule. The default time zone is UTC; runs don't queue"},

	{"cpus cpu_quota cpu_period cpu_shares mem_limit mem_reservation memswap_limit pids_limit shm_size ulimits " +
		"deploy.resources deploy.resources.limits deploy.resources.limits.cpus deploy.resources.limits.memory " +
		"deploy.resources.limits.pids deploy.resources.reservations deploy.resources.reservations.cpus " +
		"deploy.resources.reservations.memory", Honoured, "mezzo measures and chooses what you leave out"},
	{deviceKeys("gpus") + " " + deviceKeys("deploy.resources.reservations.devices") + " deploy.resources.reservations.generic_resources " +
		"deploy.resources.reservations.devices.capabilities",
		Honoured, "the task gets that number of devices, and the agent chooses which. `all` is refused"},
	{"gpus.capabilities", Adapted, "no effect: the task gets all functions of its GPUs"},
	{"gpus.options deploy.resources.reservations.devices.options", Adapted, "no effect: the agent's CDI files configure devices"},
	{"cpuset", Honoured, "other tasks may use these CPUs too, and [exclusive cores](../guides/cores.md) take precedence. " +
		"The task fails on an agent that lacks one of them"},
	{"cpu_count cpu_percent", Adapted, "no effect: it is for Windows; use cpus"},
	{"cpu_rt_period cpu_rt_runtime", Refused, "there is no real-time scheduling; remove it"},
	{"mem_swappiness", Adapted, "no effect: the agent's setting applies"},
	{"oom_kill_disable oom_score_adj", Adapted, "no effect: the agent decides which task is killed; raise mem_reservation to protect one"},
	{"blkio_config", Honoured, "a weight can only lower the " +
		"[share of a busy disk](../operation/isolation.md#disk-io). Rates are at least 1mb or 10"},
	{"storage_opt", Adapted, "no effect: use x-mezzo.disk"},
	{"cgroup_parent", Adapted, "no effect: the agent chooses the cgroup"},

	{"ports ports.target ports.published ports.protocol ports.host_ip ports.mode", Honoured,
		"every agent forwards the port. With `mode: host`, or a `host_ip` other than 0.0.0.0 and `::`, only the agents that run a task do"},
	{"ports.name ports.app_protocol", Adapted, "no effect: it only documents the port"},
	{"expose", Honoured,
		"only counts as a port for [the default of `restart`](restarts.md): services of one network reach all ports of each other"},
	{"networks networks.* networks.*.aliases network_mode", Honoured, "`network_mode` can be `host`, `none` or `bridge`"},
	{"networks.*.ipv4_address", Honoured, "no effect; refused if the file relies on the address elsewhere"},
	{"networks.*.ipv6_address networks.*.link_local_ips networks.*.mac_address networks.*.interface_name networks.*.priority " +
		"networks.*.gw_priority networks.*.driver_opts mac_address", Adapted, noAddress},
	{"networks.*.use_service_name_alias", Adapted, "no effect: a service always has its name in all its networks"},
	{"container_name", Adapted, "it is a further DNS name of the service; tasks have IDs of their own"},
	{"hostname domainname links external_links", Honoured, "`hostname` and the aliases of `links` are further DNS names of the service. " +
		"Without `hostname`, a replica is called PROJECT-SERVICE-NUMBER; see [replicas.md](../guides/replicas.md)"},
	{"dns dns_opt dns_search extra_hosts", Honoured, "`dns` is left out if it would hide the names of other services"},

	{"volumes volumes.type volumes.source volumes.target volumes.read_only volumes.bind volumes.bind.propagation volumes.volume " +
		"volumes.volume.nocopy volumes.volume.subpath volumes.tmpfs volumes.tmpfs.size volumes.tmpfs.mode volumes_from tmpfs",
		Honoured, "see [Files and data](../guides/services.md#files-and-data)"},
	{"volumes.bind.create_host_path", Honoured, "with `false`, a relative path must exist"},
	{"volumes.consistency", Honoured, "changes nothing, as in Docker on Linux"},
	{"volumes.bind.selinux", Adapted, "no effect: agents set no SELinux labels"},
	{"volumes.bind.recursive", Refused, "mounts below the path are always included; remove it"},
	{"volumes.volume.labels", Adapted, noLabels},
	{"volumes.image", Refused, "images can't be mounted; copy the files into the service's image"},
	{"configs configs.source configs.target configs.mode", Honoured, "a read-only file; a change to it is a new release"},
	{"secrets secrets.source secrets.target", Honoured, "a file in memory, by default in `/run/secrets`"},
	{"configs.uid configs.gid secrets.uid secrets.gid secrets.mode", Honoured,
		"also for a `file`, for which Docker Compose ignores them. The file stays read-only. A config may then have up to 64 KiB"},

	{"privileged cap_add cap_drop devices security_opt sysctls userns_mode ipc cgroup isolation runtime", Honoured,
		"as [options of docker run](docker.md#options); some need [permissions](../operation/security.md)"},
	{"pid", Refused, "each task has its own processes; remove it. To watch the agent, mount its /proc"},
	{"uts", Refused, "each task has its own host name; remove it, and set hostname"},
	{"device_cgroup_rules", Refused, "list the devices under devices instead"},
	{"umask", Refused, "set it in the command instead"},
	{"use_api_socket", Refused, "agents have no Docker daemon; remove it"},
	{"credential_spec", Refused, "it is for Windows; remove it"},
	{"provider models", Refused, "it needs a plugin of Docker Compose; run the program as an ordinary service"},
	{"logging", Adapted, "no effect: agents keep and rotate the output, and `mezzo logs` reads it"},
	{"attach", Adapted, "no effect: `mezzo up` prints no output of tasks; use `mezzo logs`"},
	{"develop", Adapted, "no effect: run `mezzo up` again after a change"},

	{"x-mezzo", Honoured, "what Compose has no key for"},
	{"x-mezzo.https", Honoured, "`HOST:PORT`, or a list of those: all agents [serve that host name over HTTPS](../guides/https.md), " +
		"and send its requests to that port of the container"},
	{"x-mezzo.redirect_from", Honoured, "a host name, or a list of those, that [redirects](../guides/https.md#add-or-redirect-a-name) " +
		"to the first name in `https`"},
	{"x-mezzo.request_log", Honoured, "`false` turns off [the request log of a site](../guides/https.md#read-the-request-log)"},
	{"x-mezzo.affinity", Honoured, "`true` [keeps each visitor of a site on one replica](../guides/https.md#keep-a-visitor-on-one-replica)"},
	{"x-mezzo.schedule", Honoured, "makes the service a cron job: five fields, `@daily`, `@every 10m` and so on"},
	{"x-mezzo.time_zone", Honoured, "of the schedule, such as `Europe/Berlin`. Default: `UTC`"},
	{"x-mezzo.overlap", Honoured, "if the previous run is still active: `skip` (default), `allow` or `replace`"},
	{"x-mezzo.missed", Honoured, "after runs were missed: `run-once` (default) or `skip`"},
	{"x-mezzo.completions", Honoured, "makes the service a job, in which this many tasks must succeed. `deploy.replicas` run at once"},
	{"x-mezzo.retries", Honoured, "failed tasks that one run of a job replaces. Default: 0, or 6 with a restart policy"},
	{"x-mezzo.timeout", Honoured, "fails a run of a job that takes longer, such as `30m`"},
	{"x-mezzo.gang", Refused, "Compose files have no gangs; start the ranks with `mezzo run --gang N`"},
	{"x-mezzo.history", Honoured, "ended runs of a job that are remembered. Default: 10"},
	{"x-mezzo.autoscale x-mezzo.autoscale.min x-mezzo.autoscale.max x-mezzo.autoscale.cpu_percent", Honoured,
		"replicas follow the CPU usage, in percent of the reserved CPUs. Default: 70"},
	{"x-mezzo.max_unavailable", Honoured, "replicas that drain and maintenance may take away at once. Default: 1"},
	{"x-mezzo.ready_ports", Honoured, "the TCP ports on which a new task must [listen](services.md#if-a-port-refuses-connections) " +
		"before it is ready, such as `[9000]`, or `[]` for none. Default: the ports on which the previous version listened"},
	{"x-mezzo.disposable_volumes", Honoured,
		"`true` removes the service's anonymous volumes, and its image's VOLUMEs, with each task, so that they never pin a replica"},
	{"x-mezzo.snapshots x-mezzo.snapshots.every x-mezzo.snapshots.keep x-mezzo.snapshots.max_pause x-mezzo.snapshots.failover", Honoured,
		"[protects](../guides/snapshots.md) all volumes of the service, including anonymous ones and those for directories. Example: `1h`"},
	{"x-mezzo.snapshot_hook x-mezzo.snapshot_hook.before x-mezzo.snapshot_hook.after x-mezzo.snapshot_hook.timeout", Honoured,
		"[commands](../guides/snapshots.md#let-a-database-prepare) that run in each task around a snapshot"},
	{"x-mezzo.at_most_once", Honoured,
		"`true` starts no second task while the first [may still run](../operation/faults.md#a-dead-machine). " +
			"Default: `true` with a device, `restart: \"no\"`, or writable shared storage"},
	{"x-mezzo.failover", Honoured,
		"`true` gives a writer of [shared storage](../guides/volumes.md#shared-storage) a lease, so that it can leave a silent agent. " +
			"Losing the masters then stops it"},
	{"x-mezzo.update_deadline", Honoured, "an update fails after this time without progress. Default: `10m`"},
	{"x-mezzo.cores", Honoured, "gives each task that many [whole cores](../guides/cores.md) for itself, instead of `cpus`"},
	{"x-mezzo.disk", Honoured, "reserves and limits the disk space of a task, such as `10g`"},
	{"x-mezzo.preemptible", Honoured, "`true` makes a job or a service run only on [idle capacity](../guides/preemptible.md)"},
	{"x-mezzo.pull_secret", Honoured,
		"the [secret](../guides/secrets.md#pull-a-private-image) with credentials for the image's registry, instead of the team's"},
}

func updateKeys(parent string) string {
	return children(parent, "parallelism", "delay", "monitor", "max_failure_ratio", "failure_action", "order")
}

func deviceKeys(parent string) string {
	return children(parent, "count", "device_ids", "driver")
}

// children returns parent and the named keys below it, for rule.keys.
func children(parent string, names ...string) string {
	keys := parent
	for _, name := range names {
		keys += " " + parent + "." + name
	}
	return keys
}

// fileRules has the keys outside of services and jobs.
var fileRules = []rule{
	{"name include services jobs", Honoured, "`--project` takes precedence over `name`"},
	{"version", Honoured, "changes nothing, as in Docker Compose"},
	{"x-mezzo x-mezzo.rollback_after_migration", Honoured,
		"`true` lets mezzo [roll a failed release back after a migration](../guides/releases.md#roll-back-after-a-migration)"},
	{"models", Refused, "it needs a plugin of Docker Compose; run the model's server as an ordinary service"},

	{"networks networks.* networks.*.name networks.*.external networks.*.driver", Honoured,
		"the drivers `bridge` and `overlay` mean the cluster's network. Your projects share networks that have the same name"},
	{"networks.*.attachable", Honoured, "changes nothing: any task of yours can join any network of yours"},
	{"networks.*.internal", Honoured,
		"a service that is only in [internal networks](../guides/network.md#internal-networks) reaches nothing else"},
	{"networks.*.ipam networks.*.driver_opts", Adapted, "no effect: the cluster chooses addresses and settings"},
	{"networks.*.enable_ipv4 networks.*.enable_ipv6", Adapted, "no effect: the cluster's network has only IPv4"},

	{"volumes volumes.* volumes.*.name volumes.*.external volumes.*.driver volumes.*.driver_opts", Honoured,
		"only the driver `local`. Its options can describe a bind mount, a tmpfs or an [NFS export](../guides/volumes.md#shared-storage)"},
	{"volumes.*.x-mezzo volumes.*.x-mezzo.snapshots volumes.*.x-mezzo.snapshots.every volumes.*.x-mezzo.snapshots.keep " +
		"volumes.*.x-mezzo.snapshots.max_pause volumes.*.x-mezzo.snapshots.failover", Honoured,
		"[protects](../guides/snapshots.md) the volume. Example: `snapshots: 1h`"},
	{"configs configs.* configs.*.name configs.*.file configs.*.content configs.*.environment configs.*.external " +
		"secrets secrets.* secrets.*.name secrets.*.file secrets.*.environment secrets.*.external", Honoured,
		"`external` names a secret of `mezzo secret put`. Content with variables travels as a secret"},
	{"configs.*.template_driver secrets.*.template_driver", Refused, "templates in files are not filled in; use content with ${VARIABLES}"},
	{"secrets.*.driver secrets.*.driver_opts", Refused, "there are no plugins for secrets; use `mezzo secret put` and `external: true`"},
	{"networks.*.labels volumes.*.labels configs.*.labels secrets.*.labels", Adapted, noLabels},
}
