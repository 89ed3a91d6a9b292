package auth

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/webhooks"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// handOver offers the user the webhooks of accounts that have just lost their access. The leader has stopped those webhooks, so
// the offer comes after the change, and never holds that up.
type handOver struct {
	d     cmdutil.Deps
	adopt bool // --adopt-webhooks
}

func (h *handOver) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&h.adopt, "adopt-webhooks", false, "keep the account's webhooks running, as your own")
}

// check returns an error if the user wants to adopt webhooks, and the leader can't do that.
func (h *handOver) check(ctx context.Context, op *cmdutil.Operator) error {
	if !h.adopt {
		return nil
	}
	return op.Client.RequireCurrent(ctx, "can't hand webhooks over")
}

// offerInAllTeams is offer for each team, because an admin or an operator can add a webhook without being a member.
func (h *handOver) offerInAllTeams(ctx context.Context, op *cmdutil.Operator, account string) error {
	var all accounts.Teams
	if err := op.Exchange(ctx, "/teams", nil, &all); err != nil {
		return h.unlisted(op, err)
	}
	for _, team := range all.Teams {
		if err := h.offer(ctx, op, team.Name, []string{account}); err != nil {
			return err
		}
	}
	return nil
}

// offer adopts the webhooks that some accounts have in a team, if the user wants that. It names the others, with the next step.
func (h *handOver) offer(ctx context.Context, op *cmdutil.Operator, team string, former []string) error {
	list, err := op.Client.Webhooks(ctx, team)
	if err != nil {
		return h.unlisted(op, err)
	}
	for _, hook := range list.Webhooks {
		if !slices.Contains(former, hook.User) {
			continue
		}
		what := output.OneLine(fmt.Sprintf("the webhook %s of the team %s, which %s has added,", hook.Name, team, hook.User))
		arguments := output.OneLine(hook.Name + " --team " + team)
		switch {
		case h.adopt || hook.Stopped != "" && h.asks(ctx, op, what):
			if _, err := op.Client.AdoptWebhook(ctx, webhooks.Selection{Team: team, Name: hook.Name}); err != nil {
				return fmt.Errorf("the account is changed, but `mezzo team webhooks adopt %s` has failed: %w", arguments, err)
			}
			op.Progress("%s is yours now", what)
		case hook.Stopped != "":
			op.Progress("%s has stopped; if its receiver is the team's, run `mezzo team webhooks adopt %s`", what, arguments)
		default: // as for an operator, who sees all teams
			op.Progress("%s still gets messages; if it is private, run `mezzo team webhooks rm %s`", what, arguments)
		}
	}
	return nil
}

// asks reports whether the user is at a terminal, and wants to adopt a webhook there.
func (h *handOver) asks(ctx context.Context, op *cmdutil.Operator, what string) bool {
	if h.d.Keyboard == nil {
		return false
	}
	op.Progress("%s has stopped, because its receiver may be private", what)
	return cmdutil.AskYes(ctx, h.d, "Does the receiver belong to the team, so that you want to keep the webhook as yours?") == nil
}

// unlisted handles the failure to list webhooks. The change itself is made, and may have ended the user's own access.
func (h *handOver) unlisted(op *cmdutil.Operator, err error) error {
	if h.adopt {
		return fmt.Errorf("the account is changed, but its webhooks can't be listed; see `mezzo team webhooks`: %w", err)
	}
	op.Progress("the account's webhooks can't be listed; `mezzo team webhooks` shows which have stopped")
	return nil
}
