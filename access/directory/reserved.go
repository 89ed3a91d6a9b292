package directory

// Rules, quotas, ended tasks and sandboxes refer to their owner by name, and outlive that owner. A new team or login with the
// same name would inherit them. So a removed name stays reserved until an admin passes --reuse, which skips these checks.

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
)

// reservedError is the error for a reserved name. Its text says what the new holder would get.
type reservedError string

func (e reservedError) Error() string { return string(e) }

func reservedName(format string, args ...any) error {
	return fmt.Errorf("%w; choose another name, or add --reuse to accept that: %w", reservedError(fmt.Sprintf(format, args...)), errs.Conflict)
}

// Inheritance returns what a new holder would get, according to an error of CheckNewTeam or CheckNewLogin. It returns "" for nil.
func Inheritance(err error) string {
	inherited, _ := errors.AsType[reservedError](err)
	return string(inherited)
}

// CheckNewTeam changes nothing. It fails if a new team would get what a removed team or login has left behind.
//
// Errors: errs.Conflict.
func CheckNewTeam(team string) Change {
	return func(s *State) error {
		switch top, _, _ := strings.Cut(team, "/"); {
		case s.HasTeam(team): // AddTeam refuses it
		case slices.Contains(s.RemovedTeams, team):
			return reservedName("a team %s was removed, and the new one would get its quota, its rules, its snapshots, "+
				"and the logs and files of its ended tasks", team)
		case s.Accounts[top].Removed != "":
			return reservedName("an account %s was removed, and the team would get any quota, reservations and volumes of its role", top)
		}
		return nil
	}
}

// CheckNewLogin is like CheckNewTeam for a login. Only a framework's login has roles of its own, as a team has.
//
// Errors: errs.Conflict.
func CheckNewLogin(name string, level access.Level) Change {
	return func(s *State) error {
		sharesRole := func(team string) bool { return team == name || strings.HasPrefix(team, name+"/") }
		switch a := s.Accounts[name]; {
		case a.Login != nil: // Add refuses it
		case a.Removed != "":
			return reservedName("an account %s was removed, and the new one would get its rules, and any secrets, uploads, volumes "+
				"and tasks of its own", name)
		case level == access.Framework && slices.ContainsFunc(s.RemovedTeams, sharesRole):
			return reservedName("a team with a role of the account %s was removed, and the account would get its quota", name)
		}
		return nil
	}
}
