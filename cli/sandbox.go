package cli

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"mezzo/api/accounts"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// followInterval is the time between two polls while a command waits for a change.
const followInterval = sandbox.FollowInterval

// isNotFound reports whether err means that the file does not exist.
func isNotFound(err error) bool {
	statusErr := (*client.Error)(nil)
	return errors.As(err, &statusErr) && statusErr.Status == http.StatusNotFound
}

// followAgent makes s report it if new output can't be read for a while, and ask the master whether the
// agent has a new address.
func followAgent(s *sandbox.Sandbox, op *operator, id string, print func(format string, args ...any)) {
	notice := remindAfter(electionTime, print)
	retry := liveness.NewRetry(backoff.Cluster)
	s.AfterPoll = func(ctx context.Context, err error) {
		if err == nil || isNotFound(err) {
			notice = remindAfter(electionTime, print)
			retry.Reset()
			return
		}
		notice.remind("waiting for the task's output from the agent at %s: %v", s.Agent, err)
		if !errors.Is(err, liveness.ErrSilent) { // silence has taken its time already
			_ = pause.For(ctx, retry.Next())
		}
		ctx, cancel := context.WithTimeout(ctx, liveness.Suspect) // output must flow without a master too
		defer cancel()
		if a, err := op.silenced().agent(ctx, id); err == nil {
			s.Agent = cmp.Or(a.Address, s.Agent)
		}
	}
}

// sandboxAdvice returns the advice that ends a sandbox.ErrDenied. team is the task's team, or empty if the task has none.
func sandboxAdvice(me accounts.Identity, team string) string {
	login := shellWord(me.Principal)
	var commands []string
	switch {
	case me.Principal == "":
		return "; log in with `mezzo login`"
	case team == "":
		commands = append(commands, "mezzo acl allow "+login+" access_sandboxes")
	case me.Access == "viewer":
		commands = append(commands, "mezzo user set "+login+" --access member")
	}
	if team != "" && !slices.Contains(me.Teams, team) && me.Access != "operator" && me.Access != "admin" {
		commands = append(commands, "mezzo team join "+shellWord(team)+" "+login)
	}
	if len(commands) == 0 {
		return "; a rule denies it, and `mezzo acl ls` lists the rules"
	}
	return "; to allow it, an admin runs: " + strings.Join(commands, " && ")
}
