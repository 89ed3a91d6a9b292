package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"mezzo/api/errs"
)

// MaxTargets is the number of addresses in one request for /debug/probe or /debug/tunnel.
const MaxTargets = 64

// TrialStep is the JSON of a request for an agent's /debug/tunnel. A client tries the tunnel's port between some agents
// in rounds. With the first step, each agent begins to collect the trial's packets. In later ones, they send packets to
// each other, and report which have arrived.
type TrialStep struct {
	Number uint32       `json:"number"` // random, and the same for all steps of a trial
	First  bool         `json:"first,omitempty"`
	Last   bool         `json:"last,omitempty"`
	Self   netip.Addr   `json:"self"` // the address at which other agents reach this one
	SendTo []netip.Addr `json:"send_to,omitempty"`
	// Encrypted is true if the cluster uses WireGuard, which adds more to each packet.
	Encrypted bool `json:"encrypted,omitempty"`
}

// Validate returns an error of class errs.Invalid unless s has a few IPv4 addresses.
func (s TrialStep) Validate() error {
	if !s.Self.Is4() || len(s.SendTo) > MaxTargets || slices.ContainsFunc(s.SendTo, func(a netip.Addr) bool { return !a.Is4() }) {
		return fmt.Errorf("want an IPv4 address as self, and at most %d in send_to: %w", MaxTargets, errs.Invalid)
	}
	return nil
}

// TrialResult is the answer to a TrialStep. Sizes are those of IP packets, in bytes.
type TrialResult struct {
	Needed  int                `json:"needed"`  // the size of the largest packets that this agent sends
	Arrived map[netip.Addr]int `json:"arrived"` // the largest size that has arrived from each other agent, by its Self
}
