package project

import (
	"fmt"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/output"
)

// Docker Compose merges compose.override.yaml by itself, and people keep their settings for development there: a debug mode, an open
// database port. On a cluster, such a file is deployed only with the user's consent, and it is never left out without a note.

// overrideQuestion returns a question if a plan changes something with an override file that the user has not named.
func (u *upper) overrideQuestion(plan *services.Plan) []question {
	if u.file.Override == "" || !changesAnything(plan) {
		return nil
	}
	main, override := output.ShellWord(u.file.Files[0]), output.ShellWord(u.file.Override)
	// The message names only flags. A whole command would lack the user's -p, --context and services, and could deploy another project.
	problem := fmt.Sprintf("the plan includes %s, which may have settings for development; repeat your command with `-f %s` after `mezzo` "+
		"to leave that file out, or with `-f %[2]s -f %[1]s` to deploy it", override, main)
	return []question{{problem, "You have not named " + override + ". Deploy it?", yesFlag}}
}

// noteUnusedOverrides names each override file that lies beside the Compose file and is not merged.
func (u *upper) noteUnusedOverrides() {
	for _, name := range u.file.UnusedOverrides {
		fmt.Fprintf(u.d.Stderr, "mezzo: not using %s; name it with -f, after the other files, to merge it\n", output.OneLine(name))
	}
}
