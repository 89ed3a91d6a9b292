package master

import (
	"maps"
	"slices"
)

// Paths returns the paths of the HTTP API.
func Paths() []string { return slices.Collect(maps.Keys((&Master{}).routes())) }

// ForgetStreams removes all frameworks' streams from m.subscribers without informing the core. It
// simulates the moment at which a stream has closed but the core has not yet applied StreamClosed.
func (m *Master) ForgetStreams() { m.subscribers.Clear() }
