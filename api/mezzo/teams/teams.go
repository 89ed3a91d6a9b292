// Package teams names teams. A team owns projects, volumes, secrets, uploads and networks, and people are its members.
//
// Masters and agents keep these things by principal and role, as they do for any framework. The team shop has the
// principal "team:shop", which no login can have, and the role "shop". See docs/design/security.md#teams.
//
//mezzo:pure package
package teams

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"mezzo/api/errs"
)

// Default is the team that every cluster has.
const Default = "default"

// Header names the team that a request is about. Without it, the server picks the caller's default team.
const Header = "Mezzo-Team"

// Max is the most teams that a cluster can have.
const Max = 1000

// principalPrefix has a colon, which the name of a login can't have.
const principalPrefix = "team:"

// Principal returns the principal that owns the things of a team.
func Principal(team string) string { return principalPrefix + team }

// Of returns the team that has a principal, or "" if the principal is not that of a team.
func Of(principal string) string {
	if team, ok := strings.CutPrefix(principal, principalPrefix); ok {
		return team
	}
	return ""
}

// Describe names the owner that has a principal in a message: "team shop", "spark" or "callers without a login".
func Describe(principal string) string {
	if team := Of(principal); team != "" {
		return "team " + team
	}
	return cmp.Or(principal, "callers without an account")
}

const maxNameBytes = 63

var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*(/[a-z0-9][a-z0-9._-]*)*$`)

// CheckName returns an errs.Invalid unless a team can have this name. Every such name is also that of a role, so the
// quota of eng also limits the team eng/ml.
func CheckName(name string) error {
	if len(name) > maxNameBytes || !validName.MatchString(name) {
		return fmt.Errorf("%.70q can't be the name of a team: use up to %d lower-case letters, digits and . _ - /: %w",
			name, maxNameBytes, errs.Invalid)
	}
	return nil
}
