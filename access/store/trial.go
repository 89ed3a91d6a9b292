package store

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/wire/reach"
)

// Try serves POST /trial. It makes the changes on a copy of the State, which it then drops.
func (a *API) Try(w http.ResponseWriter, r *http.Request) {
	var trial accounts.Trial
	if !a.hasStore(w) || !decode(w, r, directory.MaxBytes, &trial) {
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	result := accounts.TrialResult{Same: []bool{}, Outcomes: []accounts.Outcome{}}
	err := bounds.CheckValue(&trial)
	for i := 0; err == nil && i < len(trial.Secrets); i++ {
		var same bool
		same, err = a.matchesSecret(r.Context(), trial.Secrets[i])
		result.Same = append(result.Same, same)
	}
	if err == nil && len(trial.Changes) > 0 {
		_, err = a.store.state().Apply(time.Now(), func(copied *directory.State) error {
			for _, c := range trial.Changes {
				result.Outcomes = append(result.Outcomes, a.try(r.Context(), copied, c))
			}
			return nil
		})
	}
	respond(w, result, err)
}

// matchesSecret reports whether an account has the secret of c. A wrong secret does not count as a guess, because the caller may
// replace the secret anyway.
func (a *API) matchesSecret(ctx context.Context, c accounts.PasswordChange) (bool, error) {
	l := a.store.state().Accounts[c.Name].Login
	if l == nil || password.MatchesFast(l.Hash, c.Secret) {
		return l != nil, nil
	}
	done, err := a.store.checker.Turn(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	return password.MatchesSlow(l.Hash, c.Secret), nil
}

// try makes one change on s.
func (a *API) try(ctx context.Context, s *directory.State, c accounts.Change) (o accounts.Outcome) {
	var reserved, err error
	switch {
	case c.User != nil:
		if c.User.Do == accounts.Add {
			reserved = directory.CheckNewLogin(c.User.Name, access.Level(c.User.Access))(s)
		}
		err = tryUser(s, *c.User)
	case c.Team != nil:
		if c.Team.Do == accounts.Add {
			reserved = directory.CheckNewTeam(c.Team.Name)(s)
		}
		err = a.tryTeam(ctx, s, *c.Team)
	case c.Rule != nil:
		err = a.tryRule(ctx, s, *c.Rule)
	default:
		err = fmt.Errorf("expecting one of user, team and rule: %w", errs.Invalid)
	}
	o.Reserved = directory.Inheritance(reserved)
	if err != nil {
		o.Error, o.Reason = errs.Text(err), failure.Of(err)
	}
	return o
}

func tryUser(s *directory.State, c accounts.UserChange) error {
	var changes []directory.Change
	switch c.Do {
	case accounts.Add:
		l := directory.Login{Level: cmp.Or(access.Level(c.Access), access.Member), Certificate: c.Certificate}
		first, err := firstTeams(s, l.Level, c.Teams)
		if err != nil {
			return err
		}
		changes = append(changes, directory.Add(c.Name, l))
		for _, team := range first {
			changes = append(changes, directory.Join(team, c.Name))
		}
	case accounts.Set:
		if c.Access != "" || c.UnixUser == nil {
			changes = append(changes, directory.SetLevel(c.Name, access.Level(c.Access)))
		}
	case accounts.SetCertificate:
		return directory.SetCertificate(c.Name, c.Certificate)(s)
	case accounts.Lock, accounts.Unlock:
		return directory.SetLocked(c.Name, c.Do == accounts.Lock)(s)
	case accounts.Remove:
		return directory.Remove(c.Name)(s)
	default:
		return noTrial(c.Do)
	}
	if c.UnixUser != nil {
		changes = append(changes, directory.SetUnixUser(c.Name, *c.UnixUser))
	}
	return directory.All(changes...)(s)
}

func (a *API) tryTeam(ctx context.Context, s *directory.State, c accounts.TeamChange) error {
	switch c.Do {
	case accounts.Add:
		return directory.All(directory.AddTeam(c.Name), directory.Join(c.Name, c.Members...))(s)
	case accounts.Join:
		return directory.Join(c.Name, c.Members...)(s)
	case accounts.Leave:
		return directory.Leave(c.Name, c.Members...)(s)
	case accounts.Remove:
		if err := directory.RemoveTeam(c.Name)(s); err != nil {
			return err
		}
		return a.guard.CheckRelease(ctx, guard.Caller(ctx), c.Name)
	}
	return noTrial(c.Do)
}

func (a *API) tryRule(ctx context.Context, s *directory.State, c accounts.RuleChange) (err error) {
	objects := c.Objects
	if len(objects) == 0 {
		objects = []string{""}
	}
	var orders []access.Order
	for _, o := range objects {
		orders = append(orders, access.Order{Principal: c.Principal, Action: access.Action(c.Action), Object: o, Allow: c.Do == accounts.Allow})
	}
	switch c.Do {
	case accounts.Allow, accounts.Deny:
		if c.Action == reach.Action {
			err = reach.CheckOutside(a.clusterRange(ctx), objects)
		}
		if err == nil {
			err = directory.PutOrders(orders)(s)
		}
		return err
	case accounts.Remove:
		return directory.RemoveOrders(orders)(s)
	}
	return noTrial(c.Do)
}

func noTrial(do string) error {
	return fmt.Errorf(`"do" is %.20q, which a trial does not know: %w`, do, errs.Invalid)
}
