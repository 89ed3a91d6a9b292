// Package monitoring tests how people watch and inspect a closed cluster: with a real Prometheus and Alertmanager and the files
// in packaging/monitoring, and with `mezzo cp`, `port-forward` and `ps --watch`.
package monitoring
