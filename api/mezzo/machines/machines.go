// Package machines defines the API with which an admin removes a dead machine: its agents, the votes of its masters, and its
// certificates. Package gateway/machines serves it.
//
//mezzo:pure package
package machines

import (
	"slices"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
)

// RemovalPath answers GET with a Plan. POST removes the machine, and returns the Plan that it has carried out. Both take the
// parameters machine and keep_master. With if_tag, POST fails unless the plan still has that Tag. Without lose_snapshots, POST
// fails if the machine stores snapshots, or may. Without lose_results, it likewise fails for the results of jobs.
const RemovalPath = "/machines/removal"

// Removal lists what is removed of one machine, and what is lost with it.
type Removal struct {
	Machine      string         `json:"machine"`      // as the caller has named it
	Agents       []views.Agent  `json:"agents"`       // the agents that the leader still lists
	Masters      []string       `json:"masters"`      // the addresses of the masters that still have a vote or a certificate
	Certificates []string       `json:"certificates"` // the IDs of the agents' certificates that are still valid
	Volumes      []views.Volume `json:"volumes"`      // of projects and runs
	Tasks        []views.Task   `json:"tasks"`        // the tasks that were last seen running on the machine
	Removed      bool           `json:"removed"`      // true once nothing is left of the machine

	// Snapshots lists the volumes, also removed ones, of which the machine stores snapshots. Each has only its scope and its name.
	Snapshots []services.Volume `json:"snapshots"`
	// Results lists, for each team, the jobs whose results the machine keeps.
	Results []services.KeptResults `json:"results,omitempty"`
}

// IsEmpty reports whether there is nothing to remove, because an earlier request has removed the machine.
func (r *Removal) IsEmpty() bool { return len(r.Agents)+len(r.Masters)+len(r.Certificates) == 0 }

// Plan is a Removal with what prevents it, and with its consequences for the quorum.
type Plan struct {
	Removal Removal `json:"removal"`           // it lists the losses only if nothing prevents it
	Tag     string  `json:"tag"`               // changes with the agents, their states, the masters and the certificates to remove
	Refusal string  `json:"refusal,omitempty"` // why the leader refuses the removal
	// Awaited lists the machine's agents that are not unreachable yet, including any without an address that may be on it.
	// The leader refuses the removal until there are none.
	Awaited []views.Agent `json:"awaited,omitempty"`
	// Daemons lists the machine's agents, and then its masters. A client should try to reach them too, because the leader can't
	// distinguish a dead machine from one that is cut off from it.
	Daemons  []Daemon `json:"daemons,omitempty"`
	Voters   []string `json:"voters,omitempty"`   // the addresses of all masters that have a vote before the removal
	Silent   []string `json:"silent,omitempty"`   // the voters that don't answer
	Standby  bool     `json:"standby"`            // a standby master on another machine answers, and can take a free vote
	Warnings []string `json:"warnings,omitempty"` // why the losses may be incomplete
	// UnknownTeams lists the teams that have not said whether the machine stores their snapshots.
	UnknownTeams []string `json:"unknown_teams,omitempty"`
	// ResultsUnknown is set if a team has not said whether the machine keeps results of its jobs.
	ResultsUnknown bool `json:"results_unknown,omitempty"`
}

// Daemon is an agent or a master of the machine.
type Daemon struct {
	IsMaster bool   `json:"is_master"` // otherwise it is an agent
	Address  string `json:"address"`   // "host:port"; empty if it is unknown
	Alive    bool   `json:"alive"`     // it answers, or the leader has not noticed its loss yet
}

// CheckDead returns an error if one of the daemons is alive.
func (p *Plan) CheckDead() error {
	i := slices.IndexFunc(p.Daemons, func(d Daemon) bool { return d.Alive })
	if i < 0 {
		return nil
	}
	kind, advice := "agent", "To retire a machine, drain it, stop its daemons, and repeat this command"
	if p.Daemons[i].IsMaster {
		kind = "master"
		if len(p.Removal.Agents) > 0 {
			advice += ". To remove only its agent, add --keep-master"
		}
	}
	return failure.Conflict.Errorf("%s is not dead: its %s answers at %s. %s", p.Removal.Machine, kind, p.Daemons[i].Address, advice)
}

// CheckSnapshots returns an error if the machine has the only copy of some snapshots, or if that is unknown.
func (p *Plan) CheckSnapshots() error {
	if len(p.Removal.Snapshots) == 0 && len(p.UnknownTeams) > 0 {
		return failure.Unconfirmed.Errorf("%s may have the only copy of some snapshots: %s. Try again, or add --lose-snapshots",
			p.Removal.Machine, services.Unknown{UnknownTeams: p.UnknownTeams}.Describe())
	}
	if len(p.Removal.Snapshots) == 0 {
		return nil
	}
	v := &p.Removal.Snapshots[0]
	return failure.Unconfirmed.Errorf("%s has the only copy of some snapshots, such as those of volume %s of team %s. To keep them, "+
		"start it and run "+
		"`mezzo drain %[1]s`, which moves them. If it is permanently lost, add --lose-snapshots", p.Removal.Machine, v.Name, v.Team)
}

// CheckResults returns an error if the machine keeps the results of jobs, or if that is unknown.
func (p *Plan) CheckResults() error {
	switch r := &p.Removal; {
	case len(r.Results) > 0:
		return failure.Unconfirmed.Errorf("%s has the only copy of some results, such as those of %s. To keep them, start it, "+
			"and let their owners fetch them with `mezzo cp`. To give them up, add --lose-results", r.Machine, r.Results[0].Describe())
	case p.ResultsUnknown:
		return failure.Unconfirmed.Errorf("%s may have the only copy of some results, because a team does not answer. Try again, "+
			"or add --lose-results", r.Machine)
	}
	return nil
}

// Losses says what a caller agrees to lose with a machine.
type Losses struct{ Snapshots, Results bool }

// RemainingVoters returns how many masters vote after the removal, and those of them that don't answer.
func (p *Plan) RemainingVoters() (n int, silent []string) {
	isRemoved := func(address string) bool { return slices.Contains(p.Removal.Masters, address) }
	return len(slices.DeleteFunc(slices.Clone(p.Voters), isRemoved)), slices.DeleteFunc(slices.Clone(p.Silent), isRemoved)
}
