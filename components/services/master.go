package services

import (
	"context"
	"fmt"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/components/inprocess"
)

// own returns the master of this process.
func (s *Scheduler) own() inprocess.Master {
	return inprocess.Master{Handler: s.master, Component: "services"}
}

// call makes a call of the operator API as c.
//
// Errors: those of inprocess.Plain; errs.Unavailable if ctx has ended.
func (s *Scheduler) call(ctx context.Context, c access.Caller, call *master.Call) (*master.Response, error) {
	if ctx.Err() != nil { // The master would serve the call all the same, perhaps in a later term.
		return nil, fmt.Errorf("%w: %w", context.Cause(ctx), errs.Unavailable)
	}
	return s.own().Call(ctx, c, call)
}
