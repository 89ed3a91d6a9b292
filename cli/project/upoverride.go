package project

import (
	"context"
	"errors"
	"fmt"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// Docker Compose merges compose.override.yaml by itself, and people keep their settings for development there: a debug mode, an open
// database port. On a cluster, such a file is deployed only with the user's consent, and it is never left out without a note.

// askAboutOverride fails if a plan changes something with an override file that the user has not named, and the user does not agree.
func (u *upper) askAboutOverride(ctx context.Context, plan *services.Plan) error {
	if u.file.Override == "" || u.overrideAgreed || !changesAnything(plan) {
		return nil
	}
	main, override := output.ShellWord(u.file.Files[0]), output.ShellWord(u.file.Override)
	// The message names only flags. A whole command would lack the user's -p, --context and services, and could deploy another project.
	ways := fmt.Sprintf("repeat your command with `-f %s` after `mezzo` to leave that file out, or with `-f %[1]s -f %s` to deploy it",
		main, override)
	if u.d.Keyboard == nil {
		return errors.New("nothing has changed: the plan includes " + override + ", which may have settings for development; " +
			ways + output.OrEmpty(!u.terse, ", as --yes does"))
	}
	if err := cmdutil.AskYes(ctx, u.d, "The plan includes "+override+", which may have settings for development. Deploy it?"); err != nil {
		return fmt.Errorf("%w; %s", err, ways)
	}
	u.overrideAgreed = true
	return nil
}

// noteUnusedOverrides names each override file that lies beside the Compose file and is not merged.
func (u *upper) noteUnusedOverrides() {
	for _, name := range u.file.UnusedOverrides {
		fmt.Fprintf(u.d.Stderr, "mezzo: not using %s; name it with -f, after the other files, to merge it\n", output.OneLine(name))
	}
}
