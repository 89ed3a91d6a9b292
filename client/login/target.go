package login

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
)

// Target is the cluster that the user has named for a command. The zero Target is the current context.
type Target struct {
	Context string   // the name of a context; may be empty
	Masters []string // "host:port" of some masters; may be empty
	// Elsewhere is true if the addresses of the masters come from ZooKeeper. The current context does not apply then.
	Elsewhere bool
	TLS       bool // the user typed https://, so no request may use plain HTTP
}

// Resolve returns the login that t refers to. It returns nil for LocalContext, and if t names masters that no login lists.
//
// Errors: errs.NotFound if there is no context with this name.
func (c *Contexts) Resolve(t Target) (*Login, error) {
	switch {
	case t.Context == LocalContext:
		return nil, nil
	case t.Context != "":
		return c.Get(t.Context)
	case len(t.Masters) > 0 || t.Elsewhere:
		return c.Listing(t.Masters...), nil
	}
	return c.Find(c.Current), nil
}

// Addresses returns the masters to try for t, whose login is l or nil: those that the user named, and then
// the others that the login knows.
func (t Target) Addresses(l *Login) []string {
	all := slices.Clone(t.Masters)
	if l == nil {
		if len(all) == 0 {
			return []string{DefaultMaster}
		}
		return all
	}
	for _, m := range l.Masters {
		if !slices.Contains(all, m) && !slices.Contains(t.Masters, l.Aliases[m]) {
			all = append(all, m)
		}
	}
	return all
}

// RequiredError means that a request can't be sent, or was refused, until the user logs in.
type RequiredError struct {
	Why     string // what is wrong, such as "your login as ann has expired"
	Command string // the command that logs the user in
}

func (e *RequiredError) Error() string { return fmt.Sprintf("%s: run `%s`", e.Why, e.Command) }

// Unwrap returns errs.Invalid, because a retry does not help.
func (e *RequiredError) Unwrap() error { return errs.Invalid }

// FailureReason implements failure.Explained.
func (*RequiredError) FailureReason() failure.Reason { return failure.Unauthenticated }
