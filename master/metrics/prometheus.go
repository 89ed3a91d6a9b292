package metrics

import (
	"cmp"
	"strings"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/prom"
	"mezzo/master/core"
)

// undeclared describes the metrics that Declared lacks, by their prom.Pattern.
var undeclared = []Metric{
	{Name: "master/framework/subscribed", Kind: prom.Gauge, Help: "1 if the framework is subscribed"},
	{Name: "master/framework/calls", Kind: prom.Counter, Help: "calls sent by the framework"},
	{Name: "master/framework/events", Kind: prom.Counter, Help: "events sent to the framework"},
	{Name: "master/framework/offers/sent", Kind: prom.Counter, Help: "offers sent"},
	{Name: "master/framework/offers/accepted", Kind: prom.Counter, Help: "offers accepted"},
	{Name: "master/framework/offers/declined", Kind: prom.Counter, Help: "offers declined"},
	{Name: "master/framework/offers/rescinded", Kind: prom.Counter, Help: "offers rescinded"},
	{Name: "master/framework/offers/held", Kind: prom.Gauge, Help: "outstanding offers"},
	{Name: "master/framework/offers/oldest_secs", Kind: prom.Gauge, Help: "age of the oldest outstanding offer"},
	{Name: "master/framework/tasks/active", Kind: prom.Gauge, Help: "live tasks"},
	{Name: "master/framework/tasks/terminal", Kind: prom.Counter, Help: "tasks that ended"},
	{Name: "master/framework/role/suppressed", Kind: prom.Gauge, Help: "1 if the framework wants no offers for the role"},
	{Name: "framework/messages_received", Kind: prom.Counter, Help: "calls that frameworks of the principal sent"},
	{Name: "framework/messages_processed", Kind: prom.Counter, Help: "received calls that --rate_limits does not delay"},
	{Name: "allocator/mesos/role/shares/dominant", Kind: prom.Gauge, Help: "dominant share of the role, 0 to 1"},
	{Name: "allocator/mesos/quota/role/resource/guarantee", Kind: prom.Gauge, Help: "amount guaranteed to the role"},
	{Name: "allocator/mesos/quota/role/resource/limit", Kind: prom.Gauge, Help: "maximum amount that the role may consume"},
	{Name: "allocator/mesos/quota/role/resource/consumed", Kind: prom.Gauge, Help: "amount that the role consumes"},
	{Name: "system/cpus_total", Kind: prom.Gauge, Help: "logical processors of the machine"},
	{Name: "system/load_1min", Kind: prom.Gauge, Help: "load average of one minute"},
	{Name: "system/load_5min", Kind: prom.Gauge, Help: "load average of five minutes"},
	{Name: "system/load_15min", Kind: prom.Gauge, Help: "load average of 15 minutes"},
	{Name: "system/mem_total_bytes", Kind: prom.Gauge, Help: "memory of the machine"},
	{Name: "system/mem_free_bytes", Kind: prom.Gauge, Help: "unused memory, not counting caches as unused"},
}

// Series returns the metrics for Prometheus: those of Read under Prometheus's names, and the usage of services.
func Series(from Sources) []prom.Series {
	described := map[string]Metric{}
	for _, list := range [][]Metric{declared, undeclared} {
		for _, m := range list {
			described[prom.Pattern(m.Name)] = m
		}
	}
	shown := cmp.Or(from.Shown, from.Snapshot)
	principals := map[string]string{} // by framework ID
	for i := range shown.Frameworks {
		principals[string(shown.Frameworks[i].ID)] = shown.Frameworks[i].Info.GetPrincipal()
	}
	series := serviceSeries(shown)
	for name, value := range Read(from) {
		m := described[prom.Pattern(name)]
		if s, ok := prom.FromMesos(name, m.Kind, m.Help, value); ok && !m.onlyForMesos {
			topRole, _, _ := strings.Cut(s.Labels["role"], "/") // a tenant can make any number of roles below its own
			s.Owner = cmp.Or(principals[s.Labels["framework_id"]], s.Labels["principal"], topRole)
			series = append(series, s)
		}
	}
	return series
}

// serviceSeries returns the sums over the live tasks of each service and job.
func serviceSeries(s *core.Snapshot) (series []prom.Series) {
	type service struct{ team, project, name string }
	type sum struct{ cpus, memory, allocatedCPUs, allocatedMemory float64 }
	sums, usages := map[service]sum{}, s.Usages()
	for i := range s.Frameworks {
		team := teams.Of(s.Frameworks[i].Info.GetPrincipal())
		for _, t := range s.Frameworks[i].Tasks {
			project, name := labels.ServiceOf(t.Info.GetName(), t.Info.GetLabels())
			if team == "" || project == "" || !t.Live() {
				continue
			}
			key := service{team, project, name}
			total, used := sums[key], usages.OfTask(t)
			total.cpus += used.GetCpu().GetRateCpus()
			total.memory += float64(used.GetMemory().GetWorkingSetBytes())
			total.allocatedCPUs += t.Resources.Total("cpus").Float()
			total.allocatedMemory += t.Resources.Total("mem").Float() * (1 << 20)
			sums[key] = total
		}
	}
	for key, total := range sums {
		l := prom.Labels{"team": key.team, "project": key.project, "service": key.name}
		add := func(name, help string, value float64) {
			series = append(series, prom.Series{Name: name, Kind: prom.Gauge, Help: help, Labels: l, Value: value, Owner: teams.Principal(key.team)})
		}
		add("mezzo_service_cpus_used", "CPUs that the tasks used in their latest samples", total.cpus)
		add("mezzo_service_cpus_allocated", "CPUs that the tasks have reserved or borrowed", total.allocatedCPUs)
		add("mezzo_service_memory_working_set_bytes", "memory of the tasks, without cold page cache", total.memory)
		add("mezzo_service_memory_allocated_bytes", "memory that the tasks have reserved or borrowed", total.allocatedMemory)
	}
	return series
}
