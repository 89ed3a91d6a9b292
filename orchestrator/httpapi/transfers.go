package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/taskinfo"
	"mezzo/orchestrator/tenant"
)

func (h *handler) serveTransfers(_ http.ResponseWriter, r *http.Request) (any, error) {
	id := r.URL.Query().Get("id")
	transfers, missing, err := view(h, r, func(one tenant.View, scope api.Scope) []api.Transfer {
		return slices.DeleteFunc(one.Transfers(scope), func(found api.Transfer) bool { return id != "" && id != found.ID })
	})
	return api.Transfers{Transfers: transfers, Unknown: missing}, err
}

func (h *handler) serveTransferStart(w http.ResponseWriter, r *http.Request) (any, error) {
	var req api.TransferRequest
	done, err := h.readChange(w, r, &req)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := h.checkTransfer(guard.Caller(r.Context()), req); err != nil {
		return nil, err
	}
	answer := api.Transfers{Transfers: []api.Transfer{}, Idle: req.Kind == api.Recover}
	teams, err := h.teamsOfTransfer(r, req, &answer)
	if err != nil {
		return nil, err
	}
	current, err := h.Observer.ReadAgents(r.Context()) // the observer may not know yet that an agent is back, or is drained
	if err != nil {
		return nil, err
	}
	if req.Team == api.AllTeams {
		answer.Forbidden = h.countForbidden(r, req, current)
	}
	if len(teams) > 1 {
		teams = h.teamsWithLosses(r, teams, req, current)
	}
	unanswered := map[string][]string{} // by team
	for _, team := range teams {
		if unanswered[team], err = h.Tenants.FindSnapshots(r.Context(), guard.Caller(r.Context()), team, req, current); err != nil {
			return nil, err
		}
	}
	if dry := req; len(teams) > 1 && !req.DryRun { // no team may start if another one would refuse
		dry.DryRun = true
		for _, team := range teams {
			if err := h.startTransfers(r, team, dry, current, &api.Transfers{}); err != nil {
				return nil, err
			}
		}
	}
	for _, team := range teams {
		if err := h.startTransfers(r, team, req, current, &answer, unanswered[team]...); err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// teamsWithLosses leaves out the teams for which the machine of a recovery counts as connected, unless that is so for all. A new
// machine may have the name of a lost one, on which only some teams had volumes.
func (h *handler) teamsWithLosses(r *http.Request, teams []string, req api.TransferRequest, current *cluster.Observation) []string {
	req.DryRun, req.Confirmed = true, nil // Such a request has no other conflict.
	rest := slices.DeleteFunc(slices.Clone(teams), func(team string) bool {
		return errors.Is(h.startTransfers(r, team, req, current, &api.Transfers{}), errs.Conflict)
	})
	if len(rest) == 0 {
		return teams
	}
	return rest
}

// countForbidden counts the teams in which a recovery would have work, but whose services the caller may not repair. A team that
// can't say so counts too.
func (h *handler) countForbidden(r *http.Request, req api.TransferRequest, current *cluster.Observation) (n int) {
	policy, c := h.deps.Guard.Policy(), guard.Caller(r.Context())
	req.DryRun, req.Confirmed, req.Empty = true, nil, false
	for _, team := range h.Tenants.Teams(func(team string) bool { return !policy.MayRepair(c, team) }) {
		plan := api.Transfers{Idle: true}
		err := h.startTransfers(r, team, req, current, &plan)
		if err != nil && !errors.Is(err, errs.Conflict) || !plan.Idle || len(plan.Transfers) > 0 {
			n++
		}
	}
	return n
}

// checkTransfer returns an error if a request is malformed, or if it needs an operator and c is not one.
//
// Errors: errs.Invalid; errs.Forbidden.
func (h *handler) checkTransfer(c access.Caller, req api.TransferRequest) error {
	if req.Kind == api.Recover || req.Kind == api.Return {
		if d := h.deps.Guard.Policy().Decide(c, access.Need{Action: access.MarkAgentsGone}); !d.Allowed {
			return fmt.Errorf("this gives up writes, so it needs an operator: %s: %w", d.Refusal(), errs.Forbidden)
		}
	}
	mayReplace := req.Kind == api.Restore || req.Kind == api.Undelete
	namesData := req.Volume != "" || req.Snapshot != ""
	switch {
	case req.Kind != api.Restore && (req.As != "" || req.Alone), req.Replace && !mayReplace:
		return fmt.Errorf("only a restore has as, alone and replace: %w", errs.Invalid)
	case req.Kind == api.Recover && (req.Agent == "" || namesData):
		return fmt.Errorf("a recovery names an agent, and neither a volume nor a snapshot: %w", errs.Invalid)
	case req.Kind == api.Recover:
		return nil
	}
	return cmp.Or(taskinfo.CheckVolumeName(req.Volume), taskinfo.CheckVolumeName(cmp.Or(req.As, req.Volume)))
}

// teamsOfTransfer returns the teams for which a request acts. It adds a note to answer if some of them don't answer.
//
// Errors: those of authorize.
func (h *handler) teamsOfTransfer(r *http.Request, req api.TransferRequest, answer *api.Transfers) (all []string, err error) {
	if req.Team != api.AllTeams || req.Kind != api.Recover {
		scope := api.Scope{Team: req.Team}
		if req.Kind == api.Recover {
			err = h.authorizeRepair(r, &scope)
		} else {
			err = h.authorize(r, &scope, access.ManageServices)
		}
		if err == nil {
			err = h.checkTeam(scope.Team)
		}
		return []string{scope.Team}, err
	}
	policy, c := h.deps.Guard.Policy(), guard.Caller(r.Context())
	repairs := func(team string) bool { return policy.MayRepair(c, team) }
	ready, busy, err := tenant.Gather(r.Context(), h.Tenants, repairs, tenant.View.Team)
	if err != nil {
		return nil, err
	}
	for _, p := range ready {
		all = append(all, p.Value)
	}
	if answer.UnknownTeams = busy; len(busy) > 0 {
		answer.Notes = append(answer.Notes, answer.Describe()+", and this leaves out those volumes; repeat the command later")
	}
	return all, nil
}

// startTransfers performs a request for one team, and adds the result to answer. unanswered is the result of Set.FindSnapshots.
func (h *handler) startTransfers(
	r *http.Request, team string, req api.TransferRequest, current *cluster.Observation, answer *api.Transfers, unanswered ...string,
) error {
	result, err := h.Tenants.StartTransfers(r.Context(), guard.Caller(r.Context()), team, req, current, unanswered...)
	if err != nil {
		return err
	}
	for _, one := range result.Transfers {
		one.Team = team
		answer.Transfers = append(answer.Transfers, one)
		if !req.DryRun && one.ID != "" {
			h.deps.Guard.Audit(r, ofTransfer(string(one.Kind), one)...)
		}
	}
	answer.Notes, answer.Idle = append(answer.Notes, result.Notes...), answer.Idle && result.Idle
	return nil
}

func (h *handler) serveTransferCancel(w http.ResponseWriter, r *http.Request) (any, error) {
	var req api.TransferCancel
	done, err := h.readChange(w, r, &req)
	if err != nil {
		return nil, err
	}
	defer done()
	scope, c := api.Scope{Team: req.Team}, guard.Caller(r.Context())
	if err := h.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	ended, err := h.Tenants.CancelTransfer(r.Context(), c, scope.Team, req.ID)
	if err != nil {
		return nil, err
	}
	ended.Team = scope.Team
	h.deps.Guard.Audit(r, ofTransfer("cancel-"+string(ended.Kind), ended)...)
	return api.Transfers{Transfers: []api.Transfer{ended}}, nil
}
