# Sends mezzo's alerts, with their commands, to Slack or Mattermost. docs/operation/monitoring.md explains the setup.
route:
  receiver: chat
  group_by: [alertname, team]
  group_wait: 5s
  group_interval: 1m
  routes:
    - {matchers: ['severity = "info"'], receiver: nobody}
receivers:
  - name: nobody
  - name: chat
    slack_configs:
      - api_url_file: /etc/prometheus/chat.url
        send_resolved: true
        title: "{{ .GroupLabels.alertname }}"
        # Tenants choose the IDs of tasks, and "<" would let an ID mention a whole channel.
        text: |-
          {{ range .Alerts.Firing }}{{ .Annotations.summary | reReplaceAll "<" "&lt;" }} {{ .Annotations.description }}
          {{ end }}{{ range .Alerts.Resolved }}Resolved: {{ .Annotations.summary | reReplaceAll "<" "&lt;" }}
          {{ end }}
