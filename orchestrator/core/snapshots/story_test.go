package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// TestStories plays the stories in testdata. A block is "play" for a new world (see newWorld) or "then", a script, and what
// happened. `go test -rewrite` updates the results. A semicolon or a new line ends a command. "v*3" means "v1 v2 v3".
// The stories that need tasks are in ../testdata.
//
//	volume NAME… [on=AGENT] [+empty] [+starting] [+new] [project=P] [data=ID|none] | rm VOLUME | together VOLUME… | hooks N
//	install VOLUME [SNAPSHOT|VOLUME@GENERATION|moved] | identify VOLUME ID | found BUCKET VOLUME… [+again] | unlisted
//	agent ID… [+silent] [+inactive] [+closed] [+drained] [+emptied] [+unlisted] [host=H] [port=N] [zone=Z] [disk=GIB] [id=DISK]
//	                                                 adds or replaces them
//	gone ID [+removed] | stored ID…                  the master no longer lists an agent; what a drain of some would do
//	protect, unprotect, reset VOLUME…|+all [every=D] [keep=K] [pause=D] | snapshot, scan VOLUME [host=H] [id=ID]
//	verify, remove VOLUME [ID…] [+all] [+force]
//	file [project=P] SERVICE:VOLUME[:POLICY]… [VOLUME=POLICY] | services PROJECT/SERVICE…   a POLICY is off or EVERY[/KEEP]
//	put STORE/VOLUME ID… [age=D] [gib=N] [+manual] [+default] [+unreadable] [data=ID|none]
//	lose STORE/VOLUME ID… | destroy STORE/VOLUME | damage ID…   behind the Controller's back
//	fail KIND|STORE [FAILURE] | slow D               from now on
//	answer [ID…] [point=LENGTH] | progress           what the agent of the oldest step reports
//	pass D | quietly D | clock D | failover [+paused] [+blank] | commits LIMIT | verbose
//	upgraded | idle [+not] | lasting                 default snapshots begin; no volume changes; Controller.Lasting
//	memory BYTES                                     the team's limit on the masters
//	delete, purge VOLUME GENERATION                  a user's deletion, which can be undone for two hours
//	bucket [NAME] | hold VOLUME… | release | soon VOLUME | retry PROJECT | unreadable VOLUME ID | suspend | forget
//	state, list, requests, policies [VOLUME…] | newest VOLUME | find VOLUME ID | records | running | wake
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var w *world
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "play" {
				w = newWorld(t)
			}
			out := w.play(d.Input)
			w.checkNewLeader()
			return out
		})
	})
}

// line is a command of a script.
type line struct {
	verb, first string
	words       []string
	options     map[string]string
}

func parse(text string) line {
	fields := strings.Fields(text)
	l := line{verb: fields[0], options: map[string]string{}}
	for _, field := range fields[1:] {
		if key, value, ok := strings.Cut(field, "="); ok || field[0] == '+' {
			l.options[key] = cmp.Or(value, "set")
		} else if stem, count, ok := strings.Cut(field, "*"); ok {
			for i := range number(count) {
				l.words = append(l.words, fmt.Sprint(stem, i+1))
			}
		} else {
			l.words = append(l.words, strings.NewReplacer("#", spec.SlotPlaceholder, "db.anon.", spec.AnonymousStem("p", "db")).Replace(field))
		}
	}
	l.first = cmp.Or(l.words...)
	return l
}

func (l line) has(flag string) bool { return l.options["+"+flag] != "" }

func number(text string) int             { return must(strconv.Atoi(cmp.Or(text, "0"))) }
func duration(text string) time.Duration { return must(time.ParseDuration(cmp.Or(text, "0"))) }

func (w *world) play(script string) string {
	w.log = nil
	for _, text := range strings.FieldsFunc(script, func(r rune) bool { return r == ';' || r == '\n' }) {
		w.changeWorld(parse(text))
		w.pass(0)
	}
	return strings.Join(w.log, "\n")
}

func (w *world) changeWorld(l line) {
	switch l.verb {
	case "agent":
		for _, id := range l.words {
			w.agents[id] = Agent{
				Place: volumes.Place{Agent: id, Disk: l.options["id"], Host: cmp.Or(l.options["host"], id), Port: int32(number(l.options["port"]))},
				Zone:  l.options["zone"], DiskBytes: int64(number(l.options["disk"])) << 30,
				Answers: !l.has("silent"), Open: !l.has("closed"), Inactive: l.has("inactive"), Drained: l.has("emptied"),
				Accepts: !l.has("drained") && !l.has("emptied") && !l.has("inactive"), Unlisted: l.has("unlisted"),
			}
		}
		w.c.Changed()
	case "volume":
		for _, name := range l.words {
			v := Volume{
				Name: name, Project: cmp.Or(l.options["project"], "p"), Created: cmp.Or(w.volumes[name].Created, w.now),
				Home: w.agents[cmp.Or(l.options["on"], "a")].Place, HasData: !l.has("empty"), Starting: l.has("starting"),
			}
			v.Data = cmp.Or(w.volumes[name].Data, volumes.Identity{ID: w.newDataID()})
			if l.has("new") {
				v.Created, v.Data = w.now, volumes.Identity{ID: w.newDataID()}
			}
			v.Data.ID = strings.TrimPrefix(cmp.Or(l.options["data"], v.Data.ID), "none")
			w.volumes[name] = v
		}
		w.c.Changed()
	case "gone":
		delete(w.agents, l.first)
		if l.has("removed") {
			w.removed = append(w.removed, l.first)
		}
		w.c.Changed()
	case "stored":
		var places []volumes.Place
		for _, id := range l.words {
			places = append(places, cmp.Or(w.agents[id].Place, volumes.Place{Agent: id}))
		}
		for _, s := range w.c.StoredOn(places) {
			w.print("%s", join(s.Volume+" on "+s.On.Agent, when(s.To != "", "to "+s.To), s.Why))
		}
	case "rm":
		delete(w.volumes, l.first)
		w.c.Changed()
	case "delete":
		w.c.Deleted(l.first, w.volumes[l.first].Data.ID, int64(number(l.words[1])), w.now.Add(2*time.Hour))
		delete(w.volumes, l.first)
	case "purge":
		w.c.Purged(l.first, int64(number(l.words[1])))
	case "upgraded":
		w.upgraded = true
		w.c.EnableDefault()
	case "memory":
		w.memory = int64(number(l.first))
		w.c.Changed()
	case "idle":
		w.idle = !l.has("not")
	case "lasting":
		w.print("lasting: %v", w.c.Lasting())
	case "together":
		w.together = append(w.together, l.words)
		w.c.Changed()
	case "services":
		w.services = l.words
		w.c.Changed()
	case "hooks":
		w.hooks = number(l.first)
	case "put":
		w.lose(l.first, l.words)
		for _, id := range l.words[1:] {
			s := volumes.Snapshot{ID: id, Point: pointOf(id, l.has("manual")), Time: w.now.Add(-duration(l.options["age"]))}
			s.Bytes, s.Unreadable, s.Default = int64(number(l.options["gib"]))<<30, l.has("unreadable"), l.has("default")
			_, name, _ := strings.Cut(l.first, "/")
			s.Data.ID = strings.TrimPrefix(cmp.Or(l.options["data"], w.volumes[name].Data.ID), "none")
			w.stored[l.first] = append(w.stored[l.first], s)
		}
	case "lose":
		w.lose(l.first, l.words)
	case "destroy":
		delete(w.stored, l.first)
	case "damage":
		clear(w.damaged)
		for _, id := range l.words {
			w.damaged[id] = true
		}
	case "fail":
		w.failures[l.first] = volumes.Failure(cmp.Or(l.words[1:]...))
	case "slow":
		w.stepTime = duration(l.first)
	case "pass":
		w.pass(duration(l.first))
	case "quietly":
		w.pass(duration(l.first))
		w.log = nil
	case "clock":
		w.now = w.now.Add(duration(l.first))
	case "failover":
		if l.has("blank") { // a new cluster
			clear(w.records)
			clear(w.volumes)
		}
		w.lead(l.has("paused"))
	case "commits":
		w.commitLimit = number(l.first)
	case "verbose":
		w.verbose = true
	default:
		w.call(l)
	}
}

func (w *world) call(l line) {
	switch l.verb {
	case "answer":
		var report volumes.Report
		point := strings.Repeat("p", number(l.options["point"]))
		for _, id := range l.words {
			report.Snapshots = append(report.Snapshots, volumes.Snapshot{ID: id, Time: w.now, Point: point})
		}
		w.answer(w.running[0], report)
	case "progress":
		w.c.Record("of a transfer", volumes.Report{Ended: true})
		w.c.Record(w.running[0].id, volumes.Report{Phase: "uploading", DoneBytes: 1, TotalBytes: 4})
	case "bucket":
		w.bucket = l.first
		w.c.SetBucket(w.bucket)
	case "hold":
		w.c.Hold("move", l.words...)
	case "release":
		w.c.Release("move")
	case "install":
		w.install(l.first, cmp.Or(l.words[1:]...))
	case "identify":
		w.changeWorld(parse("volume " + l.first + " data=" + l.words[1]))
		w.c.Identify(l.first, l.words[1])
	case "found":
		if err := w.c.Found(volumes.Store{S3: l.first}, l.words[1:], l.has("again")); err != nil {
			w.print("%v", err)
		}
	case "unlisted":
		w.print("unlisted: %q", w.c.Unlisted())
	case "soon":
		w.c.Soon(l.first)
	case "retry":
		w.c.Retry(l.first)
	case "unreadable":
		w.c.MarkDamaged(l.first, l.words[1], "a restore has failed")
	case "suspend":
		w.c.Suspend()
	case "forget":
		w.c.Forget()
	case "file":
		w.submit(l)
	case "state", "list", "requests", "policies":
		for _, v := range w.c.Catalogue(l.words...).Volumes {
			w.show(l.verb, v)
		}
	case "newest":
		s, _ := w.c.Newest(l.first)
		w.print("newest: %q on agent %q, taken %s; scans: %t", s.ID, s.Store.Agent, clock(w.c.TakenAt(l.first, s.ID)), w.c.Scans(l.first))
	case "find":
		if s, err := w.c.Find(l.first, cmp.Or(l.words[1:]...)); err != nil {
			w.print("%v", err)
		} else {
			w.print("found %s; its point in time has %d", s.ID, len(w.c.AtPoint(s.Point)))
		}
	case "records":
		w.print("records: %v", sorted.Keys(w.records))
	case "running":
		w.print("%d steps run", len(w.running))
	case "wake":
		w.print("wakes: %s", clock(w.wake))
	default:
		w.command(l)
	}
}

func (w *world) newDataID() string {
	w.dataIDs++
	return fmt.Sprint("d", w.dataIDs)
}

// install gives a volume the next generation and the data of a source, as the commit of a transfer does.
func (w *world) install(name, source string) {
	v := w.volumes[name]
	v.Data.Generation++
	if s, err := w.c.Find(name, source); err == nil {
		v.Data.ID = cmp.Or(s.Data.ID, w.newDataID())
	} else if source == "" {
		v.Data.ID = w.newDataID()
	}
	w.volumes[name] = v
	w.c.Changed()
	if source != "moved" {
		w.c.Installed(name, source)
	}
}

func (w *world) command(l line) {
	cmd := api.SnapshotCommand{
		Verb: api.SnapshotVerb(l.verb), ID: l.options["id"], Volumes: l.words, Host: l.options["host"],
		All: l.has("all"), Force: l.has("force"),
	}
	p := spec.SnapshotPolicy{Keep: l.options["keep"]}
	p.Every, p.MaxPause = spec.Duration(duration(l.options["every"])), spec.Duration(duration(l.options["pause"]))
	if p != (spec.SnapshotPolicy{}) {
		cmd.Policy = &p
	}
	switch cmd.Verb {
	case api.VerifySnapshots, api.RemoveSnapshots:
		cmd.Volumes, cmd.Snapshots = l.words[:1], l.words[1:]
	case api.Protect, api.Unprotect, api.ResetPolicy:
		w.showShortened(w.c.ShortenedByCommand(cmd))
	}
	if done, err := w.c.Command(cmd); err != nil {
		w.print("refused: %v", err)
	} else if w.verbose {
		w.print("%q concerns %v", done, w.c.Concerned(cmd))
	}
}

func (w *world) showShortened(names []string) {
	if len(names) > 0 {
		w.logf("shortens %v", names)
	}
}

func (w *world) submit(l line) {
	policy := func(text string) *spec.SnapshotPolicy {
		if text == "" || text == "off" {
			return map[string]*spec.SnapshotPolicy{"off": {Off: true}}[text]
		}
		every, keep, _ := strings.Cut(text, "/")
		return &spec.SnapshotPolicy{Every: spec.Duration(duration(every)), Keep: cmp.Or(keep, "3"), MaxPause: spec.DefaultMaxPause}
	}
	p := &spec.Project{Name: cmp.Or(l.options["project"], "p")}
	for _, word := range l.words {
		parts := strings.Split(word+":", ":")
		s := spec.Service{Name: parts[0], Snapshots: policy(parts[2])}
		if parts[1] != "" { // Otherwise it has anonymous volumes.
			s.Task = spec.Task{DisposableVolumes: true, Mounts: []spec.Mount{{Kind: spec.VolumeMount, Source: parts[1]}}}
		}
		p.Services, w.services = append(p.Services, s), append(w.services, p.Name+"/"+s.Name)
	}
	for _, name := range sorted.Keys(w.volumes) {
		p.Volumes = append(p.Volumes, spec.Volume{Name: name, Snapshots: policy(l.options[name])})
	}
	w.showShortened(w.c.ShortenedByFile(p))
	plan := w.c.PlanFile(p)
	text := fmt.Sprintf("plan: %d rules", plan.Rules)
	for _, d := range plan.Differences {
		text += fmt.Sprintf("; %s: %q -> %q", d.Field, d.Old, d.New)
	}
	if plan.Apply == nil {
		text += "; no change"
	} else {
		plan.Apply()
	}
	w.print("%s", text)
}

// join lists the texts that are not empty.
func join(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), "; ")
}

func when(is bool, text string) string {
	if is {
		return text
	}
	return ""
}

func (w *world) show(verb string, v api.VolumeSnapshots) {
	switch p := v.Protection; verb {
	case "policies":
		w.print("%s: %s", v.Name, cmp.Or(join(p.Policy.Describe(), string(p.Source)), "no policy"))
	case "state":
		text := join(fmt.Sprintf("%s is %s with %d", v.Name, p.State, p.Count), when(p.Damaged > 0, fmt.Sprint(p.Damaged, " damaged")),
			when(!p.Next.IsZero(), "next "+clock(p.Next)), p.Message, when(p.Error != "", "error: "+p.Error))
		if p.Last != nil {
			text += "; last " + p.Last.ID
		}
		if a := p.Activity; a != nil {
			text += "; now: " + a.Step + when(a.Phase != "", fmt.Sprintf(", %s %d of %d", a.Phase, a.DoneBytes, a.TotalBytes))
		}
		w.print("%s", text)
	case "list":
		for _, s := range v.Snapshots {
			w.print("  %s in %s: %s", s.ID, s.Where, join(string(s.State), when(s.Manual, "manual"), when(s.Default, "default"),
				when(!s.Expires.IsZero(), "ends at "+clock(s.Expires)), when(s.Former, "former"),
				when(s.Discarded, "discarded"), when(s.Spared, "spared"), when(s.Unproven, "unproven"),
				when(s.Unreachable, "unreachable"), when(s.SameMachine, "same machine")))
		}
	case "requests":
		var all []string
		for _, q := range v.Requests {
			all = append(all, join(string(q.Verb)+when(q.Ended, " ended")+when(!q.Ended && q.Point != "", " begun"), q.Error))
		}
		w.print("requests: [%s]", strings.Join(all, ", "))
	}
}
