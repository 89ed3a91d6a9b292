# Tests of alerts.yml: promtool test rules alerts_test.yml
# Each alert must be silent at first. Later it must fire for the bad series only.
# test/integration/monitoring runs the commands in the descriptions on a cluster, so the names here must be those of its project.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'mezzo_master_elected{instance="m1"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoNoLeader, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoNoLeader
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: "No master leads."
              description: "Tasks keep running, but none can start. Run `mezzo admin replog status`."
  - interval: 1m
    input_series:
      - series: 'up{instance="good",job="mezzo-master"}'
        values: 1x60
      - series: 'up{instance="bad",job="mezzo-master"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoMasterDown, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoMasterDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: "bad", job: "mezzo-master", severity: "warning"}
            exp_annotations:
              summary: "Master bad can't be scraped."
              description: "The cluster needs a majority of its masters. Run `mezzo admin replog status`."
  - interval: 1m
    input_series:
      - series: 'mezzo_master_elected{instance="m1"}'
        values: 1 0 1 0 1x60
      - series: 'mezzo_master_elected{instance="m2"}'
        values: 0 1 0 1 0x60
    alert_rule_test:
      - {alertname: MezzoLeaderChangesOften, eval_time: 2m, exp_alerts: []}
      - alertname: MezzoLeaderChangesOften
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: "The leader has changed more than three times in 30 minutes."
              description: "Run `mezzo admin replog status`, and look for slow disks, lost packets and restarts in the masters' logs."
  - interval: 1m
    input_series:
      - series: 'mezzo_log_healthy{instance="good"}'
        values: 1x60
      - series: 'mezzo_log_healthy{instance="bad"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoLogUnhealthy, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoLogUnhealthy
        eval_time: 8m
        exp_alerts:
          - exp_labels: {instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "The replica of the log on bad has a problem."
              description: "`mezzo admin replog status` names it, and docs/operation/replog.md has the repair."
  - interval: 1m
    input_series:
      - series: 'mezzo_log_replica_lag_entries{replica="m2"}'
        values: 3x60
      - series: 'mezzo_log_replica_lag_entries{replica="m3"}'
        values: 200+50x60
    alert_rule_test:
      - {alertname: MezzoLogLags, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoLogLags
        eval_time: 11m
        exp_alerts:
          - exp_labels: {replica: "m3", severity: "warning"}
            exp_annotations:
              summary: "Replica m3 lags behind the leader."
              description: "Run `mezzo admin replog status`, and check its disk and its network to the leader."
  - interval: 1m
    input_series:
      - series: 'mezzo_registrar_state_store_percentile_seconds{instance="good",percentile="90"}'
        values: 2x60
      - series: 'mezzo_registrar_state_store_percentile_seconds{instance="bad",percentile="90"}'
        values: 2x60
      - series: 'mezzo_registrar_state_store_samples_total{instance="good"}'
        values: 5x60
      - series: 'mezzo_registrar_state_store_samples_total{instance="bad"}'
        values: 0+5x60
    alert_rule_test:
      - {alertname: MezzoLogSlow, eval_time: 14m, exp_alerts: []}
      - alertname: MezzoLogSlow
        eval_time: 21m
        exp_alerts:
          - exp_labels: {instance: "bad", percentile: "90", severity: "warning"}
            exp_annotations:
              summary: "Master bad needs more than 0.5 s to save a change."
              description: "`mezzo admin replog status` shows how far each replica is. Give the masters faster disks, or disks of their own."
  - interval: 1m
    input_series:
      - series: 'mezzo_certificate_expiry_timestamp_seconds{instance="good",certificate="machine"}'
        values: 2592000x60
      - series: 'mezzo_certificate_expiry_timestamp_seconds{instance="bad",certificate="machine"}'
        values: 1000000x60
    alert_rule_test:
      - {alertname: MezzoCertificateExpires, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoCertificateExpires
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: "bad", certificate: "machine", severity: "critical"}
            exp_annotations:
              summary: "The machine certificate of bad expires within 14 days."
              description: "A machine renews its own 30 days before; its log says why that fails, and `mezzo agents` whether it is connected. Replace a site's certificate in the file of --cert."
  - interval: 1m
    input_series:
      - series: 'mezzo_certificate_expiry_timestamp_seconds{instance="good",certificate="authority"}'
        values: 600000000x60
      - series: 'mezzo_certificate_expiry_timestamp_seconds{instance="bad",certificate="authority"}'
        values: 10000000x60
    alert_rule_test:
      - {alertname: MezzoAuthorityExpires, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoAuthorityExpires
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: "The cluster's CA certificate expires within 180 days."
              description: "Every machine must get a new certificate, so check them with `mezzo agents`. An admin then runs `mezzo admin authority rotate`."
  - interval: 1m
    input_series:
      - series: 'up{instance="good",job="mezzo-agent"}'
        values: 1x60
      - series: 'up{instance="bad",job="mezzo-agent"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoAgentDown, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoAgentDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: "bad", job: "mezzo-agent", severity: "warning"}
            exp_annotations:
              summary: "Agent bad can't be scraped."
              description: "`mezzo agents` shows whether the masters reach it."
  - interval: 1m
    input_series:
      - series: 'mezzo_agent_registered{instance="good"}'
        values: 0 0 1x60
      - series: 'mezzo_agent_registered{instance="bad"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoAgentNotRegistered, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoAgentNotRegistered
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "Agent bad is not registered with a master."
              description: "It gets no new tasks. Its log says why, and `mezzo agents` shows what the masters know of it."
  - interval: 1m
    input_series:
      - series: 'mezzo_agent_conditions_disk_full{instance="good"}'
        values: 0x60
      - series: 'mezzo_agent_conditions_disk_full{instance="bad"}'
        values: 0x60
      - series: 'mezzo_agent_conditions_disk_failing{instance="good"}'
        values: 0x60
      - series: 'mezzo_agent_conditions_disk_failing{instance="bad"}'
        values: 1x60
      - series: 'mezzo_agent_conditions_containerd_down{instance="good"}'
        values: 0x60
      - series: 'mezzo_agent_conditions_containerd_down{instance="bad"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoAgentSick, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoAgentSick
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "Agent bad is sick, for example with a full disk or a broken runtime."
              description: "It gets no new tasks. `mezzo agents` says what to do."
  - interval: 1m
    input_series:
      - series: 'mezzo_agent_network_problems{instance="good"}'
        values: 0x60
      - series: 'mezzo_agent_network_problems{instance="bad"}'
        values: 1x60
    alert_rule_test:
      - {alertname: MezzoNetworkProblem, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoNetworkProblem
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "The cluster network has a problem on bad."
              description: "Run `mezzo network problems`."
  - interval: 1m
    input_series:
      - series: 'process_open_fds{instance="good",job="mezzo-agent"}'
        values: 10x60
      - series: 'process_open_fds{instance="bad",job="mezzo-agent"}'
        values: 90x60
      - series: 'process_max_fds{instance="good",job="mezzo-agent"}'
        values: 100x60
      - series: 'process_max_fds{instance="bad",job="mezzo-agent"}'
        values: 100x60
    alert_rule_test:
      - {alertname: MezzoFewDescriptors, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoFewDescriptors
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: "bad", job: "mezzo-agent", severity: "warning"}
            exp_annotations:
              summary: "bad uses 80% of its file descriptors."
              description: "Raise LimitNOFILE in its unit. `mezzo agents` shows how busy the machines are."
  - interval: 1m
    input_series:
      - series: 'mezzo_omitted_series{instance="good"}'
        values: 0x60
      - series: 'mezzo_omitted_series{instance="bad"}'
        values: 40x60
    alert_rule_test:
      - {alertname: MezzoSeriesOmitted, eval_time: 29m, exp_alerts: []}
      - alertname: MezzoSeriesOmitted
        eval_time: 36m
        exp_alerts:
          - exp_labels: {instance: "bad", severity: "info"}
            exp_annotations:
              summary: "bad has more tasks, services or frameworks than one scrape can list."
              description: "Totals are still complete, but omitted services raise no alerts. `mezzo services --all` and `mezzo frameworks` show who has many."
  - interval: 1m
    input_series:
      - series: 'mezzo_service_replicas_ready{instance="m1",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_service_replicas_ready{instance="m2",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_service_replicas_ready{team="eng",project="shop",service="db"}'
        values: 0x60
      - series: 'mezzo_service_replicas_desired{instance="m1",team="eng",project="shop",service="web"}'
        values: 2x60
      - series: 'mezzo_service_replicas_desired{instance="m2",team="eng",project="shop",service="web"}'
        values: 2x60
      - series: 'mezzo_service_replicas_desired{team="eng",project="shop",service="db"}'
        values: 1x60
      - series: 'mezzo_job_last_run_failed{team="eng",project="shop",service="db"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoServiceDegraded, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoServiceDegraded
        eval_time: 16m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "shop/web of team eng lacks replicas."
              description: "`mezzo describe shop/web --team eng` shows why."
  - interval: 1m
    input_series:
      - series: 'mezzo_service_down{team="eng",project="shop",service="db"}'
        values: 0 0 1 1 0 0 0
    alert_rule_test:
      - {alertname: MezzoServiceDown, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoServiceDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "db", severity: "critical"}
            exp_annotations:
              summary: "shop/db of team eng is down."
              description: "`mezzo describe shop/db --team eng` shows the cause and the next step."
      - {alertname: MezzoServiceDown, eval_time: 6m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'mezzo_service_state{team="eng",project="shop",service="worker",state="failing"}'
        values: 1x60
      - series: 'mezzo_service_state{team="eng",project="shop",service="db",state="healthy"}'
        values: 1x60
    alert_rule_test:
      - {alertname: MezzoServiceFailing, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoServiceFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "worker", severity: "critical"}
            exp_annotations:
              summary: "shop/worker of team eng is in a crash loop."
              description: "`mezzo logs --previous shop/worker --team eng` shows the output of the task that crashed."
  - interval: 1m
    input_series:
      - series: 'mezzo_service_replicas_not_listening{team="eng",project="shop",service="web"}'
        values: 2x60
      - series: 'mezzo_service_replicas_not_listening{team="eng",project="shop",service="db"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoServiceNotListening, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoServiceNotListening
        eval_time: 16m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "shop/web of team eng does not listen on a published port."
              description: "`mezzo describe shop/web --team eng` names the port."
  - interval: 1m
    input_series:
      - series: 'mezzo_service_restarts{instance="m1",team="eng",project="shop",service="web"}'
        values: 0+1x60
      - series: 'mezzo_service_restarts{instance="m2",team="eng",project="shop",service="web"}'
        values: 0+1x60
      - series: 'mezzo_service_restarts{team="eng",project="shop",service="db"}'
        values: 9x60
    alert_rule_test:
      - {alertname: MezzoServiceRestarts, eval_time: 2m, exp_alerts: []}
      - alertname: MezzoServiceRestarts
        eval_time: 6m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "shop/web of team eng restarts again and again."
              description: "`mezzo describe shop/web --team eng` shows how its tasks ended."
  - interval: 1m
    input_series:
      - series: 'mezzo_service_rollout_failed{instance="m1",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_service_rollout_failed{instance="m2",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_service_rollout_failed{team="eng",project="shop",service="db"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoRolloutFailed, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoRolloutFailed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "The latest start or update of shop/web of team eng has failed."
              description: "`mezzo describe shop/web --team eng` shows why."
  - interval: 1m
    input_series:
      - series: 'mezzo_job_last_run_failed{instance="m1",team="eng",project="shop",service="nightly"}'
        values: 1x60
      - series: 'mezzo_job_last_run_failed{instance="m2",team="eng",project="shop",service="nightly"}'
        values: 1x60
      - series: 'mezzo_job_last_run_failed{team="eng",project="shop",service="db"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoJobFailed, eval_time: 0m, exp_alerts: []}
      - alertname: MezzoJobFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "nightly", severity: "warning"}
            exp_annotations:
              summary: "The latest run of shop/nightly of team eng has failed."
              description: "`mezzo logs shop/nightly --team eng` shows its output."
  - interval: 1m
    input_series:
      - series: 'mezzo_task_memory_working_set_bytes{instance="good",task="bare",principal="ann"}'
        values: 50x60
      - series: 'mezzo_task_memory_working_set_bytes{instance="bad",task="bare",principal="ann"}'
        values: 99x60
      - series: 'mezzo_task_memory_limit_bytes{instance="good",task="bare",principal="ann"}'
        values: 100x60
      - series: 'mezzo_task_memory_limit_bytes{instance="bad",task="bare",principal="ann"}'
        values: 100x60
    alert_rule_test:
      - {alertname: MezzoTaskNearMemoryLimit, eval_time: 14m, exp_alerts: []}
      - alertname: MezzoTaskNearMemoryLimit
        eval_time: 21m
        exp_alerts:
          - exp_labels: {instance: "bad", task: "bare", principal: "ann", severity: "warning"}
            exp_annotations:
              summary: "Task bare of ann uses 95% of its memory limit."
              description: "The kernel kills it at the limit, so give it more memory. Run `mezzo describe bare`."
  - interval: 1m
    input_series:
      - series: 'mezzo_task_cpu_throttled_periods_total{instance="good",task="bare",principal="ann"}'
        values: 0+10x60
      - series: 'mezzo_task_cpu_throttled_periods_total{instance="bad",task="bare",principal="ann"}'
        values: 0+400x60
      - series: 'mezzo_task_cpu_periods_total{instance="good",task="bare",principal="ann"}'
        values: 0+600x60
      - series: 'mezzo_task_cpu_periods_total{instance="bad",task="bare",principal="ann"}'
        values: 0+600x60
    alert_rule_test:
      - {alertname: MezzoTaskThrottled, eval_time: 14m, exp_alerts: []}
      - alertname: MezzoTaskThrottled
        eval_time: 21m
        exp_alerts:
          - exp_labels: {instance: "bad", task: "bare", principal: "ann", severity: "info"}
            exp_annotations:
              summary: "Task bare of ann is stopped by its CPU limit half of the time."
              description: "Raise the limit, if the task must answer quickly. Run `mezzo describe bare`."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_protection{team="eng",volume="shop_data",state="no_space"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="eng",volume="logs",state="no_space"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="eng",volume="cache",state="off"}'
        values: 1x70
    alert_rule_test:
      - {alertname: MezzoVolumesLackSnapshots, eval_time: 59m, exp_alerts: []}
      - alertname: MezzoVolumesLackSnapshots
        eval_time: 61m
        exp_alerts:
          - exp_labels: {team: "eng", state: "no_space", severity: "warning"}
            exp_annotations:
              summary: "Some volumes of team eng get no snapshots: no_space."
              description: "`mezzo volumes --team eng` names the volumes and the fix."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_protection{team="eng",volume="shop_data",state="overdue"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="eng",volume="files",state="protected"}'
        values: 1x70
    alert_rule_test:
      - {alertname: MezzoSnapshotOverdue, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoSnapshotOverdue
        eval_time: 11m
        exp_alerts:
          - exp_labels: {team: "eng", volume: "shop_data", severity: "critical"}
            exp_annotations:
              summary: "Volume shop_data of team eng has no recent snapshot that would survive its machine."
              description: "`mezzo volumes --team eng` shows why."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_newer_copies{team="eng",volume="shop_data"}'
        values: 1x70
      - series: 'mezzo_volume_newer_copies{team="eng",volume="files"}'
        values: 0x70
    alert_rule_test:
      - {alertname: MezzoVolumeHasNewerCopy, eval_time: 0m, exp_alerts: []}
      - alertname: MezzoVolumeHasNewerCopy
        eval_time: 2m
        exp_alerts:
          - exp_labels: {team: "eng", volume: "shop_data", severity: "warning"}
            exp_annotations:
              summary: "A machine has returned with newer data of volume shop_data of team eng."
              description: "`mezzo volumes --team eng` names the copy. Save what you need of it, and then remove it."
  - interval: 1m
    input_series:
      - {series: 'mezzo_component_failures_total{instance="m1",component="services"}', values: 0x4 1x60}
      - {series: 'mezzo_suspended_teams{instance="m1"}', values: 0x4 1x60}
    alert_rule_test:
      - {alertname: MezzoComponentFails, eval_time: 3m, exp_alerts: []}
      - {alertname: MezzoTeamSuspended, eval_time: 3m, exp_alerts: []}
      - alertname: MezzoComponentFails
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: "m1", component: "services", severity: "critical"}
            exp_annotations:
              summary: "Component services of master m1 has failed."
              description: "It restarts by itself. `mezzo admin replog status` shows whether that master leads. Report the stack from the master's log, and see docs/operation/suspend.md."
      - alertname: MezzoTeamSuspended
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: "m1", severity: "warning"}
            exp_annotations:
              summary: "Master m1 suspends the scheduler of a team."
              description: "No task of that team is replaced. When the cause is gone, remove --suspend_teams from each master that `mezzo admin replog status` lists."
  # A cluster with a leader is fine, also after one failover.
  - interval: 1m
    input_series:
      - {series: 'mezzo_master_elected{instance="m1"}', values: 1x4 0x60}
      - {series: 'mezzo_master_elected{instance="m2"}', values: 0x5 1x60}
    alert_rule_test:
      - {alertname: MezzoNoLeader, eval_time: 8m, exp_alerts: []}
      - {alertname: MezzoLeaderChangesOften, eval_time: 8m, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'mezzo_service_team_unknown{team="eng"}', values: 1x60}
      - {series: 'mezzo_service_team_unknown{team="ops"}', values: 1 1 stale}
    alert_rule_test:
      - {alertname: MezzoTeamUnknown, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoTeamUnknown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {team: "eng", severity: "critical"}
            exp_annotations:
              summary: "The scheduler of team eng does not answer."
              description: "No other alert covers its services, jobs and volumes now. `mezzo ps --team eng` shows the tasks that run."
  # The alert lasts while the leader changes, and ends with a success.
  - interval: 1m
    input_series:
      - {series: 'mezzo_job_overdue{instance="m1",team="eng",project="shop",service="nightly"}', values: 0 0 1 1 stale}
      - {series: 'mezzo_job_overdue{instance="m2",team="eng",project="shop",service="nightly"}', values: _x5 1 1 0x9}
      - {series: 'mezzo_job_overdue{instance="m1",team="eng",project="shop",service="mail"}', values: 0x60}
    alert_rule_test:
      - {alertname: MezzoJobOverdue, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoJobOverdue
        eval_time: 4m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "nightly", severity: "critical"}
            exp_annotations:
              summary: "shop/nightly of team eng has not succeeded for two periods of its schedule."
              description: "`mezzo describe shop/nightly --team eng` shows the cause, and `mezzo queue shop/nightly --team eng` the runs."
      - {alertname: MezzoJobOverdue, eval_time: 9m, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'mezzo_volume_protection{team="eng",volume="shop_data",state="off",source="command"}', values: 1x60}
      - {series: 'mezzo_volume_protection{team="eng",volume="cache",state="off",source="file"}', values: 1x60}
      - {series: 'mezzo_volume_protection{team="eng",volume="files",state="protected",source="file"}', values: 1x60}
    alert_rule_test:
      - {alertname: MezzoVolumeUnprotected, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoVolumeUnprotected
        eval_time: 11m
        exp_alerts:
          - exp_labels: {team: "eng", volume: "shop_data", source: "command", severity: "warning"}
            exp_annotations:
              summary: "The snapshots of volume shop_data of team eng are turned off."
              description: "Its data would be lost with its machine. `mezzo volumes --team eng` shows the volume, and how to protect it."
          - exp_labels: {team: "eng", volume: "cache", source: "file", severity: "info"}
            exp_annotations:
              summary: "The snapshots of volume cache of team eng are turned off."
              description: "Its data would be lost with its machine. `mezzo volumes --team eng` shows the volume, and how to protect it."
  # Errors count on all agents together. Few errors, and old ones of an agent that dies or whose proxy restarts, raise no alert.
  - interval: 1m
    input_series:
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="shop.example",code="200"}', values: 0+100x60}
      - {series: 'mezzo_site_requests_total{instance="a2",team="eng",project="shop",service="web",host="shop.example",code="500"}', values: 0x5 10+10x60}
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="busy.example",code="200"}', values: 0+1000x60}
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="busy.example",code="503"}', values: 0+10x60}
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="quiet.example",code="500"}', values: 0x8 1x60}
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="old.example",code="200"}', values: 0+10x60}
      - {series: 'mezzo_site_requests_total{instance="a1",team="eng",project="shop",service="web",host="old.example",code="500"}', values: 130x8 0x60}
      - {series: 'mezzo_site_requests_total{instance="a2",team="eng",project="shop",service="web",host="old.example",code="500"}', values: 89x8 stale}
    alert_rule_test:
      - {alertname: MezzoSiteErrors, eval_time: 6m, exp_alerts: []}
      - alertname: MezzoSiteErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", host: "shop.example", severity: "critical"}
            exp_annotations:
              summary: "shop.example of team eng answers more than 5% of its requests with a status of 5xx."
              description: "`mezzo logs shop/web --team eng --tail 50` shows its output, and `mezzo releases shop --team eng` what has changed."
  # Without copies=none, each master repeats each agent's counters. A request still counts once, also if its agent is not scraped.
  - interval: 1m
    input_series:
      - {series: 'mezzo_site_requests_total{job="mezzo-agent",instance="a1",team="eng",project="shop",service="web",host="quiet.example",code="500"}', values: 0x8 3x60}
      - {series: 'mezzo_site_requests_total{job="mezzo-services",instance="m1",agent_id="1",team="eng",project="shop",service="web",host="quiet.example",code="500"}', values: 0x8 3x60}
      - {series: 'mezzo_site_requests_total{job="mezzo-services",instance="m2",agent_id="1",team="eng",project="shop",service="web",host="quiet.example",code="500"}', values: 0x8 3x60}
      - {series: 'mezzo_site_requests_total{job="mezzo-agent",instance="a1",team="eng",project="shop",service="web",host="shop.example",code="500"}', values: 0x8 3x60}
      - {series: 'mezzo_site_requests_total{job="mezzo-services",instance="m1",agent_id="1",team="eng",project="shop",service="web",host="shop.example",code="500"}', values: 0x8 3x60}
      - {series: 'mezzo_site_requests_total{job="mezzo-services",instance="m1",agent_id="2",team="eng",project="shop",service="web",host="shop.example",code="500"}', values: 0x8 3x60}
    alert_rule_test:
      - alertname: MezzoSiteErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", host: "shop.example", severity: "critical"}
            exp_annotations:
              summary: "shop.example of team eng answers more than 5% of its requests with a status of 5xx."
              description: "`mezzo logs shop/web --team eng --tail 50` shows its output, and `mezzo releases shop --team eng` what has changed."
  - interval: 1m
    input_series:
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="shop.example",le="2.5"}', values: 0+85x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="shop.example",le="5"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="shop.example",le="+Inf"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_count{team="eng",project="shop",service="web",host="shop.example"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="fast.example",le="2.5"}', values: 0+95x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="fast.example",le="5"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="fast.example",le="+Inf"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_count{team="eng",project="shop",service="web",host="fast.example"}', values: 0+100x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="quiet.example",le="2.5"}', values: 0+0x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="quiet.example",le="5"}', values: 0+1x60}
      - {series: 'mezzo_site_request_duration_seconds_bucket{team="eng",project="shop",service="web",host="quiet.example",le="+Inf"}', values: 0+1x60}
      - {series: 'mezzo_site_request_duration_seconds_count{team="eng",project="shop",service="web",host="quiet.example"}', values: 0+1x60}
    alert_rule_test:
      - {alertname: MezzoSiteSlow, eval_time: 4m, exp_alerts: []}
      - alertname: MezzoSiteSlow
        eval_time: 8m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", host: "shop.example", severity: "warning"}
            exp_annotations:
              summary: "shop.example of team eng needs more than 2.5 s for a tenth of its requests."
              description: "`mezzo describe shop/web --team eng` shows its replicas, and `mezzo top --once --team eng` their load."
  # A replica is named by its service, and an ID with a shell's characters stays out of the command.
  - interval: 1m
    input_series:
      - {series: 'mezzo_task_memory_working_set_bytes{task="shop.web.1",principal="team:eng",project="shop",service="web"}', values: 100x60}
      - {series: 'mezzo_task_memory_limit_bytes{task="shop.web.1",principal="team:eng",project="shop",service="web"}', values: 100x60}
      - {series: 'mezzo_task_memory_working_set_bytes{task="a;b",principal="ann"}', values: 100x60}
      - {series: 'mezzo_task_memory_limit_bytes{task="a;b",principal="ann"}', values: 100x60}
    alert_rule_test:
      - alertname: MezzoTaskNearMemoryLimit
        eval_time: 16m
        exp_alerts:
          - exp_labels: {task: "shop.web.1", principal: "team:eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "Task shop.web.1 of team:eng uses 95% of its memory limit."
              description: "The kernel kills it at the limit, so give it more memory. Run `mezzo describe shop/web --team eng`."
          - exp_labels: {task: "a;b", principal: "ann", severity: "warning"}
            exp_annotations:
              summary: "Task a;b of ann uses 95% of its memory limit."
              description: "The kernel kills it at the limit, so give it more memory. Run `mezzo top --once`."
  # Restarts count across a failover.
  - interval: 1m
    input_series:
      - {series: 'mezzo_service_restarts{instance="m1",team="eng",project="shop",service="web"}', values: 0x20 1 2 stale}
      - {series: 'mezzo_service_restarts{instance="m2",team="eng",project="shop",service="web"}', values: _x24 3 4x9}
    alert_rule_test:
      - alertname: MezzoServiceRestarts
        eval_time: 27m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "shop/web of team eng restarts again and again."
              description: "`mezzo describe shop/web --team eng` shows how its tasks ended."
