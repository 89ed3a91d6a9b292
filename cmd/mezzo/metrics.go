package main

import (
	"context"
	"time"

	"mezzo/access/authority"
	"mezzo/access/site"
	"mezzo/internal/prom"
	"mezzo/internal/supervise"
	"mezzo/master/ensemble"
)

// certificateMetrics returns the source of the metrics about a machine's certificates. Both arguments may be nil.
func certificateMetrics(identity func() *authority.Identity, own *site.Certificates) func(context.Context) []prom.Series {
	return func(context.Context) (series []prom.Series) {
		add := func(which string, expires time.Time) {
			if !expires.IsZero() {
				series = append(series, prom.Series{
					Name: "mezzo_certificate_expiry_timestamp_seconds", Kind: prom.Gauge, Help: "when the certificate expires",
					Labels: prom.Labels{"certificate": which}, Value: float64(expires.Unix()),
				})
			}
		}
		if identity != nil {
			add("machine", identity().Expires())
			add("authority", identity().SignerExpires())
		}
		add("site", own.Expires())
		return series
	}
}

// masterMetrics returns the source of the metrics about a master's certificates and its replica of the log.
func masterMetrics(identity func() *authority.Identity, own *site.Certificates, e *ensemble.Ensemble) func(context.Context) []prom.Series {
	certificates := certificateMetrics(identity, own)
	return func(ctx context.Context) []prom.Series { return append(certificates(ctx), e.Metrics(ctx)...) }
}

// withComponentMetrics adds the failures of a master's components, and its suspended teams, to a source of metrics.
func withComponentMetrics(
	others func(context.Context) []prom.Series, s *supervise.Supervisor, suspended []string,
) func(context.Context) []prom.Series {
	return func(ctx context.Context) []prom.Series {
		series := append(others(ctx), prom.Series{
			Name: "mezzo_suspended_teams", Kind: prom.Gauge, Help: "teams in --suspend_teams", Value: float64(len(suspended)),
		})
		for _, f := range s.Failures() {
			series = append(series, prom.Series{
				Name: "mezzo_component_failures_total", Kind: prom.Counter, Help: "panics and errors of a component beside the master",
				Labels: prom.Labels{"component": f.Component}, Value: float64(f.Count),
			})
		}
		return series
	}
}
