// Package scraping tests that one real Prometheus, with packaging/monitoring/prometheus.yml, scrapes the services of all teams.
package scraping
