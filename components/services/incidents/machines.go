package incidents

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	api "mezzo/api/services"
	"mezzo/internal/sorted"
)

// Machine is what the scheduler knows of an agent.
type Machine struct {
	Host     string
	Answers  bool // it is registered, and not silent
	Lost     bool // its machine has probably failed
	ShutDown bool // it has announced that
	// Services has the sorted names of the services with tasks on a lost agent, by project.
	Services map[string][]string
}

// loss is a lost agent as one project sees it.
type loss struct{ agent, project string }

// maxNamed limits the services in an event about a machine.
const maxNamed = 20

// Missed returns the IDs of the agents that some project has lost, and has not got back.
func (b *Book) Missed() map[string]bool {
	agents := map[string]bool{}
	for l := range b.lost {
		agents[l.agent] = true
	}
	return agents
}

// SetMachines takes the lost agents and those of Missed that still exist, by their IDs. It returns an event for each project that
// has lost a machine or has got it back.
func (b *Book) SetMachines(now time.Time, team string, all map[string]Machine) (events []api.Event) {
	report := func(r Record) {
		r.Time = now
		b.noteMachine(r)
		b.machines = append(b.machines, b.add(r))
		if len(b.machines) > MaxOfTeam {
			b.changes[b.machines[0].key] = nil
			b.machines = b.machines[1:]
		}
		events = append(events, r.Event)
	}
	byNames := func(a, b loss) int { return cmp.Or(cmp.Compare(a.agent, b.agent), cmp.Compare(a.project, b.project)) }
	for _, l := range slices.SortedFunc(maps.Keys(b.lost), byNames) {
		switch m, exists := all[l.agent]; {
		case !exists:
			delete(b.lost, l)
		case m.Answers:
			e := b.lost[l]
			e.Severity, e.Message = api.SeveritySuccess, "machine "+e.Host+" answers again"
			report(Record{Event: e, Agent: l.agent})
			b.askAgain(l.agent)
		}
	}
	for _, id := range sorted.Keys(all) {
		m := all[id]
		for _, project := range sorted.Keys(m.Services) {
			if _, known := b.lost[loss{id, project}]; m.Lost && !known {
				report(Record{Event: m.lossOf(api.Scope{Team: team, Project: project}), Agent: id, Lost: true})
			}
		}
	}
	return events
}

func (m Machine) lossOf(scope api.Scope) api.Event {
	e := api.Event{Kind: api.MachineEvent, Scope: scope, Severity: api.SeverityError, Host: m.Host}
	what, names := "is lost: it does not answer", m.Services[scope.Project]
	if m.ShutDown {
		e.Severity, what = api.SeverityWarning, "has shut down"
	}
	had := fmt.Sprintf("%d services", len(names))
	if len(names) <= maxNamed {
		e.Services, had = names, strings.Join(names, ", ")
	}
	e.Message = fmt.Sprintf("machine %.255s %s; it had tasks of %.600s", m.Host, what, had)
	return e
}

func (b *Book) noteMachine(r Record) {
	if l := (loss{r.Agent, r.Project}); r.Lost {
		b.lost[l] = r.Event
	} else {
		delete(b.lost, l)
	}
}

// askAgain has Ask try an agent again that has not delivered some output.
func (b *Book) askAgain(agent string) {
	for _, e := range b.failures {
		if e.Agent == agent {
			e.tries, e.retry = 0, time.Time{}
		}
	}
}
