package client

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/client/leader"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// Error is the answer of a master or an agent that has refused a request. It has the HTTP status, the message, and the list
// of problems if there are several. It wraps the class of package errs for its status.
type Error = httpcall.Error

// StatusOf returns the HTTP status with which a request was refused, or 0 if err has another cause.
func StatusOf(err error) int { return httpcall.StatusOf(err) }

// ReasonOf returns the reason code with which a request was refused, or "".
func ReasonOf(err error) reasons.Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// NoLeaderError means that no leader has answered a request in time. A later attempt may succeed.
type NoLeaderError struct {
	// Search has what the masters answered. It is nil if a leader was found again and again, but failed each time.
	Search *leader.NotFoundError
	cause  error
}

func (e *NoLeaderError) Error() string { return e.cause.Error() }

func (e *NoLeaderError) Unwrap() error { return e.cause }

// FailureReason returns the reason of the search. If a leader has refused each attempt, its refusal has the reason.
func (e *NoLeaderError) FailureReason() failure.Reason {
	switch {
	case e.Search != nil:
		return e.Search.FailureReason()
	case StatusOf(e.cause) != 0:
		return ""
	}
	return failure.NoLeader
}

// noLeader returns the error for a search that has ended without a leader.
func noLeader(e *leader.NotFoundError) *NoLeaderError {
	switch {
	case e.Up > 0 && e.Named != nil:
		return &NoLeaderError{e, fmt.Errorf("%s, but no leader answers (%w)", e.MastersUp(), e.Named)}
	case e.Up > 0:
		return &NoLeaderError{e, fmt.Errorf("%s, but no leader", e.MastersUp())}
	}
	return &NoLeaderError{e, e}
}

// IsTransient reports whether a request failed because its server or the network was not available.
func IsTransient(err error) bool {
	if status := StatusOf(err); status != 0 {
		return status == http.StatusServiceUnavailable
	}
	return errors.As(err, new(*net.OpError)) || errors.As(err, new(*NoLeaderError)) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, liveness.ErrSilent)
}

// isUnperformed reports whether err proves that no leader has performed the call: there was no
// connection, or a follower refused it with Retry-After. A leader that responds with "master is
// stopping" may have saved the change already.
func isUnperformed(err error) bool {
	if refusal, ok := errors.AsType[*Error](err); ok {
		return refusal.Header.Get("Retry-After") != ""
	}
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial"
}
