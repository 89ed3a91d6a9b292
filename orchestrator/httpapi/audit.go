package httpapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
)

// This file describes requests for the audit trail. No description contains a part of a spec, which may have secrets.

// intend says what a request asks for before it is authorized, so that the entry of a refusal can name it.
func (h *handler) intend(r *http.Request, a audit.Action) {
	h.deps.Guard.Intend(r, a.In(cmp.Or(a.Team, r.Header.Get(teams.Header))))
}

func ofCommand(c api.Command) audit.Action {
	a := audit.Do(string(c.Verb), "project", c.Project)
	if verb, ok := strings.CutSuffix(a.Verb, "_volume"); ok {
		a = audit.Do(verb, "volume", c.Volume).With("project", c.Project).With("agent", c.Agent)
	} else if c.Service != "" {
		a = audit.Do(a.Verb, "service", c.Project+"/"+c.Service)
	}
	return a.In(c.Team).With("replicas", c.Replicas).With("to_release", c.Release).With("to_version", c.Version).With("force", c.Force)
}

// withPlan adds what a change of a project has done.
func withPlan(a audit.Action, p api.Plan) audit.Action {
	var services, snapshots []string
	for _, c := range p.Changes {
		if c.Action != api.Unchanged {
			services = append(services, c.Service+":"+string(c.Action))
		}
	}
	for _, d := range p.Snapshots {
		snapshots = append(snapshots, d.Field)
	}
	return a.In(cmp.Or(p.Team, a.Team)).With("release", p.Release).With("services", services).With("snapshots", snapshots)
}

func ofJobChange(c api.OneOffChange) audit.Action {
	a := audit.Do("change", "job", c.ID).In(c.Team).With("hold", c.Hold).With("priority", c.Priority).With("retries", c.Retries)
	a = a.With("parallel", c.Parallel).With("preemptible", c.Preemptible).With("expire", c.Expire).With("time_limit", c.TimeLimit)
	a = a.With("cpu_milli", c.CPUMilli).With("mem_mb", c.MemMB).With("cpu_limit_milli", c.CPULimitMilli).With("mem_limit_mb", c.MemLimitMB)
	if c.After != nil {
		after, _ := json.Marshal(c.After) // it has no type that could fail
		a = a.With("after", string(after))
	}
	return a
}

// ofSnapshotCommand returns one action for each volume, or one for all. done says what the command has done, in mezzo's own words.
func ofSnapshotCommand(c api.SnapshotCommand, team, done string) (all []audit.Action) {
	verb := string(c.Verb)
	if c.Verb == api.RemoveSnapshots {
		verb = "remove-snapshots"
	}
	volumes := c.Volumes
	if len(volumes) == 0 {
		volumes = []string{""}
	}
	for _, name := range volumes {
		a := audit.Do(verb, "volume", name).In(team).With("all", c.All).With("snapshots", c.Snapshots).With("force", c.Force)
		all = append(all, a.With("result", done))
	}
	return all
}

// ofTransfer returns one action for each volume of a transfer.
func ofTransfer(verb string, t api.Transfer) (all []audit.Action) {
	for _, v := range t.Volumes {
		a := audit.Do(verb, "volume", v.Name).In(t.Team).With("transfer", t.ID).With("snapshot", v.Snapshot)
		all = append(all, a.With("from", t.From).With("to", t.To))
	}
	return all
}
