package snapshots

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

var epoch = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// world is a Cluster without tasks. It performs the steps on a model of the repositories, and logs each one when it ends.
type world struct {
	t         *testing.T
	c         *Controller
	now, wake time.Time
	log       []string
	verbose   bool

	agents   map[string]Agent
	removed  []string // the IDs of the agents that an operator has removed
	volumes  map[string]Volume
	together [][]string
	services []string // "PROJECT/SERVICE"
	hooks    int
	bucket   string
	memory   int64 // Facts.MemoryBytes
	upgraded bool  // default snapshots are enabled
	idle     bool  // no volume changes

	lastRestore time.Time // when the last pause ended

	records     map[string][]byte
	values      map[string]any // what the present Controller has saved, by key
	unsaved     map[string]any // for the next commit
	commitLimit int            // 0: none

	running    []order
	stepTime   time.Duration
	stored     map[string][]volumes.Snapshot // by "STORE/VOLUME"
	damaged    map[string]bool               // by ID
	failures   map[string]volumes.Failure    // by the kind of step, or by store
	ids, taken int
	dataIDs    int
}

type order struct {
	id   string
	on   volumes.Place
	step volumes.Step
	ends time.Time
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newWorld returns a world with the agents a and b, and the volume x on a.
func newWorld(t *testing.T) *world {
	w := &world{
		t: t, now: epoch, agents: map[string]Agent{}, volumes: map[string]Volume{}, records: map[string][]byte{}, stepTime: time.Second,
		stored: map[string][]volumes.Snapshot{}, damaged: map[string]bool{}, failures: map[string]volumes.Failure{},
	}
	w.lead(false)
	w.play("agent a b; volume x")
	return w
}

// lead replaces the Controller with one that has only the records. It must ask again for the steps.
func (w *world) lead(paused bool) {
	w.values, w.unsaved, w.running = map[string]any{}, map[string]any{}, nil
	if w.c != nil && w.c.paused {
		w.lastRestore = w.now
	}
	w.c = must(New(w, w.records, paused, w.lastRestore))
	w.c.SetBucket(w.bucket)
	if w.upgraded {
		w.c.EnableDefault()
	}
}

func (w *world) print(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (w *world) logf(format string, args ...any) {
	w.print("%s %s", clock(w.now), fmt.Sprintf(format, args...))
}

func clock(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Sub(epoch).Round(time.Second).String()
}

func (w *world) Now() time.Time                { return w.now }
func (w *world) Hooks([]string) []volumes.Hook { return make([]volumes.Hook, w.hooks) }
func (w *world) Save(key string, value any)    { w.unsaved[key] = value }
func (w *world) Full() bool                    { return w.commitLimit > 0 && len(w.unsaved) >= w.commitLimit }

func (w *world) Facts() Facts {
	f := Facts{Together: w.together, MemoryBytes: w.memory}
	for _, id := range sorted.Keys(w.agents) {
		f.Agents = append(f.Agents, w.agents[id])
	}
	for _, name := range sorted.Keys(w.volumes) {
		f.Volumes = append(f.Volumes, w.volumes[name])
	}
	return f
}

func (w *world) HasVolumes() bool { return len(w.volumes) > 0 }

func (w *world) Removed(p volumes.Place) bool { return slices.Contains(w.removed, p.Agent) }

func (w *world) CurrentName(volume string) string { return volume }

func (w *world) Mark(string) int64 { return 0 }

func (w *world) FoundAlias(string, string, bool) {}

func (w *world) HasService(project, service string) bool {
	return slices.ContainsFunc(w.services, func(s string) bool { return strings.HasPrefix(s, project+"/"+service) })
}

func (w *world) NewStepID() string {
	w.ids++
	return fmt.Sprint("step", w.ids)
}

func (w *world) Start(id string, on volumes.Place, step volumes.Step) {
	for _, other := range w.running {
		for _, r := range step.Repositories() {
			if slices.ContainsFunc(other.step.Repositories(), func(o volumes.Repository) bool { return o.Volume == r.Volume }) {
				w.t.Fatalf("%s has two steps at once", r.Volume)
			}
		}
	}
	w.running = append(w.running, order{id, on, step, w.now.Add(w.stepTime)})
}

func (w *world) Cancel(id string) {
	w.logf("a step is cancelled")
	w.running = slices.DeleteFunc(w.running, func(o order) bool { return o.id == id })
}

func (w *world) Report(e api.Event, volume string) {
	if e.Project != w.volumes[volume].Project {
		w.t.Fatalf("the event %q is in the project %q", e.Message, e.Project)
	}
	if w.verbose || !strings.Contains(e.Message, "the writers paused") {
		w.logf("%s: %s", e.Severity, e.Message)
	}
}

func (w *world) flush() {
	w.wake = w.c.Flush()
	if w.commitLimit > 0 && len(w.unsaved) > 0 {
		w.logf("commit of %d records", len(w.unsaved))
	}
	if len(w.values) < 20 { // Large stories would be slow.
		w.checkAllIsSaved()
	}
	for key, value := range w.unsaved {
		w.records[key], w.values[key] = must(json.Marshal(value)), value
		if value == nil {
			delete(w.records, key)
			delete(w.values, key)
		}
	}
	clear(w.unsaved)
}

// checkAllIsSaved fails if a record has changed without a Save. Only the end of a wait needs none.
func (w *world) checkAllIsSaved() {
	for key, value := range w.values {
		if _, saved := w.unsaved[key]; saved || slices.Equal(must(json.Marshal(value)), w.records[key]) {
			continue
		}
		if cat, ok := value.(*catalog); ok {
			var old catalog
			must(0, json.Unmarshal(w.records[key], &old))
			old.Trouble.Retry = cat.Trouble.Retry
			maps.DeleteFunc(old.Avoid, func(_ string, until time.Time) bool { return !until.After(w.now) })
			if slices.Equal(must(json.Marshal(cat)), must(json.Marshal(old))) {
				continue
			}
		}
		w.t.Fatalf("%s is saved as\n%s, but is\n%s", key, w.records[key], must(json.Marshal(value)))
	}
}

// checkNewLeader fails unless a new leader would show the same snapshots.
func (w *world) checkNewLeader() {
	next := must(New(w, w.records, false, w.lastRestore))
	next.SetBucket(w.bucket)
	for _, name := range slices.Concat(w.c.Owned(), next.Owned()) {
		if got, want := next.Snapshots(name), w.c.Snapshots(name); !slices.Equal(got, want) {
			w.t.Fatalf("a new leader shows\n%+v, want\n%+v", got, want)
		}
	}
	if got, want := next.Footprint(), w.c.Footprint(); got != want {
		w.t.Fatalf("a new leader has the footprint %d, want %d", got, want)
	}
}

func (w *world) pass(d time.Duration) {
	end := w.now.Add(d)
	for range 400 {
		w.flush()
		next := w.wake
		for _, o := range w.running {
			next = timers.Earliest(next, o.ends)
		}
		if next.IsZero() || next.After(end) {
			w.now = end
			return
		}
		w.now = next
		for _, o := range slices.Clone(w.running) {
			if !o.ends.After(w.now) {
				w.answer(o, w.perform(o))
			}
		}
	}
	w.t.Fatalf("the Controller does not come to rest: %q", w.log[max(len(w.log)-9, 0):])
}

func (w *world) answer(o order, report volumes.Report) {
	w.running = slices.DeleteFunc(w.running, func(other order) bool { return other.id == o.id })
	report.Ended = true
	w.c.Record(o.id, report)
}

func kindOf(s volumes.Step) (kind string, snapshots []string) {
	switch {
	case s.Take != nil:
		return "take", nil
	case s.Verify != nil:
		return "verify", []string{s.Verify.Snapshot}
	case s.Prune != nil:
		return "prune", s.Prune.Delete
	case s.List != nil:
		return "list", nil
	case s.Copy != nil:
		return "copy", s.Copy.Snapshots
	}
	return "erase", nil
}

func (w *world) perform(o order) (report volumes.Report) {
	kind, ids := kindOf(o.step)
	var keys []string
	for _, r := range o.step.Repositories() {
		keys = append(keys, where(r.Store)+"/"+r.Volume)
		report.Failure = cmp.Or(report.Failure, w.failures[kind], w.failures[where(r.Store)])
	}
	has, exists := w.stored[keys[0]]
	switch {
	case kind == "take" && w.idle && o.step.Take.Unless != nil: // The agent opens no repository.
		report.Failure = ""
		for _, id := range o.step.Take.Unless {
			report.Snapshots, ids = append(report.Snapshots, volumes.Snapshot{ID: id, Unchanged: true}), append(ids, "still "+id)
		}
	case report.Failure != "":
	case kind == "take":
		for i, key := range keys {
			w.taken++
			s := volumes.Snapshot{ID: fmt.Sprint("s", w.taken), Point: o.step.Take.Point, Time: w.now, Descent: o.step.Take.Descents[i]}
			s.Data, s.Default = w.volumes[o.step.Take.Volumes[i].Volume].Data, o.step.Take.Default
			_, exists := w.stored[key]
			reported := s
			reported.NewRepository = !exists
			w.stored[key], report.Snapshots, ids = append(w.stored[key], s), append(report.Snapshots, reported), append(ids, s.ID)
		}
		if w.verbose {
			ids = append(ids, "pausing up to "+o.step.Take.MaxPause.String())
		}
	case !exists:
		report.Failure = volumes.Missing
	case kind == "copy":
		stays := func(s volumes.Snapshot) bool { return !slices.Contains(ids, s.ID) || w.damaged[s.ID] }
		report.Snapshots = slices.DeleteFunc(slices.Clone(has), stays)
		w.lose(keys[1], ids)
		w.stored[keys[1]] = append(w.stored[keys[1]], report.Snapshots...)
	case kind == "list":
		report.Snapshots = slices.Clone(has)
	case kind == "verify" && w.damaged[ids[0]]:
		report.Failure = volumes.Damaged
	case kind == "prune":
		w.lose(keys[0], ids)
		if slices.ContainsFunc(w.stored[keys[0]], func(s volumes.Snapshot) bool { return w.damaged[s.ID] }) {
			report.Failure = volumes.Damaged
		}
	case kind == "erase":
		delete(w.stored, keys[0])
	}
	w.logf("%s: %s %s", o.on.Agent, kind, strings.TrimSuffix(strings.Join(append(keys, ids...), " ")+": "+string(report.Failure), ": "))
	return report
}

func (w *world) lose(key string, ids []string) {
	w.stored[key] = slices.DeleteFunc(w.stored[key], func(s volumes.Snapshot) bool { return slices.Contains(ids, s.ID) })
}
