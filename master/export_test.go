package master

import (
	"maps"
	"slices"
	"time"
)

// Paths returns the paths of the HTTP API.
func Paths() []string { return slices.Collect(maps.Keys((&Master{}).routes())) }

// ForgetStreams makes the shell forget the event streams of all frameworks. It simulates the moment
// at which a stream has closed but the core does not know it yet.
func (m *Master) ForgetStreams() { m.subscribers.Clear() }

// FreezeView makes readers get the current view even after the state has changed, as they do for a
// while in a large cluster.
func (m *Master) FreezeView() error {
	v, err := m.loop().readView()
	if err == nil {
		m.loop().cached.Store(&view{View: v.View, step: v.step, reuseUntil: time.Now().Add(time.Hour)})
	}
	return err
}

// ReloadWhitelist reads the whitelist again without informing the loop, as happens between terms.
func (m *Master) ReloadWhitelist() error {
	_, _, err := m.whitelist.reload()
	return err
}
