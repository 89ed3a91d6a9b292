package master

import (
	"maps"
	"slices"
)

// Paths returns the paths of the HTTP API.
func Paths() []string { return slices.Collect(maps.Keys((&Master{}).routes())) }

// ForgetStreams does what the handlers of all frameworks' streams do last, and does not inform the core.
func (m *Master) ForgetStreams() { m.subscribers.Clear() }
