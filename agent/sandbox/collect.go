package sandbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unique"

	"mezzo/agent/sandbox/results"
	"mezzo/internal/clock"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// Collector removes the unused sandboxes below a work_dir: after a fixed time, or earlier if the disk is short of space. See
// docs/design/isolation.md#old-sandboxes.
//
// Its first collection lists all sandboxes. From then on, it learns of new ones from Use and Release, and reads an old one only to
// measure it once, or to remove it.
type Collector struct {
	workDir    string
	hasProject func(path string) bool // may be nil

	mu       sync.Mutex       // guards the next three fields
	inUse    map[string]bool  // by their paths below workDir, as all paths here
	released map[string]int64 // the sandboxes that the next collection adds to all, each with a time before which it has not ended
	checked  time.Time        // of the latest call of Release

	// Only Collect uses the fields below.
	listed      bool     // it has listed the work_dir
	all         index    // the unused sandboxes
	withProject index    // copies of those that have a project ID of their own, without sizes
	leftovers   []string // sandboxes that were moved away, and whose files could not be deleted yet
}

// NewCollector returns the Collector of a work_dir. hasProject reports whether the sandbox at a path has a project ID of its own. It
// is nil if the disk has no project quotas.
func NewCollector(workDir string, hasProject func(path string) bool) *Collector {
	return &Collector{workDir: workDir, hasProject: hasProject, inUse: map[string]bool{}, released: map[string]int64{}}
}

// Use must be called before a sandbox is created. dir is its path below the work_dir. Any goroutine may call Use.
func (g *Collector) Use(dir string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inUse[dir] = true
}

// Release tells the Collector that only these sandboxes are in use now, by their paths below the work_dir. The Collector keeps the map.
// Call Release before each Collect, and never during one.
func (g *Collector) Release(inUse map[string]bool, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for dir := range g.inUse {
		if !inUse[dir] {
			g.released[dir] = max(0, g.checked.Unix()) * int64(time.Second)
		}
	}
	g.inUse, g.checked = inUse, now
}

func (g *Collector) isInUse(dir string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inUse[dir]
}

// Rules say which sandboxes one call of Collect removes.
type Rules struct {
	Now    time.Time     // ages count up to this time
	Clock  clock.Watch   // no sandbox is removed for its age until it has settled
	MaxAge time.Duration // how long a sandbox stays after its end, unless its seal promises more

	Free func() tenantfs.Use // measures the free space of the disk
	Want func() tenantfs.Use // the disk is short of space while less is free; a new reservation changes both
	// Low is the free space below which tasks suffer. Above it, results stay unless their removal can reach Want. Below it, they stay
	// unless their removal can reach Low, or IsLasting says that the shortage has not passed by itself.
	Low       tenantfs.Use
	IsLasting bool
	// NeededBytes is the free space at which a waiting task's disk size fits, or 0. Sandboxes go for it only if that is enough.
	NeededBytes int64
	// Held has what each principal uses without a reservation, in running tasks and volumes. With project quotas, that includes its
	// unused sandboxes. No other tenant loses a sandbox for it, unless that tenant has as much.
	Held map[string]tenantfs.Use
	// Spent has the principals that have used up their share of the disk, each with the free space at which it can go on.
	Spent map[string]tenantfs.Use
	// Spared is a small amount of a tenant's sandboxes. The tenant keeps that much if it is in Spent. It also keeps that much of its
	// failed attempts while another tenant has more results.
	Spared tenantfs.Use
	// FreeCaches removes what can be fetched again, until enough returns true. Collect calls it before it removes a sandbox for space.
	FreeCaches func(enough func() bool)
	// BeforeResults is like FreeCaches, for what is costly to fetch again. Collect calls it once, before it removes a result for
	// space. It may be nil.
	BeforeResults func(enough func() bool)

	// MissingProjects is the number of project IDs to free. KeepWithProject sandboxes with an ID stay even so: a tenant can take all IDs
	// with volumes, or with the tasks of its task groups, and other tenants must not lose all their sandboxes for that.
	MissingProjects, KeepWithProject int
	// ShareProject moves a result into the common project of its tenant, and reports whether that has freed the result's own project ID.
	// The result then stays. tenant is the first 16 bytes of the SHA-256 hash of its principal. ShareProject may be nil.
	ShareProject func(path, tenant string) bool
}

// sparedProjects is like Rules.Spared, for project IDs.
const sparedProjects = 50

// Collected summarizes one call of Collect.
type Collected struct {
	Removed int  // sandboxes that were removed
	Early   int  // those among them that were results, and younger than Rules.MaxAge
	Failed  int  // sandboxes that could not be removed
	Pending int  // unused sandboxes that are left
	Short   bool // less than Rules.Want is free, and no further sandbox may be removed
	Patient bool // results have stayed only because Rules.IsLasting was not set
}

// collection is one call of Collect.
type collection struct {
	*Collector
	Rules
	Collected
	ctx      context.Context
	root     *os.Root                // the work_dir
	running  map[string]tenantfs.Use // Rules.Held by tenant, without unused sandboxes; nil until it is needed
	problems []error
}

// Collect removes the sandboxes that are due, along with parent directories that become empty. Calls must not overlap.
//
// Errors: one for each sandbox that could not be removed, joined. A failure does not stop the collection, and the next one tries again.
func (g *Collector) Collect(ctx context.Context, r Rules) (Collected, error) {
	root, err := os.OpenRoot(g.workDir)
	if err != nil {
		return Collected{}, fmt.Errorf("collect sandboxes: %w", err)
	}
	defer root.Close()
	c := &collection{Collector: g, Rules: r, ctx: ctx, root: root}
	c.addNew()
	leftovers := g.leftovers
	g.leftovers = nil
	for _, dir := range leftovers {
		c.deleteFiles(dir)
	}
	c.expire()
	for principal, want := range r.Spent {
		c.freeShare(string(principalKey(principal)), want)
	}
	c.Short = !c.freeUntil(r.Want, c.nextOfAll)
	c.freeForLaunch()
	c.freeProjects()
	c.Pending = g.all.len()
	return c.Collected, errors.Join(c.problems...)
}

// addNew adds the sandboxes that were released. In the first collection, it also adds all others that are not in use.
func (c *collection) addNew() {
	c.mu.Lock()
	released := c.released
	c.released = map[string]int64{}
	c.mu.Unlock()
	if !c.listed {
		c.list(released)
	}
	for dir, earliest := range released {
		if s := c.read(dir); s != nil {
			s.ended = max(s.ended, earliest) // NoteEnd may still be to come
			c.add(tenantOf(c.workDir, dir), s)
		}
	}
}

// list adds the sandboxes on the disk that are neither in use nor released. After an error, the next collection lists them again.
func (c *collection) list(released map[string]int64) {
	c.all, c.withProject, c.leftovers, c.listed = index{}, index{}, nil, true
	framework, tenant := "", ""
	visit := func(dir string) {
		_, isReleased := released[dir]
		if strings.HasPrefix(filepath.Base(dir), removedPrefix) {
			c.leftovers = append(c.leftovers, dir)
			return
		}
		if isReleased || c.isInUse(dir) {
			return
		}
		if next := frameworkDir(dir); next != framework {
			framework, tenant = next, tenantOf(c.workDir, dir)
		}
		if s := c.read(dir); s != nil {
			c.add(tenant, s)
		}
	}
	for _, layout := range layouts {
		if err := walk(c.ctx, c.workDir, "", strings.Split(layout, "/"), visit); err != nil {
			c.listed = false
			c.problems = append(c.problems, fmt.Errorf("list the sandboxes: %w", err))
		}
	}
}

// read returns what the disk stores about a sandbox, or nil if it does not exist.
func (c *collection) read(dir string) *unused {
	path := filepath.Join(c.workDir, dir)
	ended, exists := endOf(path)
	if !exists {
		return nil
	}
	prefix := ""
	if framework := frameworkDir(dir); framework != "" {
		prefix = framework + "/executors/"
	}
	s := &unused{prefix: unique.Make(prefix), rest: strings.Clone(dir[len(prefix):]), ended: c.Clock.Date(c.Now, ended).UnixNano()}
	if keepFor, sealed := results.ReadSeal(path); sealed && prefix != "" {
		s.kind, s.keepFor = result, uint32(keepFor/time.Second)
	}
	s.hasProject = c.hasProject != nil && c.hasProject(path)
	return s
}

func (c *collection) add(tenant string, s *unused) {
	c.all.add(tenant, s)
	if s.hasProject {
		c.withProject.add(tenant, new(*s))
	}
}

func (c *collection) forget(tenant string, s *unused) {
	c.all.delete(tenant, s)
	c.withProject.delete(tenant, s)
}

// expire removes the sandboxes that are older than MaxAge.
func (c *collection) expire() {
	if !c.Clock.Settled(c.Now) {
		return
	}
	cutoff := c.Clock.Cutoff(c.Now, c.MaxAge).UnixNano()
	for tenant, own := range maps.Clone(c.all) {
		for k := range own {
			for s, found := own[k].Max(); found && c.isPostdated(s); s, found = own[k].Max() {
				c.forget(tenant, s)
				s.ended = c.Clock.Date(c.Now, time.Unix(0, s.ended)).UnixNano()
				c.add(tenant, s)
			}
			var due []*unused
			own[k].Scan(func(s *unused) bool {
				if s.ended < c.cutoffFor(s) {
					due = append(due, s)
				}
				return s.ended < cutoff
			})
			for i := 0; i < len(due) && c.ctx.Err() == nil; i++ {
				c.remove(tenant, due[i], c.cutoffFor(due[i]))
			}
		}
	}
}

// cutoffFor returns the time, in Unix nanoseconds, before which a sandbox must have ended to be too old. A result stays until the date
// that the queue has shown, even if MaxAge is lower by now.
func (c *collection) cutoffFor(s *unused) int64 {
	return c.Clock.Cutoff(c.Now, max(c.MaxAge, time.Duration(s.keepFor)*time.Second)).UnixNano()
}

// isPostdated reports whether a sandbox has ended while the clock was far ahead.
func (c *collection) isPostdated(s *unused) bool {
	return c.Clock.Date(c.Now, time.Unix(0, s.ended)).UnixNano() < s.ended
}

// freeShare removes sandboxes of a tenant that has used up its share, until want is free. The kernel counts them towards that share,
// and the tenant can't delete them.
func (c *collection) freeShare(tenant string, want tenantfs.Use) {
	next := func(tenantfs.Use) (string, *unused) {
		own := c.all[tenant]
		if own == nil || covers(c.Spared, c.measure(own)) {
			return "", nil
		}
		return tenant, c.all.oldest(tenant)
	}
	if _, s := next(want); s != nil { // or each collection would empty the caches for a tenant that has large volumes
		c.freeUntil(func() tenantfs.Use { return want }, next)
	}
}

// freeForLaunch frees Rules.NeededBytes. Any tenant can ask for a size that never fits, which must not cost others their sandboxes.
func (c *collection) freeForLaunch() {
	if c.NeededBytes == 0 {
		return
	}
	c.freeUntil(func() tenantfs.Use { return tenantfs.Use{Bytes: c.NeededBytes} }, func(missing tenantfs.Use) (string, *unused) {
		if c.measureAll(c.all).Bytes < missing.Bytes {
			return "", nil
		}
		return c.nextOfAll(missing)
	})
}

// nextOfAll returns the sandbox to remove for a disk that lacks an amount of space, or nil.
func (c *collection) nextOfAll(missing tenantfs.Use) (tenant string, s *unused) {
	if len(c.all) > 1 || len(c.Held) > 0 { // sizes matter only between tenants
		c.measureAll(c.all)
	}
	if c.running == nil {
		c.running = make(map[string]tenantfs.Use)
		for principal, use := range c.Held {
			tenant := string(principalKey(principal))
			if own := c.all[tenant]; own != nil && c.hasProject != nil {
				use = minus(use, c.measure(own))
			}
			c.running[tenant] = use
		}
	}
	amount := func(u tenantfs.Use) int64 { return u.Bytes }
	if missing.Bytes <= 0 {
		amount = func(u tenantfs.Use) int64 { return u.Files }
	}
	running := make(map[string]int64)
	for tenant, use := range c.running {
		running[tenant] = max(0, amount(use))
	}
	weight := func(l *list) int64 { return amount(l.size) }
	liable := c.all.liable(weight, running, amount(missing))
	tenant, s = liable.next(weight, amount(c.Spared))
	if s != nil && s.kind == result && !c.isWorthResults(liable, amount, missing) {
		return "", nil
	}
	return tenant, s
}

// isWorthResults reports whether a disk that lacks some space gains enough from the removal of the liable sandboxes. A result is the only
// copy of a user's data. amount selects what is short, bytes or files.
func (c *collection) isWorthResults(liable index, amount func(tenantfs.Use) int64, missing tenantfs.Use) bool {
	free := c.Free()
	if covers(free, c.Low) {
		return amount(c.measureAll(liable)) >= amount(missing)
	}
	c.Patient = !c.IsLasting && !covers(free.Plus(c.measureAll(liable)), c.Low)
	return !c.Patient
}

// measureAll returns the size of the sandboxes in an index.
func (c *collection) measureAll(x index) (sum tenantfs.Use) {
	for _, own := range x {
		sum = sum.Plus(c.measure(own))
	}
	return sum
}

// measure returns the size of a tenant's unused sandboxes.
func (c *collection) measure(own *[kinds]list) tenantfs.Use {
	for k := range own {
		own[k].measure(c.sizeOf)
	}
	return own[other].size.Plus(own[result].size)
}

func (c *collection) sizeOf(s *unused) (use tenantfs.Use) {
	if c.ctx.Err() == nil {
		_ = tenantfs.Measure(c.ctx, filepath.Join(c.workDir, s.dir()), &use) // a part is better than nothing
	}
	return use
}

// freeUntil removes caches, and then the sandboxes that next chooses, until want is free. It reports whether it has reached that.
func (c *collection) freeUntil(want func() tenantfs.Use, next func(missing tenantfs.Use) (tenant string, s *unused)) bool {
	if covers(c.Free(), want()) {
		return true
	}
	missing := func() tenantfs.Use {
		diskspace.Settle(c.workDir) // or the disk may still count deleted files
		return minus(want(), c.Free())
	}
	enough := func() bool { return covers(tenantfs.Use{}, missing()) }
	c.FreeCaches(enough)
	for lack := missing(); !covers(tenantfs.Use{}, lack); {
		tenant, s := next(lack)
		if s == nil || c.ctx.Err() != nil {
			return enough()
		}
		if s.kind == result && c.BeforeResults != nil {
			c.BeforeResults(enough)
			c.BeforeResults, lack = nil, missing()
			continue
		}
		size := c.sizeOf(s)
		if c.remove(tenant, s, anyEnd) {
			lack = minus(lack, size)
		}
		if covers(tenantfs.Use{}, lack) || covers(c.Free(), want()) { // A sync for each small sandbox would take too long.
			lack = missing()
		}
	}
	return true
}

func covers(a, b tenantfs.Use) bool { return a.Bytes >= b.Bytes && a.Files >= b.Files }

func minus(a, b tenantfs.Use) tenantfs.Use {
	return tenantfs.Use{Bytes: a.Bytes - b.Bytes, Files: a.Files - b.Files}
}

// freeProjects takes project IDs from sandboxes until enough are free. It removes a result only if that keeps its ID.
func (c *collection) freeProjects() {
	for c.MissingProjects > 0 && c.withProject.len() > c.KeepWithProject && c.ctx.Err() == nil {
		tenant, s := c.withProject.next(func(l *list) int64 { return int64(l.Len()) }, sparedProjects)
		if s.kind == result && c.ShareProject != nil && c.ShareProject(filepath.Join(c.workDir, s.dir()), tenant) {
			c.withProject.delete(tenant, s)
			c.MissingProjects--
			continue
		}
		c.remove(tenant, s, anyEnd)
	}
}

// anyEnd makes remove ignore the age of a sandbox.
const anyEnd = math.MaxInt64

// remove reads a sandbox again, removes it, and reports whether it did. If the disk shows that the sandbox has another kind, or has not
// ended before cutoff, remove only corrects the index.
func (c *collection) remove(tenant string, s *unused, cutoff int64) bool {
	c.forget(tenant, s)
	dir := s.dir()
	current := c.read(dir)
	if current == nil { // an operator has deleted it
		results.Forget(filepath.Join(c.workDir, dir))
		prune(c.root, dir)
		return false
	}
	if current.kind > s.kind || current.ended >= cutoff {
		c.add(tenant, current)
		return false
	}
	moved, err := c.moveUnlessInUse(dir)
	if err != nil {
		c.fail(err)
	}
	if moved == "" {
		return false
	}
	if s.kind == result && s.ended >= c.cutoffFor(s) {
		c.Early++
	}
	if s.hasProject {
		c.MissingProjects--
	}
	c.deleteFiles(moved)
	return true
}

// moveUnlessInUse calls moveAway, and returns the new path. It returns "" if the sandbox is in use again, as that of a standalone
// container can be, or after an error. The sandbox comes back into the index with a later collection.
func (c *collection) moveUnlessInUse(dir string) (string, error) {
	parents.Lock() // so that nobody creates the sandbox again meanwhile
	defer parents.Unlock()
	if c.isInUse(dir) {
		return "", nil
	}
	moved, err := moveAway(c.root, dir)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.released[dir] = 0
		return "", err
	}
	return moved, nil
}

// deleteFiles deletes a sandbox that was moved away.
func (c *collection) deleteFiles(moved string) {
	results.Forget(filepath.Join(c.workDir, filepath.Dir(moved), strings.TrimPrefix(filepath.Base(moved), removedPrefix)))
	if err := tenantfs.RemoveAllIn(c.root, moved); err != nil {
		c.leftovers = append(c.leftovers, moved)
		c.fail(err)
		return
	}
	c.Removed++
	prune(c.root, moved)
}

func (c *collection) fail(err error) {
	c.Failed++
	c.problems = append(c.problems, err)
}
