package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
)

// The kinds of volumes that a database can have.
const namedKind, ownKind, anonymousKind = "named", "own", "anonymous"

// address is all that a file says about the place of a database's data.
type address struct {
	project, service string
	kind, volume     string
	target           string
	global           bool
}

// database is an entry of the user's file. It stays the same database through all edits.
type database struct {
	address
	image    string // the program of "bad" fails after a second
	replicas int
	host     string // a constraint, or ""
}

// file is a Compose file that the user edits. All its projects come from one directory.
type file struct {
	w         *world
	databases map[string]database // by the names that steps use, as leaders have last accepted them
	layouts   map[string]*layout  // of each database, as the cluster had it at the last request
	projects  int                 // how many names the project has had before its present one
	// blocksDrains is set once a database has had a constraint, or a program that fails. A drain may then wait for the user.
	blocksDrains bool
}

func newFile(w *world) *file {
	return &file{w: w, databases: map[string]database{}, layouts: map[string]*layout{}}
}

func (f *file) project() string { return projectName(f.projects) }

func projectName(number int) string { return fmt.Sprint("shop", number) }

// edit applies an option such as "volume=new".
func (d *database) edit(name, option string, a arguments) {
	switch key, value, _ := strings.Cut(option, "="); key {
	case "service":
		d.service = name + value
	case "volume":
		d.volume = value
	case "kind":
		d.kind = value
	case "target":
		d.target = value
	case "mode":
		d.global = value == "global"
	case "image":
		d.image = value
	case "replicas":
		d.replicas = a.parseNumber(value)
	case "host":
		d.host = strings.TrimPrefix(value, "any")
	case "project", "prune", "keep", "leave", "share": // see submitFile
	default:
		a.invalid(fmt.Errorf("there is no option %q", key))
	}
	if d.kind == namedKind { // further replicas would share the volume on purpose
		d.global, d.replicas = false, 1
	}
}

// spec returns the service of a database, with the number of its layout.
func (d *database) spec(layout int) spec.Service {
	s := spec.Service{Name: d.service, Replicas: d.replicas, Global: d.global, Task: spec.Task{
		Image: spec.Image{Name: "sql" + d.image}, Size: spec.Size{CPUMilli: 100, MemMB: 64, MemLimitMB: 64},
		Labels: map[string]string{labelLayout: strconv.Itoa(layout)},
	}}
	if d.global {
		s.Replicas = 0
	}
	if d.image == "bad" {
		s.Task.Labels[labelTakes], s.Task.Labels[labelExit] = "1s", "1"
	}
	if d.host != "" {
		s.Placement.Constraints = []spec.Constraint{{Field: spec.FieldHostname, Operator: spec.Equal, Value: d.host}}
	}
	m := spec.Mount{Kind: spec.VolumeMount, Source: d.project + "_" + d.volume, Target: d.target}
	switch d.kind {
	case ownKind:
		m.Source += "_" + spec.SlotPlaceholder
	case anonymousKind:
		m.Kind, m.Source = spec.AnonymousMount, ""
	}
	s.Task.Mounts = []spec.Mount{m}
	return s
}

func choiceOf(options []string) api.DataChoice {
	has := func(flag string) bool { return slices.Contains(options, flag) }
	return api.DataChoice{Keep: has("keep"), Leave: has("leave"), Share: has("share")}
}

// look notes which layouts the cluster has now, because a rollback may have changed that.
func (f *file) look(c *core.Core) {
	for name, d := range f.databases {
		if s := c.Spec(d.project, d.service); s != nil {
			if number, _ := strconv.Atoi(s.Task.Labels[labelLayout]); number > 0 {
				f.layouts[name] = f.w.ledger.layouts[number]
			}
		}
	}
}

// layoutFor returns the layout of a database with an address, which is a new one unless the cluster has that address.
func (f *file) layoutFor(name string, at address) *layout {
	before := f.layouts[name]
	if before != nil && before.address == at {
		return before
	}
	if before != nil && before.unknown {
		before = nil
	}
	y := &layout{address: at, before: before, made: f.w.elapsed, seats: map[string]*lineage{}}
	f.w.ledger.layouts = append(f.w.ledger.layouts, y)
	return y
}

// submission is one `mezzo up` of an edited file.
type submission struct {
	api.Submission
	databases map[string]database
	layouts   map[string]*layout
	projects  int
}

// prepare edits a copy of the file. It returns nil if the edit would take the name of a service that still runs.
func (f *file) prepare(c *core.Core, a arguments) *submission {
	f.look(c)
	edited, options := a.word(0), a.step[2:]
	sub := &submission{databases: map[string]database{}, layouts: map[string]*layout{}, projects: f.projects}
	if slices.Contains(options, "project") {
		sub.projects++
	}
	d, exists := f.databases[edited]
	if !exists {
		d = database{address: address{service: edited, kind: namedKind, volume: edited, target: "/data"}, replicas: 1}
	}
	for _, option := range options {
		d.edit(edited, option, a)
	}
	if exists && d.service != f.databases[edited].service && (sub.projects != f.projects || c.Spec(d.project, d.service) != nil) {
		return nil
	}
	sub.databases[edited] = d
	p := spec.Project{Name: projectName(sub.projects)}
	for name, other := range f.databases {
		sub.databases[name] = cmp.Or(sub.databases[name], other)
	}
	for _, name := range sorted.Keys(sub.databases) {
		d := sub.databases[name]
		d.project = p.Name
		sub.databases[name], sub.layouts[name] = d, f.layoutFor(name, d.address)
		s := d.spec(slices.Index(f.w.ledger.layouts, sub.layouts[name]))
		p.Services = append(p.Services, s)
		if v := (spec.Volume{Name: s.Task.Mounts[0].Source}); v.Name != "" && !slices.Contains(p.Volumes, v) {
			p.Volumes = append(p.Volumes, v)
		}
	}
	sub.Submission = f.w.user.seal(p, a)
	sub.Origin, sub.Prune, sub.Data = &api.Origin{Host: "laptop", Dir: "/shop"}, slices.Contains(options, "prune"), choiceOf(options)
	return sub
}

// submitFile edits one database of the file, or adds it, and submits the file. The options keep, leave and share answer the
// questions of the plan. If one stays open, or the scheduler refuses the file, the user takes the edit back.
func submitFile(w *world, a arguments) {
	f := w.file
	var sub *submission
	accepted := false
	w.user.add(&request{apply: func(c *core.Core) error {
		if sub == nil {
			if sub = f.prepare(c, a); sub == nil {
				return nil
			}
		}
		plan, err := c.Submit(w.nowOf(c), sub.Submission, author)
		if accepted = err == nil; !accepted {
			w.logf("%s is refused: %v", a.step, err)
			return nil
		}
		w.checkListedNames(c, &sub.Project)
		var layouts []*layout
		for name, d := range sub.databases {
			layouts = append(layouts, sub.layouts[name])
			f.blocksDrains = f.blocksDrains || d.host != "" || d.image == "bad"
			for other, e := range sub.databases {
				w.ledger.together[[2]string{d.title(), e.title()}] = other != name || w.ledger.together[[2]string{d.title(), d.title()}]
			}
		}
		w.ledger.answered(c, plan, sub.Data, layouts)
		return nil
	}, acknowledged: func() {
		if accepted {
			f.databases, f.layouts, f.projects = sub.databases, sub.layouts, sub.projects
			for _, y := range f.layouts {
				y.unknown = false
			}
		}
	}})
}

func (a address) title() string { return a.project + "/" + a.service }

// commandFile returns the operation that gives a command for the service of a database. A second argument of Scale is the number.
// With the option project, the command is for the whole project.
func commandFile(verb api.Verb) func(*world, arguments) {
	return func(w *world, a arguments) {
		w.user.try(a.step.String(), func(c *core.Core) error {
			w.file.look(c)
			d := w.file.databases[a.word(0)]
			cmd := api.Command{Scope: api.Scope{Project: w.file.project(), Service: cmp.Or(d.service, "none")}, Verb: verb, Data: choiceOf(a.step)}
			if slices.Contains(a.step, "project") {
				cmd.Service = ""
			}
			if verb == api.Scale {
				cmd.Replicas = new(a.number(1))
			}
			plan, err := c.Command(w.nowOf(c), cmd, author)
			if err != nil {
				return err
			}
			w.file.look(c)
			switch verb {
			case api.Scale:
				w.ledger.answered(c, plan, cmd.Data, nil)
			case api.Rollback:
				layouts := []*layout{w.file.layouts[a.word(0)]}
				if cmd.Service == "" {
					layouts = slices.Collect(maps.Values(w.file.layouts))
				}
				w.ledger.answered(c, plan, cmd.Data, layouts)
			default: // the other verbs take no answer about data
			}
			return nil
		})
	}
}

// volumeName returns the name of the volume that a step means. "a.2" stands for the one that replica 2 of database a has last
// written to, or the replica on h2. Any other word is a name.
func (w *world) volumeName(word string) string {
	name, number, _ := strings.Cut(word, ".")
	for y := w.file.layouts[name]; y != nil; y = y.before {
		if one := cmp.Or(y.seats[number], y.seats["h"+number], y.seats["1"]); one != nil {
			return one.volume
		}
	}
	return word
}

// removeVolume removes a volume, with the option force also if a replica has it or its machine is away.
func removeVolume(w *world, a arguments) {
	var name string
	var removed *lineage
	w.user.add(&request{apply: func(c *core.Core) error {
		name = cmp.Or(name, w.volumeName(a.word(0)))
		all := c.Volumes("")
		i := slices.IndexFunc(all, func(v api.Volume) bool { return cmp.Or(v.StoredName, v.Name) == name })
		if i < 0 {
			return nil
		}
		cmd := api.Command{Scope: all[i].Scope, Verb: api.RemoveVolume, Volume: all[i].Name, Force: slices.Contains(a.step, "force")}
		if _, err := c.Command(w.nowOf(c), cmd, author); err != nil {
			w.logf("%s is refused: %v", a.step, err)
			removed = nil
			return nil
		}
		w.ledger.abandon(name)
		if w.ledger.destroyed[all[i].AgentID] {
			w.ledger.giveUpLost(name)
		} else if m := w.machine(all[i].Host); m != nil {
			if removed = m.disk.volumes[name].lineage(); m.disk.volumes[name].older { // no task has shown what it has replaced
				w.ledger.giveUpLost(name)
			}
		}
		if removed != nil {
			removed.givenUp, removed.restored = true, nil
		}
		return nil
	}, acknowledged: func() {
		if removed != nil {
			removed.removed = w.elapsed
		}
	}})
}

func purgeVolume(w *world, a arguments) {
	w.user.try(a.step.String(), func(c *core.Core) error {
		_, err := c.Command(w.nowOf(c), api.Command{Verb: api.PurgeVolume, Volume: c.CurrentName(w.volumeName(a.word(0)))}, author)
		return err
	})
}

// whyWaiting returns why a database of the file is not at rest, or "". One that waits for a decision of the user is at rest.
func (f *file) whyWaiting(t *tenant) string {
	for _, p := range t.core.Projects(t.host.now(), f.project(), "") {
		for _, s := range p.Services {
			for _, name := range sorted.Keys(f.databases) {
				d := f.databases[name]
				if d.service == s.Name && s.Ready < s.Desired && !f.awaitsUser(s) {
					return fmt.Sprintf("%s is %s, with %d of %d ready (%s)", d.title(), s.State, s.Ready, s.Desired, s.Message)
				}
			}
		}
	}
	return ""
}

// awaitsUser reports whether the status of a service names a command or a constraint, a program that fails, or a writer that
// the file no longer has.
func (f *file) awaitsUser(s api.Service) bool {
	text := fmt.Sprint(s)
	has := func(words string) bool { return strings.Contains(text, words) }
	return has("`mezzo ") || has("constraint") || has("move the others") || has("exited with status 1") ||
		has("may still write") && f.hasOrphans()
}

// hasOrphans reports whether a service that the file no longer has still runs.
func (f *file) hasOrphans() bool {
	return slices.ContainsFunc(f.w.running(), func(c *container) bool {
		inFile := func(name string) bool { return f.databases[name].title() == c.task.info.GetName() }
		return c.task.number(labelLayout) > 0 && !slices.ContainsFunc(sorted.Keys(f.databases), inFile)
	})
}

// failsOnPurpose reports whether a task has an image whose program fails.
func failsOnPurpose(w *world, t *launched) bool {
	return t.number(labelLayout) > 0 && t.label(labelExit) != "" || w.site.buildOf(t).isBad()
}
