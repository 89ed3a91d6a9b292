package scheduler

import (
	"errors"

	"mezzo/client/mesoshttp"
)

// ErrDisconnected is the class of transient errors that a new subscription may resolve: there is no
// stream, no master answers, or the master that answers is not the leader.
var ErrDisconnected = mesoshttp.ErrDisconnected

// RefusedError reports that the master answered a call with an error status. Its fields are Call
// (the call's type), Status (the HTTP status) and Message (the master's explanation).
type RefusedError = mesoshttp.RefusedError

// FrameworkError is returned by Run after an ERROR event, for example because the master has
// removed the framework.
type FrameworkError struct{ Message string }

func (e *FrameworkError) Error() string { return "master ended the framework: " + e.Message }

// errTornDown ends Run after Teardown.
var errTornDown = errors.New("framework is torn down")
