package wiring

import (
	"net/netip"
	"time"
)

// This file keeps quiet connections alive. The kernel forgets a flow after five days without a packet, or after a minute if one
// end has closed its direction. NAT can't find the other end again then. A prompt makes one end send an ACK, which renews the
// flow on each agent on its way. If that end is gone, nothing renews the flow, and it expires as usual.

// Timeouts are the times after which the kernel forgets a quiet flow.
type Timeouts struct{ Open, HalfClosed time.Duration }

// Interval returns how often Renew must get all connections. Each then has two chances before it expires.
func (t Timeouts) Interval() time.Duration { return min(t.Open, t.HalfClosed) / 4 }

// Renew returns the prompt that renews a flow. ok is false if the flow has enough time left, or is not one of the cluster network.
func (l Layout) Renew(c Connection, left time.Duration, t Timeouts) (prompt Prompt, ok bool) {
	timeout := map[Phase]time.Duration{Open: t.Open, HalfClosed: t.HalfClosed}[c.Phase]
	isLocalTask := func(a netip.AddrPort) bool {
		return l.Owns(a.Addr()) && a.Addr() != HostAddress(l.Subnet)
	}
	toClient := Prompt{From: c.Called, To: c.Client}
	switch {
	case left >= timeout*2/3:
		return prompt, false
	case isLocalTask(c.Client):
		return toClient, true
	case isLocalTask(c.Server):
		return Prompt{From: c.Caller, To: c.Server}, true
	}
	// This agent only passes it on. A closed server would answer with a reset, for which some systems discard unread data.
	return toClient, c.Phase == Open && l.Used.Contains(c.Server.Addr()) && c.Server.Addr() != l.Gateway
}
