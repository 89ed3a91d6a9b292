package cli

// All lists follow one rule: they leave out what belongs to other teams than the command's, and --all includes that.
// What belongs to no team, such as the tasks of Spark, is always listed for a user that may see it.

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/teams"
)

// addAllTeamsFlag adds --all to a command that lists things.
func addAllTeamsFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("all", "a", false, "include the other teams that you may see")
}

// listedTeam is the only team that a list shows. It is empty if the list shows all teams.
type listedTeam string

// listsAllTeams reports whether --all includes other teams. Together with --team it does not, so that `mezzo ps --all --team
// shop` lists the ended tasks of one team.
func (o *options) listsAllTeams(all bool) bool { return all && o.team == "" }

// teamToList returns the team for a list. all is the value of --all. A user that has no team sees all teams.
func teamToList(ctx context.Context, op *operator, o *options, all bool) (listedTeam, error) {
	if o.listsAllTeams(all) {
		return "", nil
	}
	me, err := op.identity(ctx)
	if err == nil && me.NoTeam != "" && op.chosenTeam() != "" {
		err = errors.New(oneLine(me.NoTeam))
	}
	return listedTeam(me.Team), suspectServer(err)
}

// hides reports whether the list leaves out the things of a principal.
func (t listedTeam) hides(principal string) bool {
	owner := teams.Of(principal)
	return t != "" && owner != "" && owner != string(t)
}

// query returns the filter for a list of /views.
func (t listedTeam) query() url.Values {
	if t == "" {
		return url.Values{}
	}
	return url.Values{"for_team": {string(t)}}
}

// suggestAll suggests --all if other teams have rows. Call it when a list of /views, filtered by listedTeam.query, was empty.
func suggestAll(ctx context.Context, op *operator, f listFlags, name string, query url.Values) {
	if !query.Has("for_team") {
		return
	}
	everywhere := url.Values{"state": query["state"]}
	if others, err := readRows[struct{}](ctx, op, listFlags{filter: f.filter, limit: 1}, name, everywhere); err == nil && others.Total > 0 {
		op.progress("team %s has none; --all lists those of other teams", oneLine(query.Get("for_team")))
	}
}

// keepListed returns the list without the items of hidden teams. It prints a hint if only those teams have items.
func keepListed[T any](op *operator, t listedTeam, list []T, principal func(T) string) []T {
	var others []string
	list = slices.DeleteFunc(list, func(item T) bool {
		others = append(others, teams.Describe(principal(item)))
		return t.hides(principal(item))
	})
	if len(list) == 0 && len(others) > 0 {
		op.progress("team %s has none; --all lists those of %s", oneLine(string(t)), distinctText(others))
	}
	return list
}
