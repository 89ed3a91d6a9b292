package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/prom"
	"mezzo/isolator"
)

// counters lists the metrics that only grow. All others are gauges.
var counters = []string{
	"slave/tasks_finished", "slave/tasks_failed", "slave/tasks_killed", "slave/tasks_error", "slave/tasks_lost", "slave/tasks_gone",
	"slave/executors_terminated", "slave/valid_status_updates", "slave/invalid_status_updates", "slave/container_launch_errors",
	"slave/containers_preempted", "slave/preempted_cpu_secs", "gc/path_removals_succeeded", "gc/path_removals_failed",
	"containerizer/mesos/container_destroy_errors", "containerizer/mesos/provisioner/remove_container_errors",
	"containerizer/fetcher/task_fetches_succeeded", "containerizer/fetcher/task_fetches_failed", "slave/network_repairs",
}

// describeMetric returns the kind and the help text of an entry of /metrics/snapshot.
func describeMetric(name string) (kind, help string) {
	if i := slices.IndexFunc(metrics, func(m metric) bool { return m.name == name }); i >= 0 {
		if slices.Contains(counters, name) {
			return prom.Counter, metrics[i].help
		}
		return prom.Gauge, metrics[i].help
	}
	help = map[string]string{ // see resourceMetrics
		"total": "total of the agent", "used": "allocated to tasks", "percent": "allocated part of the total, 0 to 1",
	}[name[strings.LastIndexByte(name, '_')+1:]]
	if strings.Contains(name, "_revocable_") {
		help += ", revocable"
	}
	return prom.Gauge, help
}

// defaultMinTaskAge keeps short tasks out of /metrics. Each would add series with one sample, from which no rate follows.
const defaultMinTaskAge = 30 * time.Second

// prometheus answers /metrics[?min_task_age=30s]. The totals cover all tasks, but only those that the caller may see have series.
func (s *Server) prometheus(w http.ResponseWriter, r *http.Request) error {
	minAge := defaultMinTaskAge
	if text := r.URL.Query().Get("min_task_age"); text != "" {
		var err error
		if minAge, err = time.ParseDuration(text); err != nil {
			return fmt.Errorf("min_task_age %.40q: want a duration such as 0s or 5m: %w", text, errs.Invalid)
		}
	}
	snap, err := s.Snapshot(r.Context())
	if err != nil {
		return err
	}
	visible := s.filterFor(r.Context(), snap)
	series := visible.taskSeries(time.Now().Add(-minAge))
	if s.VolumeOps != nil {
		isHidden := func(one prom.Series) bool { return visible.hidesVolumesOf != nil && visible.hidesVolumesOf(one.Owner) }
		series = append(series, slices.DeleteFunc(s.VolumeOps.Metrics(), isHidden)...)
	}
	series = append(series, s.siteSeries(r.Context(), snap.Agent.GetHostname())...)
	for name, value := range s.metricValues(snap) {
		kind, help := describeMetric(name)
		if converted, ok := prom.FromMesos(name, kind, help, value); ok && !isOnlyForMesos(name) {
			series = append(series, converted)
		}
	}
	if s.Metrics != nil {
		series = append(series, s.Metrics(r.Context())...)
	}
	prom.Serve(w, r, series)
	return nil
}

// siteSeries returns the counters of the HTTPS proxy, without the sites of teams whose services the caller may not see.
func (s *Server) siteSeries(ctx context.Context, host string) (series []prom.Series) {
	if s.SiteMetrics == nil {
		return nil
	}
	policy, caller := s.Guard.Policy(), guard.Caller(ctx)
	visible := map[string]bool{"": true} // by principal
	for _, one := range s.SiteMetrics() {
		if _, known := visible[one.Owner]; !known {
			visible[one.Owner] = policy.Allows(caller, access.OnTeam(access.ViewServices, teams.Of(one.Owner)))
		}
		if one.Owner == "" {
			one.Labels = prom.Labels{"agent": host}
		}
		if visible[one.Owner] {
			series = append(series, one)
		}
	}
	return series
}

// taskSeries returns the usage of the tasks that started before a time. A custom executor counts as one task, because its
// tasks share its container.
func (s *Snapshot) taskSeries(startedBefore time.Time) (series []prom.Series) {
	for _, f := range s.Frameworks {
		add := func(id ids.ContainerID, limits isolator.Limits, l prom.Labels) {
			if s.hidden[id] {
				return
			}
			l["principal"], l["framework"], l["framework_id"] = f.Info.GetPrincipal(), f.Info.GetName(), f.Info.GetId().GetValue()
			series = append(series, s.containerSeries(id, limits, l)...)
		}
		hasOldTask := map[ids.ContainerID]bool{} // by the container of an executor
		for _, t := range f.Tasks {
			statuses := t.Task.GetStatuses()
			if len(statuses) == 0 || statuses[0].GetTimestamp() > float64(startedBefore.UnixMicro())/1e6 {
				continue
			}
			hasOldTask[t.Parent] = true
			if t.Exists && !t.Custom {
				project, service := labels.ServiceOf(t.Info.GetName(), t.Info.GetLabels())
				add(t.Container, t.Limits, prom.Labels{"task": t.Info.GetTaskId().GetValue(), "project": project, "service": service})
			}
		}
		for _, x := range f.Executors {
			if x.Exists && !x.Group && hasOldTask[x.Container] {
				add(x.Container, x.Limits, prom.Labels{"executor": x.Info.GetExecutorId().GetValue()})
			}
		}
	}
	return series
}

// containerSeries returns the series of one container. It leaves out what is not measured, and limits that are not set.
func (s *Snapshot) containerSeries(id ids.ContainerID, limits isolator.Limits, l prom.Labels) (series []prom.Series) {
	add := func(name, help string, value float64) {
		kind := prom.Gauge
		if strings.HasSuffix(name, "_total") {
			kind = prom.Counter
		}
		series = append(series, prom.Series{Name: "mezzo_task_" + name, Kind: kind, Help: help, Labels: l, Value: value, Owner: l["principal"]})
	}
	if limits.Revocable {
		add("borrower", "1 if the task runs on borrowed capacity; other tasks lack this series", 1)
	}
	add("cpus_allocated", "CPUs that the task has reserved or borrowed", float64(limits.CPURequestMilli)/1000)
	add("memory_allocated_bytes", "memory that the task has reserved or borrowed", float64(limits.MemRequestBytes))
	if limits.CPULimitMilli > 0 {
		add("cpus_limit", "CPUs above which the task is throttled", float64(limits.CPULimitMilli)/1000)
	}
	if limits.MemLimitBytes > 0 {
		add("memory_limit_bytes", "memory above which the task is killed", float64(limits.MemLimitBytes))
	}
	if d, measured := s.Disk.Containers[id]; measured {
		add("disk_used_bytes", "disk space that the task uses", float64(d.Used.Bytes))
		if d.LimitBytes > 0 {
			add("disk_limit_bytes", "disk space that the task may use", float64(d.LimitBytes))
		}
		frozen := 0.0
		if d.Frozen {
			frozen = 1
		}
		add("frozen", "1 while the task is frozen because it was filling the disk", frozen)
	}
	u := s.Usage[id]
	if u == nil {
		return series
	}
	add("cpu_seconds_total", "CPU time of the task", u.CPU.Seconds())
	add("cpu_periods_total", "periods in which the CPU limit applied", float64(u.Periods))
	add("cpu_throttled_periods_total", "periods in which the CPU limit stopped the task", float64(u.ThrottledPeriods))
	add("memory_working_set_bytes", "memory without cold page cache", float64(u.MemWorkingSetBytes))
	add("oom_kills_total", "processes that were killed for lack of memory", float64(u.OOMKills))
	add("threads", "processes and threads", float64(u.Pids))
	if u.IO.Measured {
		add("io_read_bytes_total", "bytes that the task has read from disks", float64(u.IO.InBytes))
		add("io_written_bytes_total", "bytes that the task has written to disks", float64(u.IO.OutBytes))
	}
	if u.Network.Measured {
		add("network_received_bytes_total", "bytes that the task has received in its own network", float64(u.Network.InBytes))
		add("network_sent_bytes_total", "bytes that the task has sent in its own network", float64(u.Network.OutBytes))
	}
	for name, p := range map[string]*isolator.Pressure{"cpu": u.CPUPressure, "memory": u.MemPressure, "io": u.IOPressure} {
		if p != nil {
			add(name+"_waiting_seconds_total", "time in which a process waited for this resource", p.SomeTotal.Seconds())
		}
	}
	return series
}
