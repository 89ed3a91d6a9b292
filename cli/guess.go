package cli

import (
	"regexp"
	"slices"

	"github.com/spf13/cobra"
)

// readOnlyCommands change nothing in the cluster, so a wrong guess costs their user nothing. No other command suggests a
// name: a user who followed "did you mean h1?" would drain a healthy machine.
var readOnlyCommands = []string{
	"ps", "top", "describe", "logs", "explain", "jobs", "jobs ls", "services events", "quota get", "volumes export", "port-forward", "profile",
}

// guessPattern matches the result of didYouMean.
var guessPattern = regexp.MustCompile(`did you mean ("(\\.|[^"\\])*"|\S+)\? `)

// withoutGuess returns the error of a command, without the names that it suggests unless the command is read-only.
func withoutGuess(cmd *cobra.Command, err error) error {
	if err == nil || slices.Contains(readOnlyCommands, commandName(cmd)) || !guessPattern.MatchString(err.Error()) {
		return err
	}
	return &rewordedError{guessPattern.ReplaceAllString(err.Error(), ""), err}
}

// rewordedError is an error with another text.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }

func (e *rewordedError) Unwrap() error { return e.cause }
