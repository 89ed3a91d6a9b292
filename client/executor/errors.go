package executor

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/client/mesoshttp"
	"mezzo/internal/httpcall"
)

// ErrDisconnected is the class of transient errors that a new subscription may resolve: there is no
// stream, the agent does not answer, or the agent is still recovering.
var ErrDisconnected = mesoshttp.ErrDisconnected

// RefusedError reports that the agent answered a call with an error status. It is the same type as
// client.Error: it has the HTTP status and the message, and wraps ErrDisconnected or a class of package errs.
type RefusedError = httpcall.Error

var (
	errSessionDropped = fmt.Errorf("subscription was canceled: %w", ErrDisconnected)
	errEnded          = fmt.Errorf("executor has ended: %w", errs.Conflict)
)

// LostError is returned by Run when the executor gives up waiting for an unreachable agent.
type LostError struct {
	Agent string        // host:port
	Away  time.Duration // how long Run waited; zero if the framework doesn't checkpoint
	Cause error         // why the last attempt to subscribe failed
}

func (e *LostError) Error() string {
	if e.Away == 0 {
		return fmt.Sprintf("agent %s is lost and the framework does not checkpoint: %v", e.Agent, e.Cause)
	}
	return fmt.Sprintf("agent %s has been unreachable for %v: %v", e.Agent, e.Away, e.Cause)
}

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Cause }
