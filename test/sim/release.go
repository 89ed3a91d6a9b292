package sim

// This file has the releases of the project "site", and judges them by the programs that run. It knows no versions and no rollouts.
//
// A build is one image of one service, and its quality says how its program behaves. Each request of the user has a serial number,
// and wishes for some builds. The cluster may take a service back to a build with an earlier wish, but not across a change of data:
//
//	request 1   front:1  migrate:2
//	request 2   front:3  migrate:4    migrate:4 starts; once front:3 has served, front:1 needs a further request

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
)

// siteProject has the services front, worker and store, and the job migrate, for which the first two wait. Only store has a volume.
const (
	siteProject                                     = "site"
	frontName, workerName, storeName, migrationName = "front", "worker", "store", "migrate"
)

// The qualities of a build.
const (
	good    = "good"
	crashes = "crash"   // its program exits with 1 after a second
	late    = "late"    // likewise, but only after its update has succeeded
	sick    = "sick"    // it never passes its health check
	deaf    = "deaf"    // it never listens on its port
	missing = "missing" // the registry lacks its image
)

// siteDeadline is how long an update of the site may make no progress.
const siteDeadline = 40 * time.Second

// build is one image of a service of the site.
type build struct {
	service, image, quality string   // the tag of the image is the index in site.builds
	options                 []string // those of its step that are no builds

	first, wished int           // the serial numbers of the first and the last request that has wished for it; 0 if none has
	served        time.Duration // when it first had all replicas, or for store first had the data; 0 if never
	changedData   time.Duration // when it first started as a migration, or on the data of another build; 0 if never
	after         []*build      // the migration of each file that has had it; nil for a file without one, and for a rollback

	announced, starts int  // of a migration: how many plans have said that it runs, and how often it has
	succeeded         bool // likewise
}

// deployment is an accepted `mezzo up` that has made a release.
type deployment struct {
	builds    map[string]*build // by service
	serial    int
	succeeded bool // the status has shown that
	// safe is the release that must come back if this one fails, or nil if this one may stay.
	safe *deployment
}

// site is the user who deploys the project, and knows what has become of each build.
type site struct {
	w        *world
	builds   []*build               // by the label labelBuild; the first is nil
	file     map[string]*build      // the last good build of each service, because the user reverts a bad commit at once
	releases map[uint64]*deployment // by number
	newest   uint64                 // the number of the last release
	serial   int                    // of the last request
	amended  int                    // the serial number of the last request that was no `mezzo up`
	onData   *build                 // the last build of store that has started
}

func newSite(w *world) *site {
	return &site{w: w, builds: []*build{nil}, file: map[string]*build{}, releases: map[uint64]*deployment{}}
}

// buildOf returns the build of a task, or nil if it is not one of the site.
func (s *site) buildOf(t *launched) *build { return s.builds[t.number(labelBuild)] }

// withImage returns the build that has an image, or nil.
func (s *site) withImage(image string) *build {
	_, tag, _ := strings.Cut(withoutDigest(image), ":")
	number, _ := strconv.Atoi(tag)
	return s.builds[number]
}

// is reports whether b, which may be nil, has a quality.
func (b *build) is(quality string) bool { return b != nil && b.quality == quality }

func (b *build) isBad() bool { return b != nil && b.quality != good }

func (b *build) spec(number int, hasMigration bool) spec.Service {
	s := spec.Service{Name: b.service, Replicas: 1, Update: spec.Update{Deadline: spec.Duration(siteDeadline)}, Task: spec.Task{
		Image: spec.Image{Name: b.image}, Size: spec.Size{CPUMilli: 100, MemMB: 64, MemLimitMB: 64},
		Labels: map[string]string{labelBuild: strconv.Itoa(number)},
	}}
	if takes := map[string]string{crashes: "1s", late: "20s"}[b.quality]; takes != "" {
		s.Task.Labels[labelTakes], s.Task.Labels[labelExit] = takes, "1"
	}
	if b.quality == sick || slices.Contains(b.options, "check") && b.service != migrationName {
		s.Task.Health = &spec.Health{TCPPort: 80, Interval: spec.Duration(3 * time.Second)}
	}
	if slices.Contains(b.options, "pause") {
		s.Update.OnFailure = spec.Pause
	}
	switch b.service {
	case migrationName:
		s.Job, s.Update, s.Task.Labels[labelTakes] = &spec.Job{}, spec.Update{}, cmp.Or(s.Task.Labels[labelTakes], "3s")
		return s
	case storeName:
		s.Task.Mounts = []spec.Mount{{Kind: spec.VolumeMount, Source: "site_data", Target: "/data"}}
		return s
	case frontName:
		s.Replicas, s.Task.Ports = 2, []spec.Port{{Published: 9090, Target: 80}}
	}
	if slices.Contains(b.options, "stop-first") {
		s.Update.Order = spec.StopFirst
	}
	if hasMigration {
		s.DependsOn = []spec.Dependency{{Service: migrationName, Until: spec.Completed}}
	}
	return s
}

// edit makes the builds that a step names, such as "front=late", and returns the file with them. "worker=none" removes a service.
func (s *site) edit(a arguments) map[string]*build {
	options := slices.DeleteFunc(slices.Clone(a.step[1:]), func(word string) bool { return strings.Contains(word, "=") })
	builds := maps.Clone(s.file)
	for _, word := range a.step[1:] {
		switch name, quality, isBuild := strings.Cut(word, "="); {
		case !isBuild:
		case quality == "none":
			delete(builds, name)
			delete(s.file, name)
		default:
			b := &build{service: name, image: fmt.Sprint(name, ":", len(s.builds)), quality: quality, options: options}
			s.builds, builds[name] = append(s.builds, b), b
			if quality == good {
				s.file[name] = b
			} else {
				s.w.file.blocksDrains = true
			}
		}
	}
	return builds
}

// deploy submits the site's file with new builds. Its options are check, pause and stop-first.
func deploy(w *world, a arguments) {
	s, p := w.site, spec.Project{Name: siteProject}
	d := &deployment{builds: s.edit(a)}
	for _, name := range sorted.Keys(d.builds) {
		b := d.builds[name]
		p.Services = append(p.Services, b.spec(slices.Index(s.builds, b), d.builds[migrationName] != nil))
	}
	if len(p.Services) == 0 {
		return
	}
	if d.builds[storeName] != nil {
		p.Volumes = []spec.Volume{{Name: "site_data"}}
	}
	sub := w.user.seal(p, a)
	sub.Prune = true
	var plan api.Plan
	w.user.add(&request{apply: func(c *core.Core) error {
		if d.serial == 0 {
			d.safe = s.safeFor(d, c)
		}
		answer, err := c.Submit(w.nowOf(c), sub, author)
		if err != nil {
			w.logf("%s is refused: %v", a.step, err)
			return nil
		}
		if answer.Release != 0 { // Otherwise nothing has changed, or an earlier attempt was saved.
			plan = answer
			s.releases[plan.Release], s.newest = d, plan.Release
		}
		s.submitted(d, answer)
		return nil
	}, acknowledged: func() {
		if plan.Release == 0 {
			s.amended = s.serial
		}
	}})
}

// submitted notes the wishes of a file that a leader has accepted.
func (s *site) submitted(d *deployment, plan api.Plan) {
	s.serial++
	d.serial = s.serial
	for _, b := range d.builds {
		b.first, b.wished, b.after = cmp.Or(b.first, s.serial), s.serial, append(b.after, d.builds[migrationName])
	}
	runs := func(c api.Change) bool { return c.Service == migrationName && c.Action != api.Unchanged }
	if b := d.builds[migrationName]; b != nil && slices.ContainsFunc(plan.Changes, runs) {
		b.announced++
	}
}

// safeFor returns deployment.safe for a file that is about to be submitted. It follows the table in docs/guides/releases.md.
func (s *site) safeFor(d *deployment, c *core.Core) *deployment {
	all := c.Projects(s.w.nowOf(c), siteProject, "")
	if len(all) == 0 || all[0].Release == nil || all[0].Release.Outcome != api.Succeeded {
		return nil
	}
	base := s.releases[all[0].Release.Number]
	if base == nil || s.amended > base.serial || hasBad(base.builds) || s.whyNotRunning(all[0], base, "") != "" {
		return nil
	}
	for name, b := range d.builds {
		changesData := name == migrationName || name == storeName
		if b != base.builds[name] && changesData && b.quality != missing || slices.Contains(b.options, "pause") {
			return nil
		}
	}
	return base
}

// mayHaveStarted reports whether d is safe only because the image of its migration or its store is missing, and has met a fault. A
// fault can hide how a launch has ended, and the masters then count it as a start.
func (d *deployment) mayHaveStarted(w *world) bool {
	if d.safe == nil || w.isCalm() {
		return false
	}
	return d.builds[migrationName] != d.safe.builds[migrationName] || d.builds[storeName] != d.safe.builds[storeName]
}

func hasBad(builds map[string]*build) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(builds)), (*build).isBad)
}

// mustFail reports whether the flaw of a build shows during its update.
func mustFail(builds map[string]*build) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(builds)), func(b *build) bool { return b.isBad() && !b.is(late) })
}

// commandSite returns the operation that gives a command for a service of the site, or for the whole if that is "all". A second
// argument is the number of replicas, or of the release.
func commandSite(verb api.Verb) func(*world, arguments) {
	return func(w *world, a arguments) {
		s, cmd := w.site, api.Command{Scope: api.Scope{Project: siteProject, Service: strings.TrimPrefix(a.word(0), "all")}, Verb: verb}
		if verb == api.Scale {
			cmd.Replicas = new(a.number(1))
		} else if len(a.step) > 2 {
			cmd.Release = uint64(a.number(1))
		}
		w.user.try(a.step.String(), func(c *core.Core) error {
			plan, err := c.Command(w.nowOf(c), cmd, author)
			if err != nil {
				return err
			}
			s.serial++
			s.amended = s.serial
			if verb == api.Rollback {
				s.rolledBack(c, plan)
			}
			return nil
		})
	}
}

// rolledBack notes the wishes of a rollback.
func (s *site) rolledBack(c *core.Core, plan api.Plan) {
	for _, change := range plan.Changes {
		if now := c.Spec(siteProject, change.Service); now != nil {
			b := s.withImage(now.Task.Image.Name)
			b.wished = s.serial
			if b.service == migrationName { // It runs no job again, so nothing waits for one.
				b.succeeded = true
			}
			b.after = append(b.after, nil)
		}
	}
	if c.Spec(siteProject, migrationName) == nil || len(plan.Changes) == 1 && plan.Changes[0].Service == migrationName {
		for _, b := range s.builds[1:] {
			b.after = append(b.after, nil)
		}
	}
}

// started checks a program that has just started.
func (s *site) started(t *launched) {
	w, b := s.w, s.buildOf(t)
	if b == nil {
		return
	}
	if b.service == migrationName {
		b.changedData = cmp.Or(b.changedData, w.elapsed)
		if b.starts++; b.starts > b.announced {
			w.fail(RanTwice, "%s is start %d of %s, but only %d plans have said that it runs", t.id, b.starts, b.image, b.announced)
		}
		return
	}
	if b.service != storeName && !slices.ContainsFunc(b.after, func(m *build) bool { return m == nil || m.succeeded }) {
		w.fail(Unmigrated, "%s starts with %s, but %s has not succeeded", t.id, b.image, b.after[0].image)
	}
	s.checkReturn(t, b)
	if b.service == storeName {
		if s.onData != nil && s.onData != b {
			b.changedData = cmp.Or(b.changedData, w.elapsed)
		}
		s.onData, b.served = b, cmp.Or(b.served, w.elapsed)
	}
}

// checkReturn checks that a task does not bring a build back to data that a later request has changed.
func (s *site) checkReturn(t *launched, b *build) {
	before := func(at time.Duration) bool { return at != 0 && at < t.placed }
	later := s.builds[1:]
	successor := slices.IndexFunc(later, func(o *build) bool { return o.service == b.service && o.first > b.wished && before(o.served) })
	change := slices.IndexFunc(later, func(o *build) bool { return o.first > b.wished && before(o.changedData) })
	if successor >= 0 && change >= 0 && later[change].first <= later[successor].first {
		s.w.fail(OldCode, "%s starts with %s, although %s has served, %s has changed data, and no user has asked for that",
			t.id, b.image, later[successor].image, later[change].image)
	}
}

// exited notes the end of a program.
func (s *site) exited(t *launched) {
	if b := s.buildOf(t); b != nil && t.succeeded {
		b.succeeded = true
	}
}

// observe notes which builds the status shows with all replicas, and checks that the success of a release is final.
func (s *site) observe(p api.Project) {
	if r := p.Release; r != nil && r.Outcome == api.Succeeded && s.releases[r.Number] != nil {
		s.releases[r.Number].succeeded = true
	}
	if r := p.FailedRelease; r != nil && s.releases[r.Number] != nil && s.releases[r.Number].succeeded {
		s.w.fail(OldCode, "release %d has failed after its success", r.Number)
	}
	for _, shown := range p.Services {
		if b := s.withImage(shown.Image); shown.State == api.Healthy && shown.Ready > 0 && shown.Rollout.Outcome == api.Succeeded {
			b.served = cmp.Or(b.served, s.w.elapsed)
		}
	}
}

// whyNotRunning returns why the programs that run are not exactly those of a release, or "". The service spared may run
// although the release lacks it.
func (s *site) whyNotRunning(p api.Project, d *deployment, spared string) string {
	want, got := map[string]int{}, map[string]int{}
	for name, b := range d.builds {
		if name != migrationName {
			want[b.image] = b.spec(0, false).Replicas
		}
	}
	for _, c := range s.w.running() {
		if b := s.buildOf(c.task); b != nil && (b.service != spared || d.builds[spared] != nil) {
			got[b.image]++
		}
	}
	if !maps.Equal(want, got) {
		return fmt.Sprintf("release %d is current and has %v, but %v run", p.Release.Number, want, got)
	}
	return ""
}

// whyUnsettled returns why the site is not at rest, or "".
func (s *site) whyUnsettled(t *tenant) string {
	all, newest := t.core.Projects(t.host.now(), siteProject, ""), s.releases[s.newest]
	if newest == nil {
		return ""
	}
	if len(all) == 0 || all[0].Release == nil {
		if s.amended > newest.serial {
			return ""
		}
		return "the site has no release"
	}
	p := all[0]
	current := s.releases[p.Release.Number]
	why := s.whyServicesUnsettled(p)
	switch {
	case p.Release.Outcome == api.InProgress:
		return fmt.Sprintf("release %d has no result", p.Release.Number)
	case why != "", current == nil, s.amended > newest.serial:
		return why
	case current == newest && newest.mayHaveStarted(s.w):
	case mustFail(newest.builds) && newest.safe != nil && current != newest.safe:
		return fmt.Sprintf("release %d is bad and has changed no data, but release %d is current and has %s",
			s.newest, p.Release.Number, p.Release.Outcome)
	case !hasBad(newest.builds) && s.w.isCalm() && (current != newest || p.Release.Outcome != api.Succeeded):
		return fmt.Sprintf("release %d is good and has met no fault, but release %d is current and has %s",
			s.newest, p.Release.Number, p.Release.Outcome)
	}
	if p.Release.Outcome == api.Succeeded && s.amended < current.serial && !hasBad(current.builds) {
		if current != newest { // A new store stays if its release goes back while it may be setting up.
			return s.whyNotRunning(p, current, storeName)
		}
		return s.whyNotRunning(p, current, "")
	}
	return ""
}

// whyServicesUnsettled returns why a service whose build is good neither runs nor shows a failure, or "".
func (s *site) whyServicesUnsettled(p api.Project) string {
	running := s.w.runningByService()
	for _, shown := range p.Services {
		b, tasks := s.withImage(shown.Image), running[siteProject+"/"+shown.Name]
		isOther := func(c *container) bool { return s.buildOf(c.task) != b }
		switch {
		case shown.Rollout.Outcome == api.InProgress, shown.State == api.Removing:
		case shown.IsJob(), b.isBad(), shown.Rollout.Outcome == api.GaveUp:
			continue
		case shown.State == api.Healthy && len(tasks) == shown.Desired && !slices.ContainsFunc(tasks, isOther):
			continue
		}
		return fmt.Sprintf("%s is %s with %s, and has %d of %d tasks (%s)", shown.Name, shown.State, b.image, len(tasks), shown.Desired,
			shown.Message)
	}
	return ""
}
