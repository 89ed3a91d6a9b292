package httpcall

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/refusal"
)

// Error is an answer with a status other than 2xx. It wraps the class of package errs for that status, so
// errors.Is(err, errs.NotFound) works.
type Error struct {
	Status  int          // the HTTP status
	Message string       // the server's explanation; it may be empty
	Reason  reasons.Code // empty for most refusals
	// Problems are the reasons that mezzo's own API gives, of which Message then has one on each line. They are nil
	// for an answer in plain text, as in Mesos's API.
	Problems []refusal.Problem
	Header   http.Header // of the answer
	Class    error       // if not nil, it replaces the class that refusal.Own has for Status
}

// IsExplained reports whether the message says what is wrong with the request, so that the status adds nothing for a person.
// A page of HTML comes from another server, such as a proxy.
func (e *Error) IsExplained() bool {
	switch e.Status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusConflict:
		return e.Message != "" && e.Message[0] != '<'
	}
	return false
}

// Error returns the problems, which are whole sentences, or else the message. It adds the status unless IsExplained.
func (e *Error) Error() string {
	switch {
	case e.Problems != nil || e.IsExplained():
		return e.Message
	case e.Message == "":
		return fmt.Sprintf("%d %s", e.Status, http.StatusText(e.Status))
	}
	return fmt.Sprintf("%d %s: %s", e.Status, http.StatusText(e.Status), e.Message)
}

// Unwrap returns the class of the error.
func (e *Error) Unwrap() error {
	if e.Class != nil {
		return e.Class
	}
	return refusal.Own.Class(e.Status)
}

// FailureReason returns the reason that the server has named, or else that of the status. A proxy names none.
func (e *Error) FailureReason() failure.Reason {
	named := failure.Reason(e.Header.Get(failure.Header))
	switch {
	case slices.Contains(failure.All(), named):
		return named
	case e.Status == http.StatusUnauthorized || e.Reason == reasons.TLSRequired:
		return failure.Unauthenticated
	case e.Status == http.StatusTemporaryRedirect:
		return failure.NoLeader
	case e.Status == http.StatusInternalServerError:
		return failure.Unknown
	}
	return failure.Of(e.Unwrap())
}

// StatusOf returns the HTTP status of the *Error in err, or 0 if there is none.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// Limits of a refusal.
const (
	maxRefusalBytes = 1 << 20
	maxMessageBytes = 4 << 10 // of plain text
)

// Refused reads the body of resp, and returns its error.
func Refused(resp *http.Response) *Error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusalBytes)) // even a part explains the status
	e := &Error{Status: resp.StatusCode, Header: resp.Header}
	var parsed struct {
		refusal.Refusal
		Errors []refusal.Problem // OCI's distribution protocol has its messages here
	}
	if json.Unmarshal(body, &parsed) == nil && len(parsed.Problems)+len(parsed.Errors) > 0 {
		parsed.Problems = append(parsed.Problems, parsed.Errors...)
		e.Problems, e.Message = parsed.Problems, parsed.Error()
	} else {
		e.Message = strings.TrimSpace(string(body[:min(len(body), maxMessageBytes)]))
	}
	e.Reason = reasons.Code(resp.Header.Get(reasons.Header))
	return e
}
