package master

import (
	"context"
	"sync/atomic"

	"mezzo/access/keeper"
	"mezzo/api/link"
)

// accessFeed decides when one agent's stream carries the cluster's logins and rules. The zero value never does.
type accessFeed struct {
	keeper  atomic.Pointer[keeper.Keeper] // set by the stream's reader; nil if the agent gets none
	version atomic.Uint64                 // the version that the agent has
}

// start turns the feed on if the agent has a certificate. k may be nil.
func (f *accessFeed) start(ctx context.Context, k *keeper.Keeper, hello *link.Hello) {
	if k == nil || machineOf(ctx).ID == "" {
		return
	}
	k.Refresh() // a new leader must not send an older version than its predecessor did
	f.version.Store(hello.GetAccessVersion())
	f.keeper.Store(k)
}

// next returns the message that the agent lacks, or nil, and a channel that is closed when there may be another.
func (f *accessFeed) next() (*link.FromMaster, <-chan struct{}) {
	k := f.keeper.Load()
	if k == nil {
		return nil, nil
	}
	view, version, replaced := k.ForAgents()
	if view == nil || f.version.Swap(version) == version {
		return nil, replaced
	}
	return &link.FromMaster{Message: &link.FromMaster_Access{Access: &link.Access{View: view}}}, replaced
}
