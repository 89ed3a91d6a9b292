package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// readOnlyCommands change nothing in the cluster, so a wrong guess costs their user nothing. No other command suggests a
// name: a user who followed "did you mean h1?" would drain a healthy machine.
var readOnlyCommands = []string{
	"ps", "top", "describe", "logs", "explain", "jobs", "jobs ls", "services events", "quota get", "volumes export", "port-forward", "profile",
}

// guessError is an error whose text suggests a name.
type guessError struct {
	error
	guess string // as passed to didYouMean
}

func (e *guessError) Unwrap() error { return e.error }

// removeGuesses returns text without the suggestions of err and of the errors that it wraps.
func removeGuesses(text string, err error) string {
	switch e := err.(type) { //nolint:errorlint // errors.As would find only the first one
	case *guessError:
		return strings.Replace(text, didYouMean(e.guess), "", 1)
	case interface{ Unwrap() error }:
		return removeGuesses(text, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			text = removeGuesses(text, one)
		}
	}
	return text
}

// withoutGuess returns the error of a command, without the names that it suggests unless the command is read-only.
func withoutGuess(cmd *cobra.Command, err error) error {
	if !errors.As(err, new(*guessError)) || slices.Contains(readOnlyCommands, commandName(cmd)) {
		return err
	}
	return &rewordedError{removeGuesses(err.Error(), err), err}
}

// rewordedError is an error with another text.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }

func (e *rewordedError) Unwrap() error { return e.cause }
