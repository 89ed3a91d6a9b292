package core

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/state"
)

// These verbs are for stories about releases. The log has their events only after "trace releases".
//
//	releases           lists those of all projects, with what a user is told about a failure
//	kept               the images of all specs whose uploads and secrets are kept, and of those that can run without a request
//	alone up …         like "given", but the masters forget the release, so that each failed service goes back alone
//	forget_releases    the records lose all releases
//	unnumber           the versions lose their release numbers, as in old records
//	numbers            shows the version and the release of each service, of its rollout and of its tasks
//
// `submit` has the option commit=DIGIT[+], and `do rollback` has release=NUMBER.
func init() {
	addVerbs(map[string]verb{
		"releases": (*world).showReleases,
		"kept": func(w *world, _ []string) {
			var inUse []*spec.Service
			for _, v := range w.core.InUse() {
				inUse = append(inUse, v.Spec)
			}
			w.print("kept: %s; in use: %s", imagesOf(w.core.Specs()), imagesOf(inUse))
		},
		"alone": func(w *world, line []string) {
			shown := len(w.log)
			w.play(slices.Insert(line, 1, "data=leave"))
			w.pass(0)
			w.forgetReleases()
			w.failover(0)
			w.pass(time.Minute)
			w.log = w.log[:shown]
		},
		"unnumber": func(w *world, _ []string) {
			for key, value := range w.records {
				if strings.HasPrefix(key, "version/") {
					w.records[key] = regexp.MustCompile(`,"release":\d+`).ReplaceAll(value, nil)
				}
			}
			w.failover(0)
		},
		"numbers": func(w *world, _ []string) {
			for _, s := range w.core.Projects(w.now, "p", "")[0].Services {
				w.print("%s", w.fields(s, []string{"Name", "Version", "Release", "Rollout.Release"}))
				printEach(w, "  task", s.Tasks, []string{"Ready", "Version", "Release"})
			}
		},
		"forget_releases": func(w *world, _ []string) {
			w.forgetReleases()
			w.failover(0)
		},
	})
}

func isOfReleases(key string) bool {
	return strings.HasPrefix(key, "release/") || strings.HasPrefix(key, "shelf/")
}

func (w *world) forgetReleases() {
	for key, value := range w.records {
		if isOfReleases(key) {
			delete(w.records, key)
		} else if strings.HasPrefix(key, "project/") {
			w.records[key] = regexp.MustCompile(`,"release":\d+`).ReplaceAll(value, nil)
		}
	}
}

func imagesOf(specs []*spec.Service) string {
	var all []string
	for _, s := range specs {
		all = append(all, s.Name+"="+s.Task.Image.Name)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func sourceOf(option string) api.Source {
	digit, dirty := strings.CutSuffix(option, "+")
	return api.Source{Commit: strings.Repeat(digit, 40), Dirty: dirty}
}

// hidesReleaseEvent reports whether an event is about a release, and the story has not asked for those.
func (w *world) hidesReleaseEvent(ev api.Event) bool {
	return ev.Kind == api.RolloutEvent && ev.Service == "" && !slices.Contains(w.traced, "releases")
}

func (w *world) showReleases([]string) {
	all := w.core.Releases("")
	if len(all) == 0 {
		w.print("releases: none")
	}
	for _, r := range all {
		line := fmt.Sprintf("release %d: %s %v", r.Number, r.Outcome, r.Changed)
		for _, part := range [][2]string{{"by", r.User}, {"commit", r.Source.Short()}, {"returned to by", r.RolledBackBy}} {
			if part[1] != "" {
				line += ", " + part[0] + " " + part[1]
			}
		}
		if r.Undone {
			line += ", undone"
		} else if len(r.UndoneServices) > 0 {
			line += fmt.Sprint(", undone for ", r.UndoneServices)
		}
		if r.Failing {
			line += ", failing"
		}
		if r.Current {
			line += ", current"
		}
		w.print("%s", line)
		if f := r.Failure; f != nil {
			w.print("  %s: %s", f.Service, f.Cause)
			w.print("  %s", cmp.Or(f.Stays, fmt.Sprint("went back to ", f.WentBackTo)))
			if f.Next != "" {
				w.print("  now: %s\n  next: %s", f.Running, f.Next)
			}
		}
	}
}

// checkReleases fails if the releases of a project contradict each other, or the services. It holds whenever the core is at rest.
func (w *world) checkReleases() {
	for _, p := range w.core.Projects(w.now, "", "") {
		all, current := w.core.Releases(p.Name), 0
		for _, r := range all {
			if r.Current {
				current++
			}
			if r.Current && r.Outcome == api.RolledBack || !r.Current && r.Outcome == api.InProgress {
				w.fatalf("release %d is %s, and current: %t", r.Number, r.Outcome, r.Current)
			}
		}
		if len(all) > api.KeptReleases || current != min(len(all), 1) {
			w.fatalf("%d of %d releases are current", current, len(all))
		}
		rolls := func(s api.Service) bool { return s.Rollout.Outcome == api.InProgress }
		if p.Release != nil && p.Release.Outcome == api.InProgress && !p.Release.Failing && !slices.ContainsFunc(p.Services, rolls) {
			w.fatalf("release %d waits for nothing", p.Release.Number)
		}
	}
}

// storedReleases returns what a failover must keep of the releases.
func storedReleases(c *Core) string {
	all := c.Releases("")
	for _, r := range all {
		if r.Failure != nil {
			r.Failure.Running = ""
		}
	}
	return string(state.Encode(all)) + imagesOf(c.releases.Specs())
}

// TestRandomReleases plays good and bad releases, which overtake each other, while leaders die before and after they save. Each image
// has the number of its file in its tag, so the test knows from the tasks alone what has started:
//
//   - No migration runs twice, and none runs after a user's rollback.
//   - Unless a user has asked, an older image never starts on the database's data, and no release goes back whose migration has run.
//   - When a release has gone back or was rolled back, exactly the tasks of the current release run.
//   - The volume stays.
func TestRandomReleases(t *testing.T) {
	testenv.Costly(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { playReleases(t, rand.New(rand.NewPCG(uint64(seed), 1))) })
	}
}

// releaseFile has the image of each service.
type releaseFile map[string]string

// next returns a file in which some images have a new tag.
func (f releaseFile) next(r *rand.Rand, tag int) releaseFile {
	next := maps.Clone(f)
	for _, name := range []string{"web", "worker", "extra", "db", "migrate"} {
		switch n := r.IntN(10); {
		case name == "migrate" && n < 2:
			next[name] = fmt.Sprintf("%s:%03d", pick(r, "exit", "exit", "exit", "crash", "absent"), tag)
		case name == "extra" && n < 3:
			delete(next, name)
		case name == "db" && n < 2, name != "migrate" && name != "db" && n < 6:
			next[name] = fmt.Sprintf("%s:%03d", pick(r, "ok", "ok", "ok", "ok", "ok", "ok", "ok", "ok", "crash", "late", "absent"), tag)
		}
	}
	return next
}

func (f releaseFile) String() string {
	keys := map[string]string{"web": "replicas=2 after=migrate:completed", "worker": "order=stop-first", "db": "volume=data", "migrate": "job"}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		all = append(all, name+" "+keys[name]+" image="+f[name])
	}
	return "up prune " + strings.Join(all, " , ")
}

func playReleases(t *testing.T, r *rand.Rand) {
	w := newWorld(t, time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))
	w.traced = []string{"releases"}
	do := func(line string) {
		w.print("> %s", line)
		w.play(strings.Fields(line))
		w.pass(0)
		w.checkReleases()
	}
	current := func() api.Release { return *w.core.Projects(w.now, "p", "")[0].Release }
	files, migrated, onData := map[uint64]releaseFile{}, map[string]bool{}, ""
	w.onStart = func(p *process) {
		image := p.Spec.Task.Image.Name
		_, tag, _ := strings.Cut(image, ":")
		if p.Spec.Name == "migrate" && migrated[image] || p.Spec.Name == "db" && tag < onData {
			w.fatalf("%s starts with the image %s", p.name(), image)
		}
		migrated[image] = migrated[image] || p.Spec.Name == "migrate"
		if p.Spec.Name == "db" {
			onData = tag
		}
	}
	do("agents a b")
	files[1] = releaseFile{"web": "ok:000", "worker": "ok:000", "db": "ok:000", "migrate": "exit:000"}
	do(files[1].String())
	do("pass 11m")
	w.crash = func() bool { return r.IntN(25) == 0 }
	for tag := 1; tag <= 25; tag++ {
		before := current()
		if r.IntN(4) == 0 || before.Failure != nil {
			do("pass 2s") // Tasks that are launched already may start.
			do("rollback")
			onData = ""
		} else {
			file := files[before.Number].next(r, tag)
			do(file.String())
			if now := current(); files[now.Number] == nil {
				files[now.Number] = file
			}
		}
		wait := pick(r, "0s", "1s", "3s", "7s", "40s", "30m", "30m", "30m")
		do("pass " + wait)
		for _, one := range w.core.Releases("p") {
			image := files[one.Number]["migrate"]
			if one.Outcome == api.RolledBack && slices.Contains(one.Changed, "migrate") && migrated[image] {
				w.fatalf("release %d has gone back, although its migration %s has run", one.Number, image)
			}
		}
		if now := current(); wait == "30m" && now.Outcome == api.Succeeded {
			w.checkRuns(files[now.Number])
		}
	}
	w.checkAllIsSaved()
	if w.created["data"] != 1 || !w.core.HasVolume("data") {
		w.fatalf("the volume is gone")
	}
}

// checkRuns fails unless the project has the services of a file, and only tasks with its images.
func (w *world) checkRuns(file releaseFile) {
	has := releaseFile{}
	for _, s := range w.core.Projects(w.now, "p", "")[0].Services {
		has[s.Name] = s.Image
	}
	other := slices.ContainsFunc(w.tasks, func(p *process) bool { return p.Spec.Task.Image.Name != file[p.Spec.Name] })
	if other || !maps.Equal(has, file) {
		w.fatalf("the project has\n%s\nbut its release has\n%s", has, file)
	}
}
