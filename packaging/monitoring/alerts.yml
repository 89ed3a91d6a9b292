# Alert rules for one mezzo cluster. They expect the names of the jobs in prometheus.yml.
# Each description has a command that an operator outside the team can paste.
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
          description: "It restarts by itself. `mezzo admin replog status` shows whether that master leads. Report the stack from the master's log, and see docs/operation/suspend.md."
      - alert: MezzoTeamSuspended
        expr: mezzo_suspended_teams > 0
        labels: {severity: warning}
        annotations:
          summary: "Master {{ $labels.instance }} suspends the scheduler of a team."
          description: "No task of that team is replaced. When the cause is gone, remove --suspend_teams from each master that `mezzo admin replog status` lists."
      - alert: MezzoLeaderChangesOften
        expr: sum(changes(mezzo_master_elected[30m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader has changed more than three times in 30 minutes."
          description: "Run `mezzo admin replog status`, and look for slow disks, lost packets and restarts in the masters' logs."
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
          description: "Run `mezzo admin replog status`, and check its disk and its network to the leader."
      - alert: MezzoLogSlow
        expr: |
          mezzo_registrar_state_store_percentile_seconds{percentile="90"} > 0.5
          and ignoring (percentile) rate(mezzo_registrar_state_store_samples_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Master {{ $labels.instance }} needs more than 0.5 s to save a change."
          description: "`mezzo admin replog status` shows how far each replica is. Give the masters faster disks, or disks of their own."
  - name: mezzo-machines
    rules:
      - alert: MezzoCertificateExpires
        expr: mezzo_certificate_expiry_timestamp_seconds{certificate!="authority"} - time() < 14 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days."
          description: "A machine renews its own 30 days before; its log says why that fails, and `mezzo agents` whether it is connected. Replace a site's certificate in the file of --cert."
      - alert: MezzoAuthorityExpires
        expr: min(mezzo_certificate_expiry_timestamp_seconds{certificate="authority"}) - time() < 180 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster's CA certificate expires within 180 days."
          description: "Every machine must get a new certificate, so check them with `mezzo agents`. An admin then runs `mezzo admin authority rotate`."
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
          description: "It gets no new tasks. Its log says why, and `mezzo agents` shows what the masters know of it."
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
        expr: process_open_fds{job=~"mezzo-master|mezzo-agent"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses 80% of its file descriptors."
          description: "Raise LimitNOFILE in its unit. `mezzo agents` shows how busy the machines are."
      - alert: MezzoSeriesOmitted
        expr: mezzo_omitted_series > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has more tasks, services or frameworks than one scrape can list."
          description: "Totals are still complete, but omitted services raise no alerts. `mezzo services --all` and `mezzo frameworks` show who has many."
  # Only the leader has these series. The ranges of one minute keep an alert firing through a failover.
  - name: mezzo-services
    rules:
      - alert: MezzoTeamUnknown
        expr: max by (team) (max_over_time(mezzo_service_team_unknown[1m])) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The scheduler of team {{ $labels.team }} does not answer."
          description: "No other alert covers its services, jobs and volumes now. `mezzo ps --team {{ $labels.team }}` shows the tasks that run."
      - alert: MezzoServiceDown
        # The masters have waited already. The range also keeps the alert firing through a crash loop.
        expr: max by (team, project, service) (max_over_time(mezzo_service_down[1m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} is down."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows the cause and the next step."
      - alert: MezzoServiceDegraded
        expr: |
          max by (team, project, service) (
            last_over_time(mezzo_service_replicas_ready[1m]) < last_over_time(mezzo_service_replicas_desired[1m])
            unless last_over_time(mezzo_job_last_run_failed[1m])
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} lacks replicas."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows why."
      - alert: MezzoServiceFailing
        expr: max by (team, project, service) (max_over_time(mezzo_service_state{state="failing"}[1m])) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} is in a crash loop."
          description: "`mezzo logs --previous {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows the output of the task that crashed."
      - alert: MezzoServiceNotListening
        expr: max by (team, project, service) (max_over_time(mezzo_service_replicas_not_listening[1m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} does not listen on a published port."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` names the port."
      - alert: MezzoServiceRestarts
        expr: delta((max by (team, project, service) (mezzo_service_restarts))[15m:30s]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} restarts again and again."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows how its tasks ended."
      - alert: MezzoRolloutFailed
        expr: max by (team, project, service) (max_over_time(mezzo_service_rollout_failed[1m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The latest start or update of {{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} has failed."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows why."
      - alert: MezzoJobFailed
        expr: max by (team, project, service) (max_over_time(mezzo_job_last_run_failed[1m])) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The latest run of {{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} has failed."
          description: "`mezzo logs {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows its output."
      - alert: MezzoJobOverdue
        # The masters have waited for two periods of the job's own schedule.
        expr: max by (team, project, service) (max_over_time(mezzo_job_overdue[1m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} of team {{ $labels.team }} has not succeeded for two periods of its schedule."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows the cause, and `mezzo queue {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` the runs."
      - alert: MezzoVolumeUnprotected
        expr: max by (team, volume, source) (max_over_time(mezzo_volume_protection{state="off"}[1m])) == 1
        for: 10m
        # A project's file can declare that the data is disposable.
        labels: {severity: '{{ if eq $labels.source "file" }}info{{ else }}warning{{ end }}'}
        annotations:
          summary: "The snapshots of volume {{ $labels.volume }} of team {{ $labels.team }} are turned off."
          description: "Its data would be lost with its machine. `mezzo volumes --team {{ $labels.team }}` shows the volume, and how to protect it."
      - alert: MezzoVolumesLackSnapshots
        expr: max by (team, state) (max_over_time(mezzo_volume_protection{state=~"no_machine|no_space|no_freezer"}[1m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Some volumes of team {{ $labels.team }} get no snapshots: {{ $labels.state }}."
          description: "`mezzo volumes --team {{ $labels.team }}` names the volumes and the fix."
      - alert: MezzoSnapshotOverdue
        expr: max by (team, volume) (max_over_time(mezzo_volume_protection{state=~"overdue|at_risk|unknown"}[1m])) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} of team {{ $labels.team }} has no recent snapshot that would survive its machine."
          description: "`mezzo volumes --team {{ $labels.team }}` shows why."
      - alert: MezzoVolumeHasNewerCopy
        expr: max by (team, volume) (max_over_time(mezzo_volume_newer_copies[1m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A machine has returned with newer data of volume {{ $labels.volume }} of team {{ $labels.team }}."
          description: "`mezzo volumes --team {{ $labels.team }}` names the copy. Save what you need of it, and then remove it."
  # Each agent counts the requests that it has served, so these rules add up the agents' rates.
  - name: mezzo-sites
    rules:
      - alert: MezzoSiteErrors
        # Unless its job has copies=none, each master repeats the agents' counters. The most complete of these sources counts.
        expr: |
          (max by (team, project, service, host) (
            sum by (team, project, service, host) (increase(mezzo_site_requests_total{job!="mezzo-services",code=~"5.."}[5m]))
            or sum by (team, project, service, host, instance) (increase(mezzo_site_requests_total{job="mezzo-services",code=~"5.."}[5m]))
          ) >= 5)
          / max by (team, project, service, host) (
            sum by (team, project, service, host) (increase(mezzo_site_requests_total{job!="mezzo-services"}[5m]))
            or sum by (team, project, service, host, instance) (increase(mezzo_site_requests_total{job="mezzo-services"}[5m]))
          ) > 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.host }} of team {{ $labels.team }} answers more than 5% of its requests with a status of 5xx."
          description: "`mezzo logs {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }} --tail 50` shows its output, and `mezzo releases {{ $labels.project }} --team {{ $labels.team }}` what has changed."
      - alert: MezzoSiteSlow
        expr: |
          histogram_quantile(0.9, sum by (team, project, service, host, le) (rate(mezzo_site_request_duration_seconds_bucket[5m]))) > 2.5
          and sum by (team, project, service, host) (increase(mezzo_site_request_duration_seconds_count[5m])) >= 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} of team {{ $labels.team }} needs more than 2.5 s for a tenth of its requests."
          description: "`mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ $labels.team }}` shows its replicas, and `mezzo top --once --team {{ $labels.team }}` their load."
  # A framework chooses the IDs of its tasks, so a command contains an ID only if a shell would take it literally.
  - name: mezzo-tasks
    rules:
      - alert: MezzoTaskNearMemoryLimit
        expr: mezzo_task_memory_working_set_bytes / mezzo_task_memory_limit_bytes > 0.95
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }}{{ $labels.executor }} of {{ $labels.principal }} uses 95% of its memory limit."
          description: >-
            The kernel kills it at the limit, so give it more memory.
            {{ if and $labels.project (match "^team:" $labels.principal) -}}
            Run `mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ reReplaceAll "^team:" "" $labels.principal }}`.
            {{- else if match `^\w[\w.:@-]*$` $labels.task -}}
            Run `mezzo describe {{ $labels.task }}`.
            {{- else -}}
            Run `mezzo top --once`.
            {{- end }}
      - alert: MezzoTaskThrottled
        expr: rate(mezzo_task_cpu_throttled_periods_total[5m]) / rate(mezzo_task_cpu_periods_total[5m]) > 0.5
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Task {{ $labels.task }}{{ $labels.executor }} of {{ $labels.principal }} is stopped by its CPU limit half of the time."
          description: >-
            Raise the limit, if the task must answer quickly.
            {{ if and $labels.project (match "^team:" $labels.principal) -}}
            Run `mezzo describe {{ $labels.project }}/{{ $labels.service }} --team {{ reReplaceAll "^team:" "" $labels.principal }}`.
            {{- else if match `^\w[\w.:@-]*$` $labels.task -}}
            Run `mezzo describe {{ $labels.task }}`.
            {{- else -}}
            Run `mezzo top --once`.
            {{- end }}
