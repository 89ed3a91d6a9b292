package mesoshttp

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"

	"mezzo/api/errs"
)

// ErrDisconnected marks transient errors that resubscribing may resolve: there is no stream, no
// server responds, or the server is still starting or overloaded. It wraps errs.Unavailable.
var ErrDisconnected error = disconnectedError{}

type disconnectedError struct{}

func (disconnectedError) Error() string { return errs.Unavailable.Error() }

func (disconnectedError) Unwrap() error { return errs.Unavailable }

// RefusedError reports that the server answered a call with an error status.
type RefusedError struct {
	Call    string // the type of the call, such as SUBSCRIBE
	Status  int    // HTTP status code
	Message string // the server's explanation, may be empty

	class error // ErrDisconnected or a sentinel error from package errs
}

func (e *RefusedError) Error() string {
	s := fmt.Sprintf("call %s: refused with %d %s", e.Call, e.Status, http.StatusText(e.Status))
	if e.Message != "" {
		s += ": " + e.Message
	}
	return s
}

// Unwrap returns the class of the error: ErrDisconnected, or a sentinel error from package errs.
func (e *RefusedError) Unwrap() error { return e.class }

// defaultClasses maps the HTTP status codes of masters and agents to error classes. Unlisted codes
// map to errs.Invalid. Server.Classes overrides this table.
var defaultClasses = map[int]error{
	http.StatusServiceUnavailable: ErrDisconnected,
	http.StatusBadGateway:         ErrDisconnected,
	http.StatusGatewayTimeout:     ErrDisconnected,
	http.StatusTooManyRequests:    ErrDisconnected,
	http.StatusForbidden:          errs.Conflict,
	http.StatusConflict:           errs.Conflict,
	http.StatusNotFound:           errs.NotFound,
	http.StatusNotImplemented:     errs.Unsupported,
}

// maxMessageBytes is how much of the body of an error response is read.
const maxMessageBytes = 4 << 10

// refusedError returns the error for a response with an error status.
func (s *Server) refusedError(call string, resp *http.Response) *RefusedError {
	// Ignore a read error: even a truncated body is a useful explanation.
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxMessageBytes))
	all := maps.Clone(defaultClasses)
	maps.Copy(all, s.Classes)
	class := all[resp.StatusCode]
	if class == nil {
		class = errs.Invalid
	}
	return &RefusedError{Call: call, Status: resp.StatusCode, Message: strings.TrimSpace(string(body)), class: class}
}
