package httpapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/limits"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/flags"
	"mezzo/internal/prom"
	"mezzo/master/core"
	"mezzo/master/metrics"
)

// meters serves the master's metrics.
type meters struct {
	cfg      *Config      // the settings
	loop     func() Loop  // returns the current loop
	reader   *stateReader // decides what a caller may see
	limiter  *limiter     // bounds what each account uses
	election Election     // nil: this master always leads
	standbys func() int   // Deps.Standbys

	more func(context.Context) []prom.Series // Deps.Metrics
}

// metricsSnapshot serves GET /metrics/snapshot[?timeout=100ms]. The timeout parameter of Mesos is
// validated but otherwise ignored, because no individual metric can block.
func (h *meters) metricsSnapshot(w http.ResponseWriter, r *http.Request) {
	if text := r.URL.Query().Get("timeout"); text != "" {
		if _, err := flags.ParseDuration(text); err != nil {
			Fail(w, fmt.Errorf("timeout %q: %w", text, err))
			return
		}
	}
	s, err := h.snapshot(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	RespondJSON(w, r, metrics.Read(h.sources(r.Context(), s)))
}

// snapshot returns the state for metrics. It is empty if this master is a follower.
func (h *meters) snapshot(ctx context.Context) (*core.Snapshot, error) {
	if l := h.loop(); l.Status().Leads() {
		return readAll(ctx, l)
	}
	return &core.Snapshot{}, nil
}

// prometheus serves GET /metrics.
func (h *meters) prometheus(w http.ResponseWriter, r *http.Request) {
	s, err := h.snapshot(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	series := metrics.Series(h.sources(r.Context(), s))
	if h.more != nil {
		series = append(series, h.more(r.Context())...)
	}
	prom.Serve(w, r, series)
}

// metricList returns the metrics for GET_METRICS, sorted by name.
func (h *meters) metricList(ctx context.Context, s *core.Snapshot) []*v1.Metric {
	var list []*v1.Metric
	for name, value := range metrics.Read(h.sources(ctx, s)) {
		list = append(list, &v1.Metric{Name: &name, Value: proto.Float64(value)})
	}
	slices.SortFunc(list, func(a, b *v1.Metric) int { return strings.Compare(a.GetName(), b.GetName()) })
	return list
}

// sources collects the inputs of the metrics. It hides the frameworks, roles and
// principals that the caller of ctx may not see.
func (h *meters) sources(ctx context.Context, s *core.Snapshot) metrics.Sources {
	sources := h.loop().Metrics()
	sources.Snapshot, sources.Started, sources.Now = s, h.cfg.Started, time.Now()
	sources.Shown = h.reader.visible(ctx, s.WithoutCompleted())
	sources.Calls = maps.Clone(h.limiter.counts())
	policy, caller := h.reader.guard.Policy(), guard.Caller(ctx)
	maps.DeleteFunc(sources.Calls, func(principal string, _ limits.Count) bool {
		return !policy.Allows(caller, access.Need{Action: access.ViewFrameworks, Object: access.Object{Owner: principal}})
	})
	if h.election != nil {
		// The number of voters in the replicated log, and whether this master's replica is one of them.
		sources.Replicas, sources.Recovered = h.election.Replicas()
	}
	if h.standbys != nil {
		sources.Standbys = h.standbys()
	}
	return sources
}

// systemStats serves GET /system/stats: the machine's load, processors and memory.
//
// Source: 3rdparty/libprocess/include/process/system.hpp.
func (h *meters) systemStats(w http.ResponseWriter, r *http.Request) {
	values, out := make(map[string]float64), make(map[string]float64)
	metrics.System(values)
	for name, v := range values {
		name = strings.TrimPrefix(name, "system/")
		if strings.HasPrefix(name, "load_") {
			name = "avg_" + name
		}
		out[name] = v
	}
	RespondJSON(w, r, out)
}
