# Scrapes a secured mezzo cluster. Replace the targets. docs/operation/monitoring.md explains the two files.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [/usr/share/mezzo/monitoring/alerts.yml]
alerting: {alertmanagers: [{static_configs: [{targets: ["localhost:9093"]}]}]}
scrape_configs:
  - job_name: mezzo-master
    scheme: https
    basic_auth: &login {username: prometheus, password_file: /etc/prometheus/mezzo.secret}
    tls_config: &tls {ca_file: /etc/prometheus/mezzo.crt}
    static_configs: &masters [{targets: ["h1:5050", "h2:5050", "h3:5050"]}]
  - job_name: mezzo-agent
    scheme: https
    basic_auth: *login
    tls_config: *tls
    params: {min_task_age: [30s]}
    static_configs: [{targets: ["h4:5051", "h5:5051"]}]
  - job_name: mezzo-services
    scheme: https
    basic_auth: *login
    tls_config: *tls
    metrics_path: /services/metrics
    params: {team: ["*"], mezzo_key: [none], copies: [none]} # no master redirects, or repeats another daemon's series
    static_configs: *masters
  # The metrics of all teams' services. docs/operation/scraping.md explains this job, and the permission that it needs.
  - job_name: mezzo-replicas
    scheme: https
    basic_auth: *login
    tls_config: *tls
    http_sd_configs: # if Prometheus can't reach the agents, add ?via=leader to each URL
      - {url: "https://h1:5050/services/scrape-targets", basic_auth: *login, tls_config: *tls, refresh_interval: 15s}
      - {url: "https://h2:5050/services/scrape-targets", basic_auth: *login, tls_config: *tls, refresh_interval: 15s}
      - {url: "https://h3:5050/services/scrape-targets", basic_auth: *login, tls_config: *tls, refresh_interval: 15s}
    # Tenants write these answers. They must not choose their labels or times, nor pose as the cluster or as Prometheus.
    honor_labels: false
    honor_timestamps: false
    follow_redirects: false
    sample_limit: 100000
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: mezzo_.*|up|ALERTS.*|scrape_(duration_seconds|samples_.*|series_added)
        action: drop
