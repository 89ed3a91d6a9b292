package agent

import (
	"sync/atomic"

	"mezzo/agent/inbox"
	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/link"
	"mezzo/api/wire/routes"
)

// bridgeReport tells the master whether this agent lacks the CNI network request.MesosBridge. An operator can add or remove
// that network's file while the agent runs.
type bridgeReport struct {
	*inbox.Inbox
	master   *uplink           // messages to the master
	lacksCNI func(string) bool // reads files, so it must not run on the loop; nil if the agent has no CNI networks

	reported atomic.Bool // the value in the latest Hello or report
	reading  atomic.Bool // a worker of check is running
}

// forHello returns the value for a Hello. It must not run on the loop.
func (b *bridgeReport) forHello() bool {
	lacks := b.lacksCNI == nil || b.lacksCNI(request.MesosBridge)
	b.reported.Store(lacks)
	return lacks
}

// check reads the CNI networks in a worker, and reports a change.
func (b *bridgeReport) check() {
	if b.lacksCNI == nil || b.reading.Swap(true) {
		return
	}
	b.Go(func() {
		defer b.reading.Store(false)
		if lacks := b.lacksCNI(request.MesosBridge); lacks != b.reported.Load() {
			b.PostResult(func() { b.report(lacks) })
		}
	})
}

func (b *bridgeReport) report(lacks bool) {
	if b.master.stream == nil {
		return // the next Hello or check has it
	}
	b.reported.Store(lacks)
	b.master.send(&link.FromAgent{Message: &link.FromAgent_Routes{Routes: &routes.Report{LacksMesosBridge: &lacks}}})
}
