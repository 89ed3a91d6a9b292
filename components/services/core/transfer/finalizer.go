package transfer

import (
	"encoding/json"
	"slices"
	"time"

	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/internal/liveness/backoff"
)

const (
	// maxFinalizers limits the finalizers that run at the same time.
	maxFinalizers = 16
	// settleTime lets the cancelled steps of a failed transfer end before a finalizer removes what they have written.
	settleTime = 3 * time.Second
	// finalizerLimit is how long a finalizer waits for a machine to return.
	finalizerLimit = 365 * 24 * time.Hour
)

var finalizerBackoff = backoff.Policy{Min: time.Second, Max: 5 * time.Minute}

// finalizer is a step that an ended or committed transfer still needs from an agent. It is repeated until it succeeds, also
// on a machine that returns much later with a new ID. It is stored as JSON.
type finalizer struct {
	ID       string        `json:"id"`
	Transfer string        `json:"transfer"`
	Volume   string        `json:"volume"`
	Agent    volumes.Place `json:"agent"`
	Step     volumes.Step  `json:"step"`
	Created  time.Time     `json:"created"`

	// These describe the copy that a Retire sets aside.
	Lost   bool      `json:"lost,omitempty"`   // its machine was lost, and the volume got a snapshot
	Data   time.Time `json:"data,omitzero"`    // the time of that snapshot
	Unused bool      `json:"unused,omitempty"` // see api.OldCopy
	Used   string    `json:"used,omitempty"`   // its former name, if a failed return has installed it

	running   *step     // nil unless the agent is asked
	tries     int       // the tries that have failed
	notBefore time.Time // the earliest time of the next try
	parked    bool      // it waits for its agent
}

// finalizers has the finalizers of a Tracker.
type finalizers struct {
	all      []*finalizer // the oldest first
	byVolume map[string][]*finalizer
}

func (cs *finalizers) add(c *finalizer) {
	cs.all = append(cs.all, c)
	cs.byVolume[c.Volume] = append(cs.byVolume[c.Volume], c)
}

func (b *Tracker) loadFinalizer(data []byte) error {
	c := &finalizer{}
	if err := json.Unmarshal(data, c); err != nil {
		return err
	}
	if c.Step.Retire != nil {
		b.generation = max(b.generation, c.Step.Retire.Generation)
	}
	b.finalizers.add(c)
	return nil
}

func (b *Tracker) addFinalizer(t *Transfer, item Item, c *finalizer) {
	c.ID, c.Transfer, c.Volume, c.Created = b.world.NewID(), t.ID, item.Name, b.now
	b.finalizers.add(c)
	b.world.Save(finalizerPrefix+c.ID, c)
}

func (b *Tracker) removeFinalizer(c *finalizer) {
	if s := c.running; s != nil && !s.report.Ended {
		delete(b.steps, s.ID)
		b.world.Cancel(s.ID)
	}
	is := func(other *finalizer) bool { return other == c }
	cs := &b.finalizers
	cs.all = slices.DeleteFunc(cs.all, is)
	cs.byVolume[c.Volume] = slices.DeleteFunc(cs.byVolume[c.Volume], is)
	if len(cs.byVolume[c.Volume]) == 0 {
		delete(cs.byVolume, c.Volume)
	}
	b.world.Save(finalizerPrefix+c.ID, nil)
}

// hasFinalizers reports whether the target of t has a finalizer for one of its volumes, which could undo the work of t.
func (b *Tracker) hasFinalizers(t *Transfer) bool {
	return slices.ContainsFunc(t.Items, func(item Item) bool {
		return slices.ContainsFunc(b.finalizers.byVolume[item.Name], func(c *finalizer) bool { return c.Agent.Is(t.To) })
	})
}

// Spare keeps the copy of a volume on an agent from being set aside, because a user has chosen it.
func (b *Tracker) Spare(volume string, at volumes.Place) {
	for _, c := range slices.Clone(b.finalizers.byVolume[volume]) {
		if c.Step.Retire != nil && c.Agent.Is(at) {
			b.removeFinalizer(c)
		}
	}
}

// AgentsChanged makes the next Advance look for the agents that finalizers wait for.
func (b *Tracker) AgentsChanged() {
	for _, c := range b.finalizers.all {
		c.parked = false
		if c.tries > 0 {
			c.notBefore = time.Time{}
		}
	}
}

func (b *Tracker) doFinalizers() {
	running := 0
	for _, c := range slices.Clone(b.finalizers.all) {
		switch s := c.running; {
		case s != nil && s.report.Ended:
			b.endFinalizer(c)
		case s != nil:
			running++
		case b.now.Sub(c.Created) > finalizerLimit:
			b.removeFinalizer(c)
		}
	}
	for _, c := range b.finalizers.all {
		if c.running != nil || c.parked || running >= maxFinalizers || !b.reached(c.notBefore) {
			continue
		}
		at, presence := b.world.Locate(c.Agent)
		c.parked = presence != Connected
		if !c.parked {
			running++
			c.running = &step{ID: b.world.NewID(), Agent: at}
			b.steps[c.running.ID] = c.running
			b.world.Begin(c.running.ID, at, c.Step)
		}
	}
}

func (b *Tracker) endFinalizer(c *finalizer) {
	s := c.running
	c.running = nil
	if f := s.report.Failure; f != "" && f != volumes.Missing && f != volumes.Outdated {
		c.tries++
		c.notBefore = b.now.Add(finalizerBackoff.Ceiling(c.tries))
		return
	}
	if s.report.Aside != nil {
		old := b.oldCopy(c.Transfer, s.Agent, s.report.Aside)
		old.Newer, old.Unused = c.Lost && old.Written.After(c.Data), c.Unused
		b.world.RetainCopy(c.Volume, old, c.Used)
	}
	b.removeFinalizer(c)
	b.reached(b.now.Add(time.Millisecond)) // A transfer may have waited for it.
}

// oldCopy describes a copy that an agent has set aside. The result is empty, apart from the agent, if aside is nil.
func (b *Tracker) oldCopy(transfer string, at volumes.Place, aside *volumes.Aside) api.OldCopy {
	old := api.OldCopy{AgentID: at.Agent, Host: at.Host, SetAside: b.now, Transfer: transfer}
	if aside != nil {
		old.Name, old.Bytes, old.Written = readable.Cut(aside.Name, 255), aside.Bytes, aside.Written
	}
	return old
}
