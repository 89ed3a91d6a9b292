package resolve

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/internal/spell"
)

// maxMatches limits the objects that the error for an ambiguous ref lists.
const maxMatches = 8

// AtMostOne returns the only element of found, or the zero T if there is none. If there are
// several, it returns an error that lists them.
func AtMostOne[T any](kind, ref string, found []T, names func(T) (id, name string)) (x T, err error) {
	switch len(found) {
	case 0:
		return x, nil
	case 1:
		return found[0], nil
	}
	var ids []string
	for _, x := range found[:min(len(found), maxMatches)] {
		id, _ := names(x)
		ids = append(ids, id)
	}
	return x, severalError(kind, ref, ids, len(found))
}

// severalError returns the error for a ref that matches total objects, some of which have the given IDs.
func severalError(kind, ref string, ids []string, total int) error {
	if more := total - len(ids); more > 0 {
		ids = append(ids, fmt.Sprintf("%d more", more))
	}
	return failure.Invalid.Errorf("%s %q: matches several: %s; use one of these", kind, ref, strings.Join(ids, ", "))
}

// MatchRef returns the items of a list of /views that ref matches and that have one of the states, separated by commas. The
// list also counts the matches in other states.
func MatchRef[T any](ctx context.Context, op *cmdutil.Operator, name, ref, states string) (*views.List[T], error) {
	if ref == "" { // the master would return all items
		return &views.List[T]{}, nil
	}
	return cmdutil.ReadList[T](ctx, op, name, url.Values{"ref": {ref}, "state": {states}}, maxMatches)
}

// onlyMatch returns the one item that MatchRef has found. The arguments are as for unknownRefError.
//
// Errors: ErrUnknown, among others.
func onlyMatch[T any](kind, ref, listCmd string, found *views.List[T], idOf func(T) string) (*T, error) {
	switch len(found.Items) {
	case 0:
		return nil, noSuchError(kind, ref, listCmd, found.Guess)
	case 1:
		return &found.Items[0], nil
	}
	var ids []string
	for _, x := range found.Items {
		ids = append(ids, output.ShellWord(idOf(x)))
	}
	slices.Sort(ids)
	return nil, severalError(kind, ref, ids, found.Total)
}

// unknownRefError returns the error for a ref that matches nothing in pool, with a "did you mean"
// suggestion if possible. kind is a noun such as "agent", and listCmd is the command that lists
// objects of that kind.
func unknownRefError[T any](kind, ref, listCmd string, pool []T, names func(T) (id, name string)) error {
	var known []string
	for _, x := range pool {
		id, name := names(x)
		known = append(known, name, id)
	}
	guess := spell.Closest(ref, known)
	// If ref does not look like a typo, suggest the first name or ID that contains it.
	if i := slices.IndexFunc(known, func(word string) bool { return strings.Contains(word, ref) }); guess == "" && ref != "" && i >= 0 {
		guess = known[i]
	}
	return noSuchError(kind, ref, listCmd, guess)
}

// noSuchError is like unknownRefError, with the suggestion, which may be empty.
func noSuchError(kind, ref, listCmd, guess string) error {
	if guess != "" {
		return &cmdutil.GuessError{Err: &unknownError{fmt.Sprintf("%s %q: no such %s; %s%s lists all",
			kind, ref, kind, cmdutil.DidYouMean(guess), listCmd)}, Guess: guess}
	}
	return &unknownError{fmt.Sprintf("%s %q: no such %s; %s lists them", kind, ref, kind, listCmd)}
}

// unknownError carries a message for the user and matches ErrUnknown and errs.NotFound in errors.Is.
type unknownError struct{ text string }

func (e *unknownError) Error() string { return e.text }

func (e *unknownError) Is(target error) bool { return target == ErrUnknown || target == errs.NotFound }

// ErrUnknown is the class of errors for a ref that identifies nothing.
var ErrUnknown = errors.New("unknown")

// LoadRoles returns all roles, sorted by name.
func LoadRoles(ctx context.Context, op *cmdutil.Operator) ([]views.Role, error) {
	list, err := cmdutil.ReadList[views.Role](ctx, op, "roles", nil, client.Everything)
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}
