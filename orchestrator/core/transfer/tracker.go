package transfer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/clock"
	"mezzo/internal/sorted"
)

const (
	// maxCopying limits the transfers of one team that copy at the same time. The others wait for their turn. Those that
	// end an Outage have as many turns of their own, because a large copy can keep its turn for hours.
	maxCopying = 4

	// An ended transfer is kept for keptTime, or only for briefTime if there are more than manyKept. mostKept is a hard limit.
	keptTime, briefTime = 24 * time.Hour, 10 * time.Minute
	manyKept, mostKept  = 100, 5000
)

// The prefixes of the keys of a Tracker's records.
const (
	transferPrefix  = "transfer/"
	finalizerPrefix = "chore/" // the stored name of finalizers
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

	clock clock.Watch // see Resume; it has seen now whenever Advance asks it
}

// Load returns a Tracker with the state of the records that World.Save has stored. It ignores other keys.
//
// Errors: errs.Corrupt.
func Load(w World, records map[string][]byte) (*Tracker, error) {
	tr := &Tracker{world: w, byVolume: map[string]*Transfer{}, steps: map[string]*step{}}
	tr.finalizers.byVolume = map[string][]*finalizer{}
	for _, key := range sorted.Keys(records) {
		var err error
		switch {
		case strings.HasPrefix(key, transferPrefix):
			err = tr.loadTransfer(records[key])
		case strings.HasPrefix(key, finalizerPrefix):
			err = tr.loadFinalizer(records[key])
		}
		if err != nil {
			return nil, fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
		}
	}
	slices.SortStableFunc(tr.active, func(x, y *Transfer) int { return x.Started.Compare(y.Started) })
	slices.SortStableFunc(tr.ended, func(x, y *Transfer) int { return x.Ended.Compare(y.Ended) })
	return tr, nil
}

func (tr *Tracker) loadTransfer(data []byte) error {
	t := &Transfer{}
	if err := json.Unmarshal(data, t); err != nil {
		return err
	}
	if len(t.Items) == 0 {
		return errs.Invalid
	}
	tr.generation = max(tr.generation, t.LastGeneration())
	if t.Phase.Active() {
		tr.active = append(tr.active, t)
		tr.index(t)
	} else {
		tr.ended = append(tr.ended, t)
	}
	return nil
}

// Resume prepares the loaded times, which may come from another clock. w is the Watch of this clock, and has seen now.
func (tr *Tracker) Resume(now time.Time, w clock.Watch) {
	tr.clock = w
	for _, t := range tr.active {
		if !w.Settled(now) { // nobody knows how long the phase has lasted
			t.State.Since = now
		}
		clock.Resume(now, &t.State.Since, &t.Ready)
		clock.ResumeDeadline(now, &t.State.NotBefore, firstRetry<<maxTries)
	}
}

func (tr *Tracker) index(t *Transfer) {
	for _, item := range t.Items {
		tr.byVolume[item.Name] = t
	}
}

func (tr *Tracker) save(t *Transfer) { tr.world.Save(transferPrefix+t.ID, t) }

// Start begins a planned transfer. It ends the earlier transfers of its volumes. Only a recovery may replace an open one.
func (tr *Tracker) Start(now time.Time, t *Transfer) {
	tr.now = now
	for _, item := range t.Items {
		if earlier := tr.byVolume[item.Name]; earlier != nil && earlier.Open() {
			run{tr, earlier}.abort("its machine is lost, and the volume is recovered")
		} else if earlier != nil {
			earlier.Stops = nil // Its downtime is unknown.
			run{tr, earlier}.end(api.Done, "another transfer began before the services were ready")
		}
	}
	id := tr.world.NewID()
	t.ID, t.Started = id[max(len(id)-10, 0):], now
	tr.active = append(tr.active, t)
	tr.index(t)
	run{tr, t}.enter(api.Placing, "")
}

// Cancel ends an open transfer.
//
// Errors: errs.Conflict.
func (tr *Tracker) Cancel(now time.Time, t *Transfer, why string) error {
	tr.now = now
	if !t.Open() {
		return fmt.Errorf("%s has ended, or has changed the volume already; `mezzo volumes transfers` shows its state: %w",
			t.Title(), errs.Conflict)
	}
	if _, presence := tr.world.Locate(t.To); t.irreversible() && presence != Lost {
		return fmt.Errorf("%s is replacing the data, and ends soon; the old data is set aside: %w", t.Title(), errs.Conflict)
	}
	run{tr, t}.abort(why)
	return nil
}

// Disown ends all active transfers without any further step, because the records may be older than the volumes.
func (tr *Tracker) Disown(now time.Time, why string) {
	tr.now = now
	for _, t := range slices.Clone(tr.active) {
		run{tr, t}.end(api.Aborted, why)
	}
}

// Record records the report of a step. It ignores steps that the Tracker did not begin.
func (tr *Tracker) Record(id string, report volumes.Report) {
	if s := tr.steps[id]; s != nil {
		s.report = report
		if report.Ended {
			delete(tr.steps, id)
		}
	}
}

// Advance takes all steps that are due. It returns when to call it again if nothing happens before; zero means never.
func (tr *Tracker) Advance(now time.Time) (wake time.Time) {
	tr.clock.Observe(now)
	tr.now, tr.wake = now, time.Time{}
	var busy turns
	urgency := make(map[*Transfer]Urgency, len(tr.active))
	for _, t := range tr.active {
		urgency[t] = tr.world.Urgency(t)
		if t.hasTurn() {
			busy.take(urgency[t])
		}
	}
	queue := slices.Clone(tr.active)
	slices.SortStableFunc(queue, func(x, y *Transfer) int { return cmp.Compare(urgency[y], urgency[x]) })
	for _, t := range queue {
		r := run{tr, t}
		if t.Phase == api.Placing {
			if !busy.hasFree(urgency[t]) {
				r.say("waits until other transfers have ended")
				continue
			}
			busy.take(urgency[t])
		}
		for t.Phase.Active() && r.advance() {
		}
		if t.turnEndedAt(now) {
			tr.dueOrRequeue(now.Add(time.Millisecond)) // Another one can have its turn.
		}
	}
	tr.runFinalizers()
	tr.expire()
	return tr.wake
}

// turns counts the transfers that copy: all of them, and those that end an Outage.
type turns struct{ all, outages int }

func (n *turns) take(u Urgency) {
	n.all++
	if u == Outage {
		n.outages++
	}
}

// hasFree reports whether another transfer with that urgency may begin to copy.
func (n *turns) hasFree(u Urgency) bool {
	if u == Outage {
		return n.outages < maxCopying && n.all < 2*maxCopying
	}
	return n.all < maxCopying
}

// hasTurn reports whether t counts against maxCopying.
func (t *Transfer) hasTurn() bool {
	return t.Open() && t.Phase != api.Placing && t.Phase != api.Preparing
}

// turnEndedAt reports whether t has stopped copying at that time.
func (t *Transfer) turnEndedAt(now time.Time) bool {
	if t.Open() {
		return t.Phase == api.Preparing && t.State.Since.Equal(now)
	}
	return t.Committed.Equal(now) || t.Ended.Equal(now)
}

// dueOrRequeue reports whether a time has come. If not, Advance wants to be called then.
func (tr *Tracker) dueOrRequeue(t time.Time) bool {
	if t.After(tr.now) && (tr.wake.IsZero() || t.Before(tr.wake)) {
		tr.wake = t
	}
	return !t.After(tr.now)
}

// expire forgets old transfers. It asks for no wake-up, so that an idle team stays idle.
func (tr *Tracker) expire() {
	for len(tr.ended) > 0 {
		t, kept := tr.ended[0], keptTime
		if len(tr.ended) > manyKept {
			kept = briefTime
		}
		if len(tr.ended) <= mostKept && !tr.clock.Expired(tr.now, t.Ended, kept) {
			return
		}
		tr.world.Save(transferPrefix+t.ID, nil)
		tr.ended = tr.ended[1:]
	}
}

// nextGeneration returns a generation above last and all that the tracker knows. It follows the clock, because the records
// may be from a backup. It also reserves the next one, with which a failed transfer sets aside the copies that it has installed.
func (tr *Tracker) nextGeneration(last int64) int64 {
	g := max(tr.generation+1, last+1, tr.now.UnixMilli())
	tr.generation = g + 1
	return g
}

// Active returns the active transfers, the oldest first. The caller must not change the result.
func (tr *Tracker) Active() []*Transfer { return tr.active }

// All returns the active and the kept transfers, the oldest first.
func (tr *Tracker) All() []*Transfer {
	all := slices.Concat(tr.ended, tr.active)
	slices.SortStableFunc(all, func(x, y *Transfer) int {
		return cmp.Or(x.Started.Compare(y.Started), cmp.Compare(x.Items[0].Name, y.Items[0].Name))
	})
	return all
}

// Of returns the active transfer of a volume, or nil.
func (tr *Tracker) Of(volume string) *Transfer { return tr.byVolume[volume] }

// Open returns the open transfer of a volume, or nil.
func (tr *Tracker) Open(volume string) *Transfer {
	if t := tr.byVolume[volume]; t != nil && t.Open() {
		return t
	}
	return nil
}

// Blocks returns why no task may start with a volume on an agent, or "". shown is the name by which users know the volume. job is set if
// the task can't be interrupted.
func (tr *Tracker) Blocks(volume, shown string, at volumes.Place, job bool) string {
	if t := tr.Open(volume); t != nil && t.blocks(job) {
		return "waits for " + t.Title()
	}
	if tr.Retires(volume, at) {
		return "still has an old copy of volume " + shown
	}
	return ""
}

func (t *Transfer) blocks(job bool) bool { return t.Halts() || job && t.State.Exclusive }
