# Alert rules for one mezzo cluster. They expect the names of the jobs in prometheus.yml.
# After a change, run: promtool test rules alerts_test.yml
groups:
  - name: mezzo-masters
    rules:
      - alert: MezzoNoLeader
        expr: absent(mezzo_master_elected == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No master leads."
          description: "Tasks keep running, but none can start. Run `mezzo admin replog status`."
      - alert: MezzoMasterDown
        expr: up{job="mezzo-master"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Master {{ $labels.instance }} can't be scraped."
          description: "The cluster needs a majority of its masters. Run `mezzo admin replog status`."
      - alert: MezzoComponentFails
        expr: increase(mezzo_component_failures_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Component {{ $labels.component }} of master {{ $labels.instance }} has failed."
          description: "It restarts by itself. Report the stack from the master's log, and see docs/operation/suspend.md."
      - alert: MezzoTeamSuspended
        expr: mezzo_suspended_teams > 0
        labels: {severity: warning}
        annotations:
          summary: "Master {{ $labels.instance }} suspends the scheduler of a team."
          description: "No task of that team is replaced. Remove --suspend_teams when the cause is gone."
      - alert: MezzoLeaderChangesOften
        expr: sum(changes(mezzo_master_elected[30m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader has changed more than three times in 30 minutes."
          description: "Look for slow disks, lost packets and restarts in the masters' logs."
      - alert: MezzoLogUnhealthy
        expr: mezzo_log_healthy == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The replica of the log on {{ $labels.instance }} has a problem."
          description: "`mezzo admin replog status` names it, and docs/operation/replog.md has the repair."
      - alert: MezzoLogLags
        expr: max by (replica) (mezzo_log_replica_lag_entries) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} lags behind the leader."
          description: "Check its disk, and its network to the leader."
      - alert: MezzoLogSlow
        expr: |
          mezzo_registrar_state_store_percentile_seconds{percentile="90"} > 0.5
          and ignoring (percentile) rate(mezzo_registrar_state_store_samples_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Master {{ $labels.instance }} needs more than 0.5 s to save a change."
          description: "Give the masters faster disks, or disks of their own."
  - name: mezzo-machines
    rules:
      - alert: MezzoCertificateExpires
        expr: mezzo_certificate_expiry_timestamp_seconds{certificate!="authority"} - time() < 14 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days."
          description: "A machine renews its own 30 days before; its log says why that fails. Replace a site's certificate in the file of --cert."
      - alert: MezzoAuthorityExpires
        expr: min(mezzo_certificate_expiry_timestamp_seconds{certificate="authority"}) - time() < 180 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster's CA certificate expires within 180 days."
          description: "Run `mezzo admin authority rotate`."
      - alert: MezzoAgentDown
        expr: up{job="mezzo-agent"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.instance }} can't be scraped."
          description: "`mezzo agents` shows whether the masters reach it."
      - alert: MezzoAgentNotRegistered
        expr: mezzo_agent_registered == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.instance }} is not registered with a master."
          description: "It gets no new tasks. Its log says why."
      - alert: MezzoAgentSick
        expr: >-
          mezzo_agent_conditions_disk_full + mezzo_agent_conditions_disk_failing + mezzo_agent_conditions_containerd_down > 0
          or mezzo_agent_conditions_launch_failing + mezzo_agent_conditions_health_check_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.instance }} is sick, for example with a full disk or a broken runtime."
          description: "It gets no new tasks. `mezzo agents` says what to do."
      - alert: MezzoNetworkProblem
        expr: mezzo_agent_network_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster network has a problem on {{ $labels.instance }}."
          description: "Run `mezzo network problems`."
      - alert: MezzoFewDescriptors
        expr: process_open_fds{job=~"mezzo-.+"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses 80% of its file descriptors."
          description: "Raise LimitNOFILE in its unit."
      - alert: MezzoSeriesOmitted
        expr: mezzo_omitted_series > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has more tasks, services or frameworks than one scrape can list."
          description: "Totals are still complete, but omitted services raise no alerts. `mezzo frameworks` shows which principal has many."
  - name: mezzo-services
    rules:
      - alert: MezzoServiceDown
        # The masters have waited already. The range keeps the alert firing through a failover and a crash loop.
        expr: max by (team, project, service) (max_over_time(mezzo_service_down[1m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} is down."
          description: "`mezzo describe PROJECT/SERVICE` shows the cause and the next step."
      - alert: MezzoServiceDegraded
        expr: |
          max by (team, project, service) (
            mezzo_service_replicas_ready < mezzo_service_replicas_desired unless mezzo_job_last_run_failed
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} lacks replicas."
          description: "`mezzo describe PROJECT/SERVICE` shows why."
      - alert: MezzoServiceFailing
        expr: max by (team, project, service) (mezzo_service_state{state="failing"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} is in a crash loop."
          description: "`mezzo logs --previous PROJECT/SERVICE` shows the output of the task that crashed."
      - alert: MezzoServiceNotListening
        expr: max by (team, project, service) (mezzo_service_replicas_not_listening) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} does not listen on a published port."
          description: "`mezzo describe PROJECT/SERVICE` names the port."
      - alert: MezzoServiceRestarts
        expr: max by (team, project, service) (delta(mezzo_service_restarts[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} restarts again and again."
          description: "`mezzo describe PROJECT/SERVICE` shows how its tasks ended."
      - alert: MezzoRolloutFailed
        expr: max by (team, project, service) (mezzo_service_rollout_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The latest start or update of {{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} has failed."
          description: "`mezzo describe PROJECT/SERVICE` shows why."
      - alert: MezzoJobFailed
        expr: max by (team, project, service) (mezzo_job_last_run_failed) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The latest run of {{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} has failed."
          description: "`mezzo logs PROJECT/JOB` shows its output."
      - alert: MezzoVolumesLackSnapshots
        expr: max by (state) (mezzo_volume_protection{state=~"no_machine|no_space|no_freezer"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Some volumes get no snapshots: {{ $labels.state }}."
          description: "`mezzo doctor` names the volumes and the fix."
      - alert: MezzoSnapshotOverdue
        expr: max by (team, volume) (mezzo_volume_protection{state=~"overdue|at_risk|unknown"}) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} of team {{ $labels.team }} has no recent snapshot that would survive its machine."
          description: "`mezzo volumes` shows why."
      - alert: MezzoVolumeHasNewerCopy
        expr: max by (team, volume) (mezzo_volume_newer_copies) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A machine has returned with newer data of volume {{ $labels.volume }} of team {{ $labels.team }}."
          description: "`mezzo volumes` names the copy. Save what you need of it, and then remove it."
      - alert: MezzoTaskNearMemoryLimit
        expr: mezzo_task_memory_working_set_bytes / mezzo_task_memory_limit_bytes > 0.95
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }}{{ $labels.executor }} of {{ $labels.principal }} uses 95% of its memory limit."
          description: "The kernel kills it at the limit. Give it more memory."
      - alert: MezzoTaskThrottled
        expr: rate(mezzo_task_cpu_throttled_periods_total[5m]) / rate(mezzo_task_cpu_periods_total[5m]) > 0.5
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Task {{ $labels.task }}{{ $labels.executor }} of {{ $labels.principal }} is stopped by its CPU limit half of the time."
          description: "Raise the limit, if the task must answer quickly."
