package export

import (
	"cmp"
	"maps"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/prom"
)

// VolumeMetrics returns the state of volumes as series for Prometheus. It leaves out those that no agent has yet.
// docs/reference/services.md lists the series.
func VolumeMetrics(volumes []api.Volume) (series []prom.Series) {
	for i := range volumes {
		v, p := &volumes[i], &volumes[i].Protection
		if v.AgentID == "" {
			continue
		}
		labels := prom.Labels{"team": v.Team, "project": v.Project, "volume": v.Name}
		add := func(name, help string, labels prom.Labels, value int64) {
			series = append(series, prom.Series{
				Name: "mezzo_volume_" + name, Kind: prom.Gauge, Help: help, Labels: labels, Value: float64(value), Owner: v.Team,
			})
		}
		withState := maps.Clone(labels)
		withState["state"] = cmp.Or(string(p.State), "unknown")
		withState["source"] = string(p.Source)
		add("protection", "1, with the label state: protected, saved, pending, off, overdue, at_risk, "+
			"no_machine, no_space, no_freezer or unknown", withState, 1)
		var last, newer int64
		if p.Last != nil {
			last = max(p.Last.AsOf().Unix(), 0)
		}
		for _, old := range v.OldCopies {
			newer += flag(old.Newer)
		}
		add("last_snapshot_timestamp_seconds", "the time of its last good snapshot; 0 if it has none", labels, last)
		add("snapshot_failed", "1 if the latest work on its snapshots has failed", labels, flag(p.Error != ""))
		add("newer_copies", "old copies from a lost machine that have writes which the volume lacks", labels, newer)
		if v.UsedBytes != nil {
			add("used_bytes", "its size on disk, some minutes ago; absent if that is unknown", labels, *v.UsedBytes)
		}
	}
	return series
}
