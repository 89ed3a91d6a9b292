package mesoshttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"mezzo/api/errs"
	"mezzo/internal/httpcall"
)

// ErrDisconnected marks transient errors that resubscribing may resolve: there is no stream, no
// server responds, or the server is still starting or overloaded. It wraps errs.Unavailable.
var ErrDisconnected error = disconnectedError{}

type disconnectedError struct{}

func (disconnectedError) Error() string { return errs.Unavailable.Error() }

func (disconnectedError) Unwrap() error { return errs.Unavailable }

// explain returns the error of a call that has failed with err. A refusal gets the class that its status has in the
// server's dialect, or ErrDisconnected if a later attempt may succeed.
func (s *Server) explain(ctx context.Context, call string, err error) error {
	e, refused := errors.AsType[*httpcall.Error](err)
	if !refused {
		return causeOr(ctx, fmt.Errorf("%w: %w", err, ErrDisconnected))
	}
	e.Class = s.Dialect.Class(e.Status)
	if errors.Is(e, errs.Unavailable) || e.Status == http.StatusTooManyRequests {
		e.Class = ErrDisconnected
	}
	if e.IsExplained() { // the author of a framework also wants the status
		return fmt.Errorf("call %s: refused with %d %s: %w", call, e.Status, http.StatusText(e.Status), e)
	}
	return fmt.Errorf("call %s: refused with %w", call, e)
}
