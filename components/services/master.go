package services

import (
	"context"

	"mezzo/access"
	"mezzo/api/mesos/v1/master"
	"mezzo/components/inprocess"
)

// own returns the master of this process.
func (s *Scheduler) own() inprocess.Master {
	return inprocess.Master{Handler: s.master, Component: "services"}
}

// call makes a call of the operator API as c.
//
// Errors: those of inprocess.Plain.
func (s *Scheduler) call(ctx context.Context, c access.Caller, call *master.Call) (*master.Response, error) {
	return s.own().Call(ctx, c, call)
}
