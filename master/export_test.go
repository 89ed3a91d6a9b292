package master

import (
	"context"
	"sync/atomic"
	"time"

	"mezzo/master/core"
	"mezzo/master/httpapi"
	"mezzo/master/loop"
)

// ForgetStreams makes the shell forget the event streams of all frameworks. It simulates the moment
// at which a stream has closed but the core does not know it yet.
func (m *Master) ForgetStreams() {
	_ = m.setAPI(func() httpapi.Loop { return m.loop() }) // New has checked the routes
}

// FreezeView makes readers get the current view even after the state has changed, as they do for a
// while in a large cluster.
func (m *Master) FreezeView() error {
	v, err := m.loop().View("")
	if err == nil {
		err = m.setAPI(func() httpapi.Loop { return frozenLoop{m.loop(), v} })
	}
	return err
}

// frozenLoop is a loop whose view never changes.
type frozenLoop struct {
	httpapi.Loop
	view *loop.View
}

func (l frozenLoop) View(string) (*loop.View, error) { return l.view, nil }

// CountWork adds to n each request of the API to the loop whose cost depends on the size of the cluster.
func (m *Master) CountWork(n *atomic.Int64) {
	_ = m.setAPI(func() httpapi.Loop { return countingLoop{m.loop(), n} }) // New has checked the routes
}

type countingLoop struct {
	httpapi.Loop
	n *atomic.Int64
}

func (l countingLoop) View(a string) (*loop.View, error) { l.n.Add(1); return l.Loop.View(a) }
func (l countingLoop) DropView()                         { l.n.Add(1); l.Loop.DropView() }
func (l countingLoop) Ask(a string, ev core.Event) (core.Reply, error) {
	l.n.Add(1)
	return l.Loop.Ask(a, ev)
}

// ReloadWhitelist reads the whitelist again without informing the loop, as happens between terms.
func (m *Master) ReloadWhitelist() error {
	_, _, err := m.whitelist.reload()
	return err
}

// TermOf returns a term that lasts as long as ctx, and saves nothing.
func TermOf(ctx context.Context) Term { return endlessTerm{ctx} }

// BlockLoop makes the loop of the current term wait until resume is closed. It returns the error of that request.
func (m *Master) BlockLoop(resume <-chan struct{}) error {
	return m.loop().Inspect("", func(*core.Core) { <-resume })
}

// SetStuckTimeout must be called before Run.
func (m *Master) SetStuckTimeout(d time.Duration) { m.stuckTimeout = d }

// TakeSnapshot makes the loop copy its state, as for a reader.
func (m *Master) TakeSnapshot() error {
	return m.loop().Inspect("", func(c *core.Core) { c.Snapshot().Sort() })
}

// setAPI replaces the HTTP API with a new one, which gets its loop from current.
func (m *Master) setAPI(current func() httpapi.Loop) (err error) {
	m.api, err = m.newAPI(current)
	m.supervisedAPI = m.deps.Supervisor.Handler("api", m.api)
	return err
}
