package services

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/powers"
	"mezzo/components/services/taskinfo"
)

// serveSnapshots returns the catalogue of one team.
func serveSnapshots(t *term, _ http.ResponseWriter, r *http.Request) (any, error) {
	scope, err := t.scopeOf(r)
	if err != nil {
		return nil, err
	}
	if scope.Team == api.AllTeams {
		return nil, fmt.Errorf("each team has its own snapshots; name one with --team: %w", errs.Invalid)
	}
	var names []string
	if name := r.URL.Query().Get("volume"); name != "" {
		names = []string{name}
	}
	answer := api.Catalogue{Volumes: []api.VolumeSnapshots{}}
	found, _, err := view(t, r, func(one *tenant, _ api.Scope) []api.Catalogue {
		return []api.Catalogue{one.core.Snapshots(time.Now()).Catalogue(names...)}
	})
	if len(found) > 0 {
		answer = found[0]
	}
	answer.Team = scope.Team
	return answer, err
}

// serveSnapshotCommand changes policies or snapshots. A snapshot copies a volume, freezes its writers and runs their hooks. So
// the caller needs the permissions for an export and an import.
func serveSnapshotCommand(t *term, w http.ResponseWriter, r *http.Request) (any, error) {
	var command api.SnapshotCommand
	done, err := t.readChange(w, r, &command)
	if err != nil {
		return nil, err
	}
	defer done()
	scope := api.Scope{Team: command.Team}
	if err := t.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	if err := t.cfg.checkTeam(scope.Team); err != nil {
		return nil, err
	}
	for _, name := range command.Volumes {
		if err := taskinfo.CheckVolumeName(name); err != nil {
			return nil, err
		}
	}
	var current observation // a new tenant does not know the agents yet
	if err := t.observer.readAgents(r.Context(), &current); err != nil {
		return nil, err
	}
	c := guard.Caller(r.Context())
	var answer api.Catalogue
	var what string
	err = t.with(r.Context(), scope.Team, func(one *tenant) (err error) {
		one.observeAgents(current.agents)
		keeper := one.core.Snapshots(time.Now())
		if err := allowSnapshotCommand(one, c, command, keeper.Concerned(command)); err != nil {
			return err
		}
		if what, err = keeper.Command(command); err != nil {
			return err
		}
		if what != "" {
			recordVolumes(one, c, projectOfVolumes(one, command.Volumes), what, command.Volumes...)
		}
		answer = keeper.Catalogue(command.Volumes...)
		return nil
	})
	if err == nil && what != "" {
		t.guard.AuditChange(r, what+" in team "+scope.Team)
	}
	answer.Team = scope.Team
	return answer, err
}

// projectOfVolumes returns the project that all the volumes belong to, or "".
func projectOfVolumes(t *tenant, names []string) (project string) {
	for i, name := range names {
		if next := t.core.ProjectOf(name); i == 0 {
			project = next
		} else if next != project {
			return ""
		}
	}
	return project
}

// allowSnapshotCommand returns an error unless c may give a command that concerns some volumes.
//
// Errors: errs.Forbidden; errs.Exhausted; errs.Unavailable.
func allowSnapshotCommand(t *tenant, c access.Caller, command api.SnapshotCommand, concerned []string) error {
	shortened := func() []string { return t.core.Snapshots(time.Now()).ShortenedByCommand(command) }
	var err error
	switch command.Verb {
	case api.RemoveSnapshots:
		err = allowDestroy(t, c)
	case api.Protect:
		err = cmp.Or(allowRetention(t, c, shortened), t.checkSpace())
	case api.Unprotect, api.ResetPolicy:
		err = allowRetention(t, c, shortened)
	case api.TakeSnapshot, api.ScanSnapshots:
		err = t.checkSpace()
	case api.VerifySnapshots:
	}
	if err != nil {
		return err
	}
	return allowSnapshots(t, c, concerned)
}

// allowDestroy returns an error unless c may delete the team's volumes and snapshots.
func allowDestroy(t *tenant, c access.Caller) error {
	return t.require(c, access.Need{Action: access.DestroyVolumes, Object: access.Object{Value: t.principal(), Owner: t.principal()}})
}

// allowRetention returns an error if a change of policies would delete snapshots sooner, and c may not delete them. shortened
// returns the volumes of those snapshots.
func allowRetention(t *tenant, c access.Caller, shortened func() []string) error {
	refusal := allowDestroy(t, c)
	if refusal == nil {
		return nil
	}
	if names := shortened(); len(names) > 0 {
		return fmt.Errorf("the new policy would delete snapshots of %.300s sooner; keep as many as before, and for as long: %w",
			strings.Join(names, ", "), refusal)
	}
	return nil
}

// allowSnapshots returns an error unless c may export the volumes, and has the powers of the services that they reach.
func allowSnapshots(t *tenant, c access.Caller, names []string) error {
	for _, need := range access.VolumeArchive(t.team, t.principal()) {
		if err := t.require(c, need); err != nil {
			return err
		}
	}
	if t.term.guard.Policy().HasAllPowers(c) {
		return nil
	}
	return t.powers().checkInputs(c, access.VolumeInput, names...)
}

// reviewPolicies returns an error unless c may make the changes of policies in the plan of a submission.
func reviewPolicies(t *tenant, c access.Caller, project *spec.Project, plan api.Plan) error {
	if len(plan.Snapshots) == 0 {
		return nil
	}
	var names []string // The policy of anonymous volumes is a part of their service, whose change needs its powers anyway.
	for _, d := range plan.Snapshots {
		names = append(names, spec.ForSlot(d.Field, powers.AnySlot))
	}
	shortened := func() []string { return t.core.Snapshots(time.Now()).ShortenedByFile(project) }
	return cmp.Or(allowSnapshots(t, c, names), allowRetention(t, c, shortened))
}

// recordPolicies records the changes of policies in a submission that was applied.
func recordPolicies(t *tenant, c access.Caller, plan api.Plan) {
	for _, d := range plan.Snapshots {
		if d.New == "" {
			t.record(c, plan.Project, "", 0, "snapshots of "+d.Field+" removed from the file")
		} else {
			t.record(c, plan.Project, "", 0, "snapshots of "+d.Field+" set to "+d.New)
		}
	}
}
