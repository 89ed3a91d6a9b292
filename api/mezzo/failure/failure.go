// Package failure defines the stable reasons by which scripts tell errors apart, and finds the reason of a Go error. Most reasons are
// the classes of package errs. The others refine a class, because a script must react differently: "no leader" passes by itself, while
// "no master" may be a wrong address. See docs/design/code-structure.md#reason-codes.
//
//mezzo:pure package
package failure

import (
	"cmp"
	"fmt"

	"mezzo/api/errs"
)

// Reason says why a request or a command has failed. docs/reference/commands.md promises these values to users.
type Reason string

// Header is the HTTP header with the Reason of a refusal. A refusal without it has the reason of its status.
const Header = "Mezzo-Error"

// The reasons that are classes of package errs.
const (
	Invalid     Reason = "invalid"
	Forbidden   Reason = "forbidden"
	NotFound    Reason = "not_found"
	Exists      Reason = "exists"
	Conflict    Reason = "conflict"
	Exhausted   Reason = "exhausted"
	Unavailable Reason = "unavailable"
	Unsupported Reason = "unsupported"
	Corrupt     Reason = "corrupt"
)

// The other reasons.
const (
	Unauthenticated Reason = "unauthenticated" // the caller has no valid login
	NoMaster        Reason = "no_master"       // no master answers
	NoLeader        Reason = "no_leader"       // a master answers, but none leads
	Uncertain       Reason = "uncertain"       // the answer to a change got lost, so the change may have been made
	Unconfirmed     Reason = "unconfirmed"     // the command needs the user's consent
	Failed          Reason = "failed"          // the work has run and failed, such as a job, a release or a check
	Timeout         Reason = "timeout"         // the command has stopped waiting, but the work may go on
	Interrupted     Reason = "interrupted"     // a signal has ended the command
	Unknown         Reason = "unknown"         // the error has no class
)

// classes relates reasons to the classes of package errs. The first reason with a class is the reason of that class.
var classes = []struct {
	reason Reason
	class  error // nil if no class fits
}{
	{Invalid, errs.Invalid}, {Forbidden, errs.Forbidden}, {NotFound, errs.NotFound}, {Exists, errs.Exists}, {Conflict, errs.Conflict},
	{Exhausted, errs.Exhausted}, {Unavailable, errs.Unavailable}, {Unsupported, errs.Unsupported}, {Corrupt, errs.Corrupt},
	{Unauthenticated, errs.Forbidden}, {NoMaster, errs.Unavailable}, {NoLeader, errs.Unavailable},
	{Uncertain, nil}, {Unconfirmed, nil}, {Failed, nil}, {Timeout, nil}, {Interrupted, nil}, {Unknown, nil},
}

// All returns all reasons.
func All() []Reason {
	all := make([]Reason, len(classes))
	for i, c := range classes {
		all[i] = c.reason
	}
	return all
}

// Explained is an error that knows its reason. An empty result leaves the decision to the errors that it wraps.
type Explained interface{ FailureReason() Reason }

// Of returns the reason of err: that of the outermost error in its chain that is Explained or has a class, or else Unknown. Of joined
// errors, the first one with a reason decides. The reason of nil is "".
func Of(err error) Reason {
	if err == nil {
		return ""
	}
	return cmp.Or(find(err), Unknown)
}

//nolint:errorlint // errors.Is and errors.As can't tell which error of a chain is the outermost
func find(err error) Reason {
	if e, ok := err.(Explained); ok && e.FailureReason() != "" {
		return e.FailureReason()
	}
	matcher, matches := err.(interface{ Is(error) bool })
	for _, c := range classes {
		if c.class != nil && (err == c.class || matches && matcher.Is(c.class)) {
			return c.reason
		}
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		return find(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			if r := find(one); r != "" {
				return r
			}
		}
	}
	return ""
}

// Errorf is fmt.Errorf for an error with the reason r.
func (r Reason) Errorf(format string, args ...any) error { return r.Wrap(fmt.Errorf(format, args...)) }

// Wrap returns an error with the text of err and the reason r, or nil for nil. An err without a class also gets the class of r. Any
// other keeps its own, and so its HTTP status: Exists.Wrap refines an errs.Invalid, but the answer stays 400.
func (r Reason) Wrap(err error) error {
	if err == nil {
		return nil
	}
	return &explained{err, r}
}

// Default is like Wrap, but returns err itself if that has a reason.
func (r Reason) Default(err error) error {
	if Of(err) != Unknown {
		return err
	}
	return r.Wrap(err)
}

type explained struct {
	error
	reason Reason
}

func (e *explained) Unwrap() error { return e.error }

func (e *explained) FailureReason() Reason { return e.reason }

func (e *explained) Is(target error) bool {
	for _, c := range classes {
		if c.reason == e.reason {
			return target == c.class && find(e.error) == ""
		}
	}
	return false
}
