# Tests of alerts.yml: promtool test rules alerts_test.yml
# Each alert must be silent at first. Later it must fire for the bad series only.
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
              description: "Look for slow disks, lost packets and restarts in the masters' logs."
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
              description: "Check its disk, and its network to the leader."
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
              description: "Give the masters faster disks, or disks of their own."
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
              description: "A machine renews its own 30 days before; its log says why that fails. Replace a site's certificate in the file of --cert."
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
              description: "Run `mezzo admin authority rotate`."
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
              description: "It gets no new tasks. Its log says why."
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
              description: "Raise LimitNOFILE in its unit."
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
              description: "Totals are still complete, but omitted services raise no alerts. `mezzo frameworks` shows which principal has many."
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
              description: "`mezzo describe PROJECT/SERVICE` shows why."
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
              description: "`mezzo describe PROJECT/SERVICE` shows the cause and the next step."
      - {alertname: MezzoServiceDown, eval_time: 6m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'mezzo_service_state{team="eng",project="shop",service="web",state="failing"}'
        values: 1x60
      - series: 'mezzo_service_state{team="eng",project="shop",service="db",state="healthy"}'
        values: 1x60
    alert_rule_test:
      - {alertname: MezzoServiceFailing, eval_time: 1m, exp_alerts: []}
      - alertname: MezzoServiceFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "critical"}
            exp_annotations:
              summary: "shop/web of team eng is in a crash loop."
              description: "`mezzo logs --previous PROJECT/SERVICE` shows the output of the task that crashed."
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
              description: "`mezzo describe PROJECT/SERVICE` names the port."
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
              description: "`mezzo describe PROJECT/SERVICE` shows how its tasks ended."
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
              description: "`mezzo describe PROJECT/SERVICE` shows why."
  - interval: 1m
    input_series:
      - series: 'mezzo_job_last_run_failed{instance="m1",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_job_last_run_failed{instance="m2",team="eng",project="shop",service="web"}'
        values: 1x60
      - series: 'mezzo_job_last_run_failed{team="eng",project="shop",service="db"}'
        values: 0x60
    alert_rule_test:
      - {alertname: MezzoJobFailed, eval_time: 0m, exp_alerts: []}
      - alertname: MezzoJobFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {team: "eng", project: "shop", service: "web", severity: "warning"}
            exp_annotations:
              summary: "The latest run of shop/web of team eng has failed."
              description: "`mezzo logs PROJECT/JOB` shows its output."
  - interval: 1m
    input_series:
      - series: 'mezzo_task_memory_working_set_bytes{instance="good",task="t",principal="ann"}'
        values: 50x60
      - series: 'mezzo_task_memory_working_set_bytes{instance="bad",task="t",principal="ann"}'
        values: 99x60
      - series: 'mezzo_task_memory_limit_bytes{instance="good",task="t",principal="ann"}'
        values: 100x60
      - series: 'mezzo_task_memory_limit_bytes{instance="bad",task="t",principal="ann"}'
        values: 100x60
    alert_rule_test:
      - {alertname: MezzoTaskNearMemoryLimit, eval_time: 14m, exp_alerts: []}
      - alertname: MezzoTaskNearMemoryLimit
        eval_time: 21m
        exp_alerts:
          - exp_labels: {instance: "bad", task: "t", principal: "ann", severity: "warning"}
            exp_annotations:
              summary: "Task t of ann uses 95% of its memory limit."
              description: "The kernel kills it at the limit. Give it more memory."
  - interval: 1m
    input_series:
      - series: 'mezzo_task_cpu_throttled_periods_total{instance="good",task="t",principal="ann"}'
        values: 0+10x60
      - series: 'mezzo_task_cpu_throttled_periods_total{instance="bad",task="t",principal="ann"}'
        values: 0+400x60
      - series: 'mezzo_task_cpu_periods_total{instance="good",task="t",principal="ann"}'
        values: 0+600x60
      - series: 'mezzo_task_cpu_periods_total{instance="bad",task="t",principal="ann"}'
        values: 0+600x60
    alert_rule_test:
      - {alertname: MezzoTaskThrottled, eval_time: 14m, exp_alerts: []}
      - alertname: MezzoTaskThrottled
        eval_time: 21m
        exp_alerts:
          - exp_labels: {instance: "bad", task: "t", principal: "ann", severity: "info"}
            exp_annotations:
              summary: "Task t of ann is stopped by its CPU limit half of the time."
              description: "Raise the limit, if the task must answer quickly."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_protection{team="eng",volume="data",state="no_space"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="ops",volume="logs",state="no_space"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="eng",volume="cache",state="off"}'
        values: 1x70
    alert_rule_test:
      - {alertname: MezzoVolumesLackSnapshots, eval_time: 59m, exp_alerts: []}
      - alertname: MezzoVolumesLackSnapshots
        eval_time: 61m
        exp_alerts:
          - exp_labels: {state: "no_space", severity: "warning"}
            exp_annotations:
              summary: "Some volumes get no snapshots: no_space."
              description: "`mezzo doctor` names the volumes and the fix."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_protection{team="eng",volume="data",state="overdue"}'
        values: 1x70
      - series: 'mezzo_volume_protection{team="eng",volume="files",state="protected"}'
        values: 1x70
    alert_rule_test:
      - {alertname: MezzoSnapshotOverdue, eval_time: 9m, exp_alerts: []}
      - alertname: MezzoSnapshotOverdue
        eval_time: 11m
        exp_alerts:
          - exp_labels: {team: "eng", volume: "data", severity: "critical"}
            exp_annotations:
              summary: "Volume data of team eng has no recent snapshot that would survive its machine."
              description: "`mezzo volumes` shows why."
  - interval: 1m
    input_series:
      - series: 'mezzo_volume_newer_copies{team="eng",volume="data"}'
        values: 1x70
      - series: 'mezzo_volume_newer_copies{team="eng",volume="files"}'
        values: 0x70
    alert_rule_test:
      - {alertname: MezzoVolumeHasNewerCopy, eval_time: 0m, exp_alerts: []}
      - alertname: MezzoVolumeHasNewerCopy
        eval_time: 2m
        exp_alerts:
          - exp_labels: {team: "eng", volume: "data", severity: "warning"}
            exp_annotations:
              summary: "A machine has returned with newer data of volume data of team eng."
              description: "`mezzo volumes` names the copy. Save what you need of it, and then remove it."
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
              description: "It restarts by itself. Report the stack from the master's log, and see docs/operation/suspend.md."
      - alertname: MezzoTeamSuspended
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: "m1", severity: "warning"}
            exp_annotations:
              summary: "Master m1 suspends the scheduler of a team."
              description: "No task of that team is replaced. Remove --suspend_teams when the cause is gone."
  # A cluster with a leader is fine, also after one failover.
  - interval: 1m
    input_series:
      - {series: 'mezzo_master_elected{instance="m1"}', values: 1x4 0x60}
      - {series: 'mezzo_master_elected{instance="m2"}', values: 0x5 1x60}
    alert_rule_test:
      - {alertname: MezzoNoLeader, eval_time: 8m, exp_alerts: []}
      - {alertname: MezzoLeaderChangesOften, eval_time: 8m, exp_alerts: []}
