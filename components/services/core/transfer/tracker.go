package transfer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

const (
	// maxCopying limits the transfers of one team that copy at the same time. The others wait for their turn.
	maxCopying = 4

	// An ended transfer is kept for keptTime, or only for briefTime if there are more than manyKept. mostKept is a hard limit.
	keptTime, briefTime = 24 * time.Hour, 10 * time.Minute
	manyKept, mostKept  = 100, 5000
)

// The prefixes of the keys of a Tracker's records.
const (
	transferPrefix  = "transfer/"
	finalizerPrefix = "chore/"
)

// Tracker has the transfers of one team. It is not safe for concurrent use.
type Tracker struct {
	world      World
	active     []*Transfer          // the oldest first
	ended      []*Transfer          // in the order of their ends
	byVolume   map[string]*Transfer // the active ones
	steps      map[string]*step     // by ID: those that the agents are asked for
	finalizers finalizers
	// generation is the highest that the tracker knows.
	generation int64

	now  time.Time // of the current call
	wake time.Time // the result of Advance
}

// Load returns a Tracker with the state of the records that World.Save has stored. It ignores other keys.
//
// Errors: errs.Corrupt.
func Load(w World, records map[string][]byte) (*Tracker, error) {
	b := &Tracker{world: w, byVolume: map[string]*Transfer{}, steps: map[string]*step{}}
	b.finalizers.byVolume = map[string][]*finalizer{}
	for _, key := range sorted.Keys(records) {
		var err error
		switch {
		case strings.HasPrefix(key, transferPrefix):
			err = b.loadTransfer(records[key])
		case strings.HasPrefix(key, finalizerPrefix):
			err = b.loadFinalizer(records[key])
		}
		if err != nil {
			return nil, fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
		}
	}
	slices.SortStableFunc(b.active, func(x, y *Transfer) int { return x.Started.Compare(y.Started) })
	slices.SortStableFunc(b.ended, func(x, y *Transfer) int { return x.Ended.Compare(y.Ended) })
	return b, nil
}

func (b *Tracker) loadTransfer(data []byte) error {
	t := &Transfer{}
	if err := json.Unmarshal(data, t); err != nil {
		return err
	}
	if len(t.Items) == 0 {
		return errs.Invalid
	}
	b.generation = max(b.generation, t.LastGeneration())
	if t.Phase.Active() {
		b.active = append(b.active, t)
		b.index(t)
	} else {
		b.ended = append(b.ended, t)
	}
	return nil
}

func (b *Tracker) index(t *Transfer) {
	for _, item := range t.Items {
		b.byVolume[item.Name] = t
	}
}

func (b *Tracker) save(t *Transfer) { b.world.Save(transferPrefix+t.ID, t) }

// Start begins a planned transfer. It ends the earlier transfers of its volumes. Only a recovery may replace an open one.
func (b *Tracker) Start(now time.Time, t *Transfer) {
	b.now = now
	for _, item := range t.Items {
		if earlier := b.byVolume[item.Name]; earlier != nil && earlier.Open() {
			run{b, earlier}.abort("its machine is lost, and the volume is recovered")
		} else if earlier != nil {
			earlier.Stops = nil // Its downtime is unknown.
			run{b, earlier}.end(api.Done, "another transfer began before the services were ready")
		}
	}
	id := b.world.NewID()
	t.ID, t.Started = id[max(len(id)-10, 0):], now
	b.active = append(b.active, t)
	b.index(t)
	run{b, t}.enter(api.Placing, "")
}

// Cancel ends an open transfer.
//
// Errors: errs.Conflict.
func (b *Tracker) Cancel(now time.Time, t *Transfer, why string) error {
	b.now = now
	r := run{b, t}
	if !t.Open() {
		return fmt.Errorf("%s has ended, or has changed the volume already; `mezzo volumes transfers` shows its state: %w",
			t.Title(), errs.Conflict)
	}
	if _, presence := b.world.Locate(t.To); r.irreversible() && presence != Lost {
		return fmt.Errorf("%s is replacing the data, and ends soon; the old data is set aside: %w", t.Title(), errs.Conflict)
	}
	r.abort(why)
	return nil
}

// Disown ends all active transfers without any further step, because the records may be older than the volumes.
func (b *Tracker) Disown(now time.Time, why string) {
	b.now = now
	for _, t := range slices.Clone(b.active) {
		run{b, t}.end(api.Aborted, why)
	}
}

// Record records the report of a step. It ignores steps that the Tracker did not begin.
func (b *Tracker) Record(id string, report volumes.Report) {
	if s := b.steps[id]; s != nil {
		s.report = report
		if report.Ended {
			delete(b.steps, id)
		}
	}
}

// Advance takes all steps that are due. It returns when to call it again if nothing happens before; zero means never.
func (b *Tracker) Advance(now time.Time) (wake time.Time) {
	b.now, b.wake = now, time.Time{}
	busy := 0
	for _, t := range b.active {
		if t.Phase != api.Placing && t.Phase != api.Preparing && t.Open() {
			busy++
		}
	}
	for _, t := range slices.Clone(b.active) {
		r := run{b, t}
		if t.Phase == api.Placing {
			if busy >= maxCopying {
				r.say("waits until other transfers have ended")
				continue
			}
			busy++
		}
		for t.Phase.Active() && r.advance() {
		}
		if t.Phase == api.Preparing && t.State.Since.Equal(now) || !t.Open() && (t.Committed.Equal(now) || t.Ended.Equal(now)) {
			b.reached(now.Add(time.Millisecond)) // Another one can have its turn.
		}
	}
	b.doFinalizers()
	b.expire()
	return b.wake
}

// reached reports whether a time has come. If not, Advance wants to be called then.
func (b *Tracker) reached(t time.Time) bool {
	if t.After(b.now) && (b.wake.IsZero() || t.Before(b.wake)) {
		b.wake = t
	}
	return !t.After(b.now)
}

// expire forgets old transfers. It asks for no wake-up, so that an idle team stays idle.
func (b *Tracker) expire() {
	for len(b.ended) > 0 {
		t, kept := b.ended[0], keptTime
		if len(b.ended) > manyKept {
			kept = briefTime
		}
		if len(b.ended) <= mostKept && b.now.Before(t.Ended.Add(kept)) {
			return
		}
		b.world.Save(transferPrefix+t.ID, nil)
		b.ended = b.ended[1:]
	}
}

// nextGeneration returns a generation above all earlier ones. It follows the clock, because the records may be from a backup.
// It also reserves the next generation, with which a failed transfer sets aside the copies that it has installed.
func (b *Tracker) nextGeneration(t *Transfer) int64 {
	g := max(b.generation+1, b.world.Generation(t)+1, b.now.UnixMilli())
	b.generation = g + 1
	return g
}

// Active returns the active transfers, the oldest first. The caller must not change the result.
func (b *Tracker) Active() []*Transfer { return b.active }

// All returns the active and the kept transfers, the oldest first.
func (b *Tracker) All() []*Transfer {
	all := slices.Concat(b.ended, b.active)
	slices.SortStableFunc(all, func(x, y *Transfer) int {
		return cmp.Or(x.Started.Compare(y.Started), cmp.Compare(x.Items[0].Name, y.Items[0].Name))
	})
	return all
}

// Of returns the active transfer of a volume, or nil.
func (b *Tracker) Of(volume string) *Transfer { return b.byVolume[volume] }

// Open returns the open transfer of a volume, or nil.
func (b *Tracker) Open(volume string) *Transfer {
	if t := b.byVolume[volume]; t != nil && t.Open() {
		return t
	}
	return nil
}

// Blocks returns why no task may start with a volume on an agent, or "". job is set if the task can't be interrupted.
func (b *Tracker) Blocks(volume string, at volumes.Place, job bool) string {
	if t := b.Open(volume); t != nil && (t.Halts() || job && t.State.Exclusive) {
		return "waits for " + t.Title()
	}
	if slices.ContainsFunc(b.finalizers.byVolume[volume], func(c *finalizer) bool { return c.Step.Retire != nil && c.Agent.Is(at) }) {
		return "still has an old copy of volume " + volume
	}
	return ""
}
