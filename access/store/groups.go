package store

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"mezzo/access/authority"
	"mezzo/access/directory"
	"mezzo/api/errs"
)

// groupsReport is the body of POST /access/groups.
type groupsReport struct {
	Principal string   `json:"principal"`
	Groups    []string `json:"groups"`
}

// SetGroups records the groups of a person who is signing on; see directory.SetGroups. Only a change needs the leader. Without a
// leader, a person who has only joined groups signs on without their teams, and one who has left a group can't sign on.
//
// Errors: errs.Unavailable.
func (st *Store) SetGroups(ctx context.Context, principal string, groups []string) error {
	if err := st.Await(ctx); err != nil {
		return err
	}
	s := st.state()
	known, report := s.Accounts[principal].Groups, groupsReport{principal, s.GroupsInTeams(groups)}
	if slices.Equal(known, report.Groups) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catchUpTimeout)
	defer cancel()
	err := st.reportGroups(ctx, report)
	hasLeft := slices.ContainsFunc(known, func(group string) bool { return !slices.Contains(report.Groups, group) })
	if err != nil && hasLeft {
		return fmt.Errorf("your groups have changed, and no leader can record that now; try again: %s: %w", errs.Text(err), errs.Unavailable)
	}
	if err != nil {
		st.cfg.Log.Warn("can't record a person's new groups; the next sign-on tries again", "principal", principal, "err", err)
	}
	return nil
}

// reportGroups makes the leader store a report, and puts the result in force on this master.
func (st *Store) reportGroups(ctx context.Context, report groupsReport) error {
	leader, leads := st.log.Leader()
	switch {
	case leads:
		return st.change(ctx, directory.SetGroups(report.Principal, report.Groups))
	case leader == "":
		return fmt.Errorf("there is no leader: %w", errs.Unavailable)
	}
	var answer stateAnswer
	if err := post(ctx, st.client, leader, "/access/groups", report, &answer); err != nil {
		return err
	}
	return st.adopt(answer.Sealed)
}

// RecordGroups serves POST /access/groups on the leader.
func (a *API) RecordGroups(w http.ResponseWriter, r *http.Request) {
	var report groupsReport
	if a.peer(w, r, authority.Master) == "" || !a.hasStore(w) || !decode(w, r, maxPeerBytes, &report) {
		return
	}
	err := a.store.change(r.Context(), directory.SetGroups(report.Principal, report.Groups))
	respond(w, stateAnswer{Sealed: a.store.latest.Load().sealed}, err)
}
