package backup

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/views"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
	"mezzo/replog/state"
)

// Accounts has the cluster's accounts, which a restore locks. store.Store implements it.
type Accounts interface {
	View() *directory.View
	// EndPause applies directory.EndPause.
	EndPause(ctx context.Context, confirmed []string) error
}

// unconfirmed returns the accounts that are locked since a restore, apart from that of r's caller.
func (s *Server) unconfirmed(r *http.Request) (all []api.Account) {
	if s.deps.Accounts == nil {
		return nil
	}
	v := s.deps.Accounts.View()
	names := slices.DeleteFunc(v.Unconfirmed(), func(name string) bool { return name == guard.Caller(r.Context()).Principal })
	if len(names) == 0 {
		return nil
	}
	frameworks := frameworksByAccount(s.deps.Ensemble.State().All(registry.Prefix))
	for _, name := range names {
		a := v.Accounts[name]
		all = append(all, api.Account{Name: name, Access: string(a.Level), Teams: a.Teams, Frameworks: frameworks[name]})
	}
	return all
}

// frameworksByAccount returns the names of the frameworks that have a failover timeout, by the account that can subscribe them again.
func frameworksByAccount(variables []state.Variable) map[string][]string {
	all := map[string][]string{}
	for _, v := range variables {
		record, _ := registry.Decode(registry.Change{Name: v.Name(), Value: v.Value()}) // the master reports a damaged record
		if f, ok := record.(*pb.Framework); ok && f.GetState() != pb.Framework_REMOVED && f.GetInfo().GetFailoverTimeout() > 0 {
			account := cmp.Or(labels.Value(f.GetInfo().GetLabels(), labels.Login), f.GetInfo().GetPrincipal())
			all[account] = append(all[account], f.GetInfo().GetName())
		}
	}
	return all
}

// lockedFrameworks returns an obstacle for each account whose frameworks would lose their tasks if the pause ended while it is locked.
func lockedFrameworks(accounts []api.Account) (obstacles []string) {
	for _, a := range accounts {
		if len(a.Frameworks) > 0 {
			obstacles = append(obstacles, fmt.Sprintf("the account %s is locked, so its frameworks (%.200s) would lose their tasks: "+
				"an admin can unlock, lock or remove it with `mezzo user`", a.Name, strings.Join(a.Frameworks, ", ")))
		}
	}
	return obstacles
}

// letIn unlocks the given accounts and that of r's caller. Admins that are still unconfirmed can't log in afterwards.
func (s *Server) letIn(r *http.Request, accounts []api.Account) error {
	if s.deps.Accounts == nil {
		return nil
	}
	var names []string
	for _, a := range accounts {
		names = append(names, a.Name)
	}
	if err := s.deps.Accounts.EndPause(r.Context(), append(names, guard.Caller(r.Context()).Principal)); err != nil {
		return err
	}
	if len(names) > 0 {
		s.deps.Guard().Audit(r, audit.Do("confirm-accounts", "backup", "").With("accounts", names))
	}
	return nil
}

// AccountProblems returns a problem if accounts are still locked after the pause that follows a restore.
func AccountProblems(v *directory.View) []views.Problem {
	locked := len(v.Unconfirmed())
	if locked == 0 || v.Paused {
		return nil
	}
	return []views.Problem{{
		Title:  fmt.Sprintf("Accounts are locked since the masters were restored (accounts: %d)", locked),
		Detail: "they may have been removed after the backup, so they can't log in, and their webhooks get nothing",
		Next:   "an admin removes those that must stay out, and then runs `mezzo admin backup resume`",
		Target: views.Ref{Kind: views.KindMaster},
	}}
}
