package cmdutil

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/cli/internal/output"
)

// readOnlyCommands change nothing in the cluster, so a wrong guess costs their user nothing. No other command suggests a
// name: a user who followed "did you mean h1?" would drain a healthy machine.
var readOnlyCommands = []string{
	"ps", "top", "describe", "logs", "frameworks explain", "queue", "queue ls", "services events", "roles quota get", "volumes export",
	"port-forward", "admin profile",
}

// GuessError is an error whose text suggests a name.
type GuessError struct {
	Err   error
	Guess string // as passed to DidYouMean
}

func (e *GuessError) Error() string { return e.Err.Error() }

func (e *GuessError) Unwrap() error { return e.Err }

// removeGuesses returns text without the suggestions of err and of the errors that it wraps.
func removeGuesses(text string, err error) string {
	switch e := err.(type) { //nolint:errorlint // errors.As would find only the first one
	case *GuessError:
		return strings.Replace(text, DidYouMean(e.Guess), "", 1)
	case interface{ Unwrap() error }:
		return removeGuesses(text, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			text = removeGuesses(text, one)
		}
	}
	return text
}

// WithoutGuess returns the error of a command, without the names that it suggests unless the command is read-only.
func WithoutGuess(cmd *cobra.Command, err error) error {
	if !errors.As(err, new(*GuessError)) || slices.Contains(readOnlyCommands, CommandName(cmd)) {
		return err
	}
	return &RewordedError{removeGuesses(err.Error(), err), err}
}

// RewordedError is an error with another text.
type RewordedError struct {
	Text  string
	Cause error
}

func (e *RewordedError) Error() string { return e.Text }

func (e *RewordedError) Unwrap() error { return e.Cause }

// DidYouMean returns a question that ends with a space, or "" if guess is empty.
func DidYouMean(guess string) string {
	if guess != output.OneLine(guess) || strings.Contains(guess, " ") {
		guess = strconv.Quote(guess)
	}
	return output.OrEmpty(guess != "", "did you mean "+guess+"? ")
}
