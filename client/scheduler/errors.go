package scheduler

import (
	"errors"

	"mezzo/client/mesoshttp"
	"mezzo/internal/httpcall"
)

// ErrDisconnected is the class of transient errors that a new subscription may resolve: there is no
// stream, no master answers, or the master that answers is not the leader.
var ErrDisconnected = mesoshttp.ErrDisconnected

// RefusedError reports that the master answered a call with an error status. It is the same type as
// client.Error: it has the HTTP status and the message, and wraps ErrDisconnected or a class of package errs.
type RefusedError = httpcall.Error

// FrameworkError is returned by Run after an ERROR event, for example because the master has
// removed the framework.
type FrameworkError struct{ Message string }

func (e *FrameworkError) Error() string { return "master ended the framework: " + e.Message }

// errTornDown ends Run after Teardown.
var errTornDown = errors.New("framework is torn down")
