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

// retiresOn reports whether the finalizer sets aside the copy on an agent.
func (f *finalizer) retiresOn(at volumes.Place) bool { return f.Step.Retire != nil && f.Agent.Is(at) }

// finalizers has the finalizers of a Tracker.
type finalizers struct {
	all      []*finalizer // the oldest first
	byVolume map[string][]*finalizer
}

func (fs *finalizers) add(f *finalizer) {
	fs.all = append(fs.all, f)
	fs.byVolume[f.Volume] = append(fs.byVolume[f.Volume], f)
}

func (tr *Tracker) loadFinalizer(data []byte) error {
	f := &finalizer{}
	if err := json.Unmarshal(data, f); err != nil {
		return err
	}
	if f.Step.Retire != nil {
		tr.generation = max(tr.generation, f.Step.Retire.Generation)
	}
	tr.finalizers.add(f)
	return nil
}

func (tr *Tracker) addFinalizer(t *Transfer, item Item, f *finalizer) {
	f.ID, f.Transfer, f.Volume, f.Created = tr.world.NewID(), t.ID, item.Name, tr.now
	tr.finalizers.add(f)
	tr.world.Save(finalizerPrefix+f.ID, f)
}

func (tr *Tracker) removeFinalizer(f *finalizer) {
	if s := f.running; s != nil && !s.report.Ended {
		delete(tr.steps, s.ID)
		tr.world.Cancel(s.ID)
	}
	is := func(other *finalizer) bool { return other == f }
	fs := &tr.finalizers
	fs.all = slices.DeleteFunc(fs.all, is)
	fs.byVolume[f.Volume] = slices.DeleteFunc(fs.byVolume[f.Volume], is)
	if len(fs.byVolume[f.Volume]) == 0 {
		delete(fs.byVolume, f.Volume)
	}
	tr.world.Save(finalizerPrefix+f.ID, nil)
}

// hasFinalizers reports whether the target of t has a finalizer for one of its volumes, which could undo the work of t.
func (tr *Tracker) hasFinalizers(t *Transfer) bool {
	return slices.ContainsFunc(t.Items, func(item Item) bool {
		return slices.ContainsFunc(tr.finalizers.byVolume[item.Name], func(f *finalizer) bool { return f.Agent.Is(t.To) })
	})
}

// Spare keeps the copy of a volume on an agent from being set aside, because a user has chosen it.
func (tr *Tracker) Spare(volume string, at volumes.Place) {
	for _, f := range slices.Clone(tr.finalizers.byVolume[volume]) {
		if f.retiresOn(at) {
			tr.removeFinalizer(f)
		}
	}
}

// AgentsChanged makes the next Advance look for the agents that finalizers wait for.
func (tr *Tracker) AgentsChanged() {
	for _, f := range tr.finalizers.all {
		f.parked = false
		if f.tries > 0 {
			f.notBefore = time.Time{}
		}
	}
}

func (tr *Tracker) runFinalizers() {
	running := 0
	for _, f := range slices.Clone(tr.finalizers.all) {
		switch s := f.running; {
		case s != nil && s.report.Ended:
			tr.endFinalizer(f)
		case s != nil:
			running++
		case tr.now.Sub(f.Created) > finalizerLimit:
			tr.removeFinalizer(f)
		}
	}
	for _, f := range tr.finalizers.all {
		idle := f.running == nil && !f.parked
		if !idle || running >= maxFinalizers || !tr.dueOrRequeue(f.notBefore) {
			continue
		}
		at, presence := tr.world.Locate(f.Agent)
		f.parked = presence != Connected
		if !f.parked {
			running++
			f.running = &step{ID: tr.world.NewID(), Agent: at}
			tr.steps[f.running.ID] = f.running
			tr.world.Begin(f.running.ID, at, f.Step)
		}
	}
}

func (tr *Tracker) endFinalizer(f *finalizer) {
	s := f.running
	f.running = nil
	needless := s.report.Failure == volumes.Missing || s.report.Failure == volumes.Outdated
	if s.report.Failure != "" && !needless {
		f.tries++
		f.notBefore = tr.now.Add(finalizerBackoff.Ceiling(f.tries))
		return
	}
	if s.report.Aside != nil {
		old := tr.oldCopy(f.Transfer, s.Agent, s.report.Aside)
		old.Newer, old.Unused = f.Lost && old.Written.After(f.Data), f.Unused
		tr.world.RetainCopy(f.Volume, old, f.Used)
	}
	tr.removeFinalizer(f)
	tr.dueOrRequeue(tr.now.Add(time.Millisecond)) // A transfer may have waited for it.
}

// oldCopy describes a copy that an agent has set aside. The result is empty, apart from the agent, if aside is nil.
func (tr *Tracker) oldCopy(transfer string, at volumes.Place, aside *volumes.Aside) api.OldCopy {
	old := api.OldCopy{AgentID: at.Agent, Host: at.Host, SetAside: tr.now, Transfer: transfer}
	if aside != nil {
		old.Name, old.Bytes, old.Written = readable.Cut(aside.Name, 255), aside.Bytes, aside.Written
	}
	return old
}
