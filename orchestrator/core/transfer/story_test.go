package transfer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// TestStories plays the stories in testdata. A block is "play" for a new world or "then", a script, and what happened.
// `go test -rewrite` updates the results. A semicolon or a new line ends a command. The stories that need tasks are in ../testdata.
//
//	move, restore, recover, return FROM TO VOLUME…   "-" is no agent; "x?" is doubtful, and "x!" has no snapshot
//	cancel | disown | spare VOLUME HOST              cancel means the oldest active transfer, or else the last one
//	connected, silent, lost, renew HOST
//	set KEY [TEXT…]            what the World answers: check, waits, no_room, no_offer, idle, lingers, adds, unready, failed
//	fail KIND[/VOLUME] [FAILURE]   from now on; "mute" is a success that reports nothing
//	slow KIND DURATION…        the next such steps; others take a second
//	pass, quietly, clock DURATION | failover | progress
//	show | phases | blocks VOLUME HOST | records | running
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var w *world
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "play" {
				w = newWorld(t)
			}
			return w.play(d.Input)
		})
	})
}

var epoch = time.Unix(0, 0).UTC() // so that generations are short

// world is a World without tasks. It logs each step when it ends.
type world struct {
	t       *testing.T
	tracker *Tracker
	now     time.Time
	log     []string
	ids     int

	answers  map[string]string
	presence map[string]Presence // by host
	renewed  map[string]string   // what a host's ID has gained
	failures map[string]volumes.Failure
	times    map[string][]string
	running  []order

	records map[string][]byte
	unsaved map[string]any
}

type order struct {
	id, agent string
	step      volumes.Step
	ends      time.Time
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, now: epoch, answers: map[string]string{}, presence: map[string]Presence{}, renewed: map[string]string{},
		failures: map[string]volumes.Failure{}, times: map[string][]string{}, records: map[string][]byte{}, unsaved: map[string]any{},
	}
	w.tracker = must(Load(w, nil))
	return w
}

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, strings.TrimRight(fmt.Sprint(w.now.Sub(epoch), " ", fmt.Sprintf(format, args...)), ": "))
}

func place(host string) volumes.Place {
	host = strings.Trim(host, "-")
	return volumes.Place{Agent: host, Host: host}
}

func (w *world) Locate(p volumes.Place) (volumes.Place, Presence) {
	p.Agent = p.Host + w.renewed[p.Host]
	return p, w.presence[p.Host]
}

func (w *world) Check(*Transfer) string                { return w.answers["check"] }
func (w *world) Runs(*Transfer) bool                   { return w.answers["idle"] == "" }
func (w *world) AllowedUntil(*Transfer) time.Time      { return time.Time{} }
func (w *world) Urgency(*Transfer) Urgency             { return Wanted }
func (w *world) Waits(*Transfer) string                { return w.answers["waits"] }
func (w *world) Generation(*Transfer) int64            { return 0 }
func (w *world) Commit(*Transfer)                      { w.logf("commit") }
func (w *world) Unrecorded(*Transfer) (string, string) { return "", "" }

func (w *world) Resumed(*Transfer) (string, bool) {
	return w.answers["unready"], w.answers["failed"] != ""
}
func (w *world) Damaged(volume, snapshot, _ string) { w.logf("%s of %s is damaged", snapshot, volume) }
func (w *world) Save(key string, value any)         { w.unsaved[key] = value }

func (w *world) Prove(t *Transfer) (volumes.Place, string) {
	if w.answers["no_room"]+w.answers["no_offer"] != "" {
		return volumes.Place{}, w.answers["no_room"]
	}
	return cmp.Or(t.To, place("best")), ""
}

func (w *world) Stop(t *Transfer) bool {
	if w.Runs(t) {
		t.Stops = []string{"db"}
	}
	if name := w.answers["adds"]; name != "" && !slices.Contains(t.Names(), name) {
		t.Items = append(t.Items, Item{TransferVolume: api.TransferVolume{Name: name}})
	}
	return w.answers["lingers"] == ""
}

func (w *world) Changed(t *Transfer) {
	if !t.Phase.Active() || t.Phase == api.Halting {
		w.logf("%s: %s: %s", t.Title(), t.Phase, t.Message)
	}
}

func (w *world) RetainCopy(_ string, old api.OldCopy, used string) {
	if old.Name+used != "" {
		w.logf("%s keeps %q, newer %t, unused %t, instead of %q", old.Host, old.Name, old.Newer, old.Unused, used)
	}
}

func (w *world) NewID() string {
	w.ids++
	return fmt.Sprint(9999 - w.ids) // The order of the records is not that of the transfers.
}

func (w *world) Begin(id string, at volumes.Place, s volumes.Step) {
	takes := time.Second
	if kind := describe(s)[0]; len(w.times[kind]) > 0 {
		takes, w.times[kind] = must(time.ParseDuration(w.times[kind][0])), w.times[kind][1:]
	}
	w.running = append(w.running, order{id, at.Agent, s, w.now.Add(takes)})
}

func (w *world) Cancel(id string) {
	w.logf("a step is cancelled")
	w.running = slices.DeleteFunc(w.running, func(o order) bool { return o.id == id })
}

// describe returns the kind of a step, its first volume, and details.
func describe(s volumes.Step) []string {
	switch {
	case s.Take != nil:
		words := []string{"take"}
		for _, r := range s.Take.Volumes {
			words = append(words, r.Volume)
		}
		return append(words, string(s.Take.Consistency))
	case s.Fetch != nil:
		return []string{"fetch", s.Fetch.Volume, "from", s.Fetch.From.Store.Host}
	case s.Install != nil:
		data := cmp.Or(s.Install.Snapshot, "copy "+s.Install.Aside)
		return []string{"install", s.Install.Volume, data, fmt.Sprint("#", s.Install.Generation)}
	case s.Retire != nil:
		return []string{"retire", s.Retire.Volume, fmt.Sprint("#", s.Retire.Generation)}
	case s.Discard != nil:
		return []string{"discard", s.Discard.Volume}
	}
	return []string{"erase", s.Erase.Repository.Volume}
}

func (w *world) perform(o order) volumes.Report {
	words := describe(o.step)
	report := volumes.Report{Ended: true, Failure: cmp.Or(w.failures[words[0]], w.failures[words[0]+"/"+words[1]])}
	w.logf("%s: %s: %s", o.agent, strings.Join(words, " "), report.Failure)
	switch {
	case report.Failure == "mute":
		report.Failure = ""
	case o.step.Take != nil: // also after a failure
		taken := volumes.Snapshot{ID: string(o.step.Take.Consistency), Bytes: 100, SentBytes: 10}
		report.Snapshots = slices.Repeat([]volumes.Snapshot{taken}, len(o.step.Take.Volumes))
	case o.step.Retire != nil && report.Failure == "":
		report.Aside = &volumes.Aside{Name: words[1] + "@1", Written: epoch.Add(time.Minute)}
	}
	return report
}

// commit also checks that each transfer is saved, apart from its message.
func (w *world) commit() {
	for key, value := range w.unsaved {
		if w.records[key] = must(json.Marshal(value)); value == nil {
			delete(w.records, key)
		}
	}
	clear(w.unsaved)
	for _, t := range w.tracker.Active() {
		var saved Transfer
		must(0, json.Unmarshal(w.records["transfer/"+t.ID], &saved))
		saved.Message = t.Message
		if got, want := must(json.Marshal(saved)), must(json.Marshal(t)); !slices.Equal(got, want) {
			w.t.Fatalf("the record is\n%s, want\n%s", got, want)
		}
	}
}

func (w *world) pass(d time.Duration) {
	end := w.now.Add(d)
	for range 200 {
		next := w.tracker.Advance(w.now)
		w.commit()
		for _, o := range w.running {
			next = timers.Earliest(next, o.ends)
		}
		if next.IsZero() || next.After(end) {
			w.now = end
			return
		}
		w.now = next
		w.running = slices.DeleteFunc(w.running, func(o order) bool {
			if o.ends.Equal(w.now) {
				w.tracker.Record(o.id, w.perform(o))
			}
			return o.ends.Equal(w.now)
		})
	}
	w.t.Fatal("the Tracker does not come to rest")
}

func (w *world) play(script string) string {
	w.log = nil
	for _, line := range strings.FieldsFunc(script, func(r rune) bool { return r == ';' || r == '\n' }) {
		words := strings.Fields(line)
		if verb := words[0]; verb == "pass" || verb == "quietly" {
			if w.pass(must(time.ParseDuration(words[1]))); verb == "quietly" {
				w.log = nil
			}
		} else if !w.show(verb, words[1:]) {
			w.change(verb, words[1:])
			w.pass(0)
		}
	}
	return strings.Join(w.log, "\n")
}

func (w *world) change(verb string, args []string) {
	switch verb {
	case "move", "restore", "recover", "return":
		t := &Transfer{Kind: api.TransferKind(verb), From: place(args[0]), To: place(args[1]), Stops: []string{"db"}}
		for _, name := range args[2:] {
			item := Item{TransferVolume: api.TransferVolume{Name: strings.Trim(name, "?!")}, Doubtful: strings.HasSuffix(name, "?")}
			if t.Kind != api.Move && item.Name == name {
				item.Snapshot, item.Time, item.Store.Host = "old", w.now, "store"
			}
			t.Items = append(t.Items, item)
		}
		w.tracker.Start(w.now, t)
	case "cancel":
		all := w.tracker.All()
		if err := w.tracker.Cancel(w.now, cmp.Or(cmp.Or(w.tracker.Active()...), all[len(all)-1]), "cancelled"); err != nil {
			w.logf("refused: %v", err)
		}
	case "disown":
		w.tracker.Disown(w.now, "disowned")
	case "spare":
		w.tracker.Spare(args[0], place(args[1]))
	case "connected", "silent", "lost":
		w.presence[args[0]] = map[string]Presence{"silent": Silent, "lost": Lost}[verb]
		w.tracker.AgentsChanged()
	case "renew":
		w.renewed[args[0]] += "'"
	case "set":
		w.answers[args[0]] = strings.Join(args[1:], " ")
	case "fail":
		w.failures[args[0]] = volumes.Failure(cmp.Or(args[1:]...))
	case "slow":
		w.times[args[0]] = args[1:]
	case "clock":
		w.now = w.now.Add(must(time.ParseDuration(args[0])))
	case "failover":
		w.tracker, w.running = must(Load(w, w.records)), nil
	case "progress":
		w.tracker.Record("of a snapshot", volumes.Report{})
		for _, o := range w.running {
			w.tracker.Record(o.id, volumes.Report{Phase: "reading", DoneBytes: 1, TotalBytes: 4})
		}
	default:
		w.t.Fatalf("the verb %q is unknown", verb)
	}
}

func (w *world) show(verb string, args []string) (known bool) {
	switch verb {
	case "show":
		for _, t := range w.tracker.All() {
			s := t.ShowBriefly()
			text := fmt.Sprintf("%s since %s", s.Kind, s.Started.Sub(epoch))
			if !s.Ended.IsZero() {
				text += fmt.Sprint(" until ", s.Ended.Sub(epoch))
			}
			w.logf("%s, snapshot %q, pass %d, %d of %d, sent %d, down %vs: %s: %s",
				text, s.Volumes[0].Snapshot, s.Pass, s.DoneBytes, s.TotalBytes, s.SentBytes, s.DowntimeSeconds, s.Phase, s.Message)
		}
	case "phases":
		var all []string
		for _, t := range w.tracker.All() {
			all = append(all, strings.TrimSuffix(fmt.Sprintf("%s %s: %s", t.Items[0].Name, t.Phase, t.Message), ": "))
		}
		w.logf("[%s]", strings.Join(all, ", "))
	case "blocks":
		at := place(args[1])
		w.logf("service: %q, job: %q", w.tracker.Blocks(args[0], args[0], at, false), w.tracker.Blocks(args[0], args[0], at, true))
	case "records":
		w.logf("records: %v", sorted.Keys(w.records))
	case "running":
		w.logf("%d steps run", len(w.running))
	default:
		return false
	}
	return true
}

func TestCorruptRecords(t *testing.T) {
	for key, value := range map[string]string{"transfer/1": `{"items":[{}],"kind":1}`, "transfer/2": "{}", "chore/1": "{"} {
		if _, err := Load(nil, map[string][]byte{key: []byte(value)}); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s: got %v", value, err)
		}
		if _, err := Load(nil, map[string][]byte{"other/" + key: []byte(value)}); err != nil {
			t.Errorf("%s under another key: %v", value, err)
		}
	}
}

// TestEndedTransfersExpire checks that a team with many ended transfers keeps them for a shorter time.
func TestEndedTransfersExpire(t *testing.T) {
	w := newWorld(t)
	w.tracker.ended = slices.Repeat([]*Transfer{{Ended: epoch, Items: []Item{{}}}}, 5001)
	for _, c := range []struct {
		age  time.Duration
		kept int
	}{{9 * time.Minute, 5000}, {10 * time.Minute, 100}, {23 * time.Hour, 100}, {24 * time.Hour, 0}} {
		if w.tracker.Advance(epoch.Add(c.age)); len(w.tracker.All()) != c.kept {
			t.Errorf("%d are kept after %s, want %d", len(w.tracker.All()), c.age, c.kept)
		}
	}
}

func TestLongListsAreCut(t *testing.T) {
	w := newWorld(t)
	one := &Transfer{Items: []Item{{}}, Services: make([]string, 30), Stops: make([]string, 20)}
	w.tracker.Start(epoch, one)
	brief := one.ShowBriefly()
	w.play("cancel")
	for _, shown := range []api.Transfer{brief, one.Show()} {
		if !slices.Equal(shown.Services[20:], []string{"and 10 more"}) || len(shown.Stops) != 20 {
			t.Errorf("a transfer that is %s shows %q and %q", shown.Phase, shown.Services, shown.Stops)
		}
	}
}

func (w *world) Deleted(volumes.Retire, volumes.Place, *volumes.Aside) {}
func (w *world) Purged(volumes.Retire, volumes.Place)                  {}

func (w *world) NewDataID() string { return "new" }
