package transfer

import (
	"encoding/json"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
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

	Deletion bool `json:"deletion,omitempty"` // a user has removed the volume, and Transfer is empty

	running   *step     // nil unless the agent is asked
	tries     int       // the tries that have failed
	notBefore time.Time // the earliest time of the next try
	parked    bool      // it waits for its agent
	early     bool      // its last try is a Purge that has begun before the end of its Retire
}

// retiresOn reports whether the finalizer sets aside the copy on an agent.
func (f *finalizer) retiresOn(at volumes.Place) bool { return f.Step.Retire != nil && f.Agent.Is(at) }

// retire returns the Retire that the step is, or whose copy it deletes. It returns nil for other steps.
func (f *finalizer) retire() *volumes.Retire {
	if f.Step.Purge != nil {
		return &f.Step.Purge.Retire
	}
	return f.Step.Retire
}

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
	if retire := f.retire(); retire != nil {
		tr.generation = max(tr.generation, retire.Generation)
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
		return slices.ContainsFunc(tr.finalizers.byVolume[item.Name], func(f *finalizer) bool { return f.Agent.Is(t.To) && f.Step.Purge == nil })
	})
}

// Delete has an agent set the data of a removed volume aside, and returns the generation of that copy. id is as in volumes.Retire,
// and last is the highest generation that the volume has had.
func (tr *Tracker) Delete(now time.Time, volume string, at volumes.Place, id string, last int64) (generation int64) {
	tr.now = now
	generation = tr.nextGeneration(last)
	tr.addDeletion(volume, at, volumes.Step{Retire: &volumes.Retire{Volume: volume, Generation: generation, ID: id}})
	return generation
}

// Purge has an agent delete the copy of an earlier Delete, once it has set that aside. If the Delete fails, the agent deletes the copy
// meanwhile, if there is one: on a full disk, only that makes room for its record of the Delete.
func (tr *Tracker) Purge(now time.Time, at volumes.Place, what volumes.Retire) {
	tr.now = now
	tr.addDeletion(what.Volume, at, volumes.Step{Purge: &volumes.Purge{Retire: what}})
}

func (tr *Tracker) addDeletion(volume string, at volumes.Place, s volumes.Step) {
	tr.addFinalizer(&Transfer{}, Item{TransferVolume: api.TransferVolume{Name: volume}}, &finalizer{Agent: at, Step: s, Deletion: true})
}

// awaitedBy returns the open Retire whose copy a Purge must delete, or nil.
func (tr *Tracker) awaitedBy(purge *finalizer) *finalizer {
	for _, f := range tr.finalizers.byVolume[purge.Volume] {
		if purge.Step.Purge != nil && f.Step.Retire != nil && f.Step.Retire.Generation == purge.Step.Purge.Generation {
			return f
		}
	}
	return nil
}

// Retires reports whether an agent has yet to set its copy of a volume aside.
func (tr *Tracker) Retires(volume string, at volumes.Place) bool {
	return slices.ContainsFunc(tr.finalizers.byVolume[volume], func(f *finalizer) bool { return f.retiresOn(at) })
}

// Retiring returns the volumes whose copies an agent has yet to set aside.
func (tr *Tracker) Retiring(at volumes.Place) (names []string) {
	for _, f := range tr.finalizers.all {
		if f.retiresOn(at) {
			names = append(names, f.Volume)
		}
	}
	return names
}

// Spare keeps the copy of a volume on an agent from being set aside, because a user has chosen it.
func (tr *Tracker) Spare(volume string, at volumes.Place) {
	for _, f := range slices.Clone(tr.finalizers.byVolume[volume]) {
		if f.retiresOn(at) {
			tr.removeFinalizer(f)
			if f.Deletion {
				tr.world.Deleted(*f.retire(), volumes.Place{}, nil)
			}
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
		case tr.clock.Expired(tr.now, f.Created, finalizerLimit):
			tr.removeFinalizer(f)
		}
	}
	for _, f := range tr.finalizers.all {
		idle := f.running == nil && !f.parked
		if !idle || running >= maxFinalizers || !tr.dueOrRequeue(f.notBefore) {
			continue
		}
		retire := tr.awaitedBy(f)
		if retire != nil && retire.tries == 0 {
			continue
		}
		f.early = retire != nil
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
	if s.report.Failure != "" && !needless || f.early {
		f.tries++
		f.notBefore = tr.now.Add(finalizerBackoff.Ceiling(f.tries))
		return
	}
	switch {
	case f.Deletion && f.Step.Purge != nil:
		tr.world.Purged(*f.retire(), s.Agent)
	case f.Deletion:
		tr.world.Deleted(*f.retire(), s.Agent, s.report.Aside)
	case s.report.Aside != nil:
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
