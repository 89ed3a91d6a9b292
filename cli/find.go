package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mezzo/internal/spell"
)

// matchRef returns the elements of pool that match ref, the text by which the user named a task, an
// agent or a framework. It tries three rules in order (exact ID, exact name, ID prefix) and stops at
// the first that matches anything. The names function returns an element's ID and name.
func matchRef[T any](ref string, pool []T, names func(T) (id, name string)) []T {
	return matchPools(ref, names, pool)[0]
}

// fullAgentID matches the end of an agent's ID. Such an ID never counts as a prefix: if the agent
// …-S1 is unreachable, a command for it must not act on …-S10.
var fullAgentID = regexp.MustCompile(`-S\d+$`)

// matchPools is like matchRef, but returns one list of matches per pool. It stops at the first rule
// that matches in any pool, so an exact match in one pool hides prefix matches in the others.
func matchPools[T any](ref string, names func(T) (id, name string), pools ...[]T) [][]T {
	found, matched := make([][]T, len(pools)), false
	mayBePrefix := !fullAgentID.MatchString(ref)
	for _, rule := range []func(id, name string) bool{
		func(id, _ string) bool { return id == ref },
		func(_, name string) bool { return name == ref },
		func(id, _ string) bool { return mayBePrefix && strings.HasPrefix(id, ref) },
	} {
		for i, pool := range pools {
			for _, x := range pool {
				if ref != "" && rule(names(x)) {
					found[i], matched = append(found[i], x), true
				}
			}
		}
		if matched {
			break
		}
	}
	return found
}

// atMostOne returns the only element of found, or the zero T if there is none. If there are
// several, it returns an error that lists them.
func atMostOne[T any](kind, ref string, found []T, names func(T) (id, name string)) (x T, err error) {
	switch len(found) {
	case 0:
		return x, nil
	case 1:
		return found[0], nil
	}
	const maxShown = 8
	var ids []string
	for _, x := range found[:min(len(found), maxShown)] {
		id, _ := names(x)
		ids = append(ids, id)
	}
	if more := len(found) - maxShown; more > 0 {
		ids = append(ids, fmt.Sprintf("%d more", more))
	}
	return x, fmt.Errorf("%s %q: matches several: %s; use one of these", kind, ref, strings.Join(ids, ", "))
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
	if strings.Contains(guess, " ") {
		guess = strconv.Quote(guess)
	}
	if guess != "" {
		return &unknownError{fmt.Sprintf("%s %q: no such %s; did you mean %s? %s lists all", kind, ref, kind, guess, listCmd)}
	}
	return &unknownError{fmt.Sprintf("%s %q: no such %s; %s lists them", kind, ref, kind, listCmd)}
}

// unknownError carries a message for the user and matches errUnknown in errors.Is.
type unknownError struct{ text string }

func (e *unknownError) Error() string { return e.text }

func (e *unknownError) Is(target error) bool { return target == errUnknown }

// errUnknown is the class of errors for a ref that identifies nothing.
var errUnknown = errors.New("unknown")

// resolveRef returns the element of pool that ref identifies by ID, name or ID prefix. It fails if
// ref is unknown or ambiguous. kind (such as "agent") and listCmd (the command that lists such
// objects) are for the error message.
func resolveRef[T any](kind, ref, listCmd string, pool []T, names func(T) (id, name string)) (x T, err error) {
	found := matchRef(ref, pool, names)
	if len(found) == 0 {
		return x, unknownRefError(kind, ref, listCmd, pool, names)
	}
	return atMostOne(kind, ref, found, names)
}
