package agent

import (
	"context"
	"testing"
	"testing/synctest"

	"mezzo/agent/core"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
)

// TestCallerLeavesDuringItsStep checks that the core learns of a caller that hangs up while the loop passes its call on.
func TestCallerLeavesDuringItsStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := inbox.New(httpapi.AccountOf)
		c := &calls{waiting: map[core.CallID]chan<- core.Answer{}}
		ctx, hangUp := context.WithCancel(t.Context())
		var last core.Event
		step := func(e core.Event) {
			last = e
			hangUp()
			synctest.Wait()
		}
		go func() { _, _ = c.send(ctx, i, step, func(core.CallID) core.Event { return nil }) }()
		synctest.Wait()
		i.Drain()
		if last != (core.HungUp{Call: 1}) || len(c.waiting) > 0 {
			t.Errorf("the core's last event is %v, and %d calls still wait", last, len(c.waiting))
		}
	})
}
