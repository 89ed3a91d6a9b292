package snapshots

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// The keys of the Controller's records. Each record is the JSON of the exported fields of its type:
//
//	protect/default               the team's policy
//	protect/rule/KEY              a policy from a file
//	protect/told/PROJECT          see Controller.MarkTold
//	protect/search                the progress of the search after a restore
//	protect/book/VOLUME           a catalog
//	protect/snapshot/VOLUME/ID    an entry
//	protect/step/ID
const (
	// Prefix begins the key of each record.
	Prefix        = "protect/"
	defaultKey    = Prefix + "default"
	catalogPrefix = Prefix + "book/" // the stored name of catalogs
)

// Controller manages the snapshot policies and catalogs of one team. The caller reports commands, step results
// and changes of the cluster, and then calls Flush, which starts the steps that are due. A Controller is not
// safe for concurrent use.
type Controller struct {
	cluster   Cluster // the rest of the scheduler
	paused    bool    // the masters were restored from a backup, and `mezzo admin backup resume` has not run yet
	suspended bool    // see Suspend
	bucket    string  // see SetBucket
	// lastRestore is when the pause after the latest restore of the masters ended. It is zero if they were
	// never restored.
	lastRestore time.Time
	// Unsurveyed explains why the masters don't know which volumes have snapshots in some store, or is empty.
	// The shell (the code that does the scheduler's I/O) sets it while it plans a request, and package claims
	// reads it.
	Unsurveyed string

	defaultEnabled bool            // see EnableDefault
	told           map[string]bool // by project; see MarkTold

	fallback *spec.SnapshotPolicy // the team's default policy, or nil; if it is off, the team gets no default snapshots
	// rules contains the policies that come from project files.
	rules    ruleSet
	catalogs map[string]*catalog  // by the volume's own name
	entries  int                  // the total number of entries in all catalogs
	steps    map[string]*step     // the running steps, by ID
	holds    map[string][]string  // the names of the held volumes, by owner; see Hold
	crowded  map[string]*crowding // the agents that want snapshots deleted, by ID; see SetExcess
	search   *search              // nil unless some catalogs take part in the search after a restore

	seen    *clusterView // caches the result of view; nil if it must be rebuilt
	changed bool         // the cluster has changed since the last sync pass
	synced  time.Time    // when the last sync pass ran; zero makes the next Flush run one
	wake    time.Time    // when the next sync pass is due; zero: never
	resumed bool         // the steps that the previous leader saved have been started again
}

// New returns a Controller that continues from the stored records. It ignores keys that don't begin with
// Prefix. paused is set if the masters were restored from a backup and have not been resumed; no step starts
// then. lastRestore is when the latest such pause ended, or zero.
//
// Errors: errs.Corrupt.
func New(cluster Cluster, records map[string][]byte, paused bool, lastRestore time.Time) (*Controller, error) {
	c := &Controller{
		cluster: cluster, paused: paused, lastRestore: lastRestore, rules: ruleSet{byKey: map[string]*rule{}},
		catalogs: map[string]*catalog{}, steps: map[string]*step{}, holds: map[string][]string{}, told: map[string]bool{},
	}
	for _, key := range sorted.Keys(records) { // catalogs come before their entries and steps
		if path, ok := strings.CutPrefix(key, Prefix); ok {
			if err := c.load(path, records[key]); err != nil {
				return nil, fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
			}
		}
	}
	for _, cat := range c.catalogs {
		cat.convert()
		cat.recallForks()
	}
	return c, nil
}

// load decodes one record. path is its key without Prefix.
func (c *Controller) load(path string, data []byte) error {
	kind, name, _ := strings.Cut(path, "/")
	switch kind {
	case "default":
		return json.Unmarshal(data, &c.fallback)
	case "told":
		c.told[name] = true
	case "search":
		return json.Unmarshal(data, &c.search)
	case "rule":
		r := &rule{}
		c.rules.put(name, r)
		return json.Unmarshal(data, r)
	case "book":
		c.catalogs[name] = &catalog{controller: c, name: name}
		return json.Unmarshal(data, c.catalogs[name])
	case "snapshot":
		volume, _, _ := strings.Cut(name, "/")
		cat, e := c.catalogs[volume], &entry{}
		if err := json.Unmarshal(data, e); err != nil || cat == nil || cat.repository(e.Store) == nil {
			return cmp.Or(err, fmt.Errorf("its repository: %w", errs.NotFound))
		}
		cat.entries = append(cat.entries, e)
		c.entries++
	case "step":
		s := &step{id: name}
		if err := json.Unmarshal(data, s); err != nil {
			return err
		}
		for _, r := range s.Step.Repositories() {
			if c.catalogs[r.Volume] == nil {
				return fmt.Errorf("its volume: %w", errs.NotFound)
			}
			c.catalogs[r.Volume].step = s
		}
		c.steps[name] = s
	}
	return nil
}

// SetBucket sets where new snapshots go: to the bucket s3, written as "s3://BUCKET/PREFIX", or to the disks of
// agents if s3 is empty. Existing snapshots stay where they are.
func (c *Controller) SetBucket(s3 string) {
	c.bucket = s3
	c.Changed()
}

// Bucket returns the argument of SetBucket.
func (c *Controller) Bucket() string { return c.bucket }

// Suspend makes Flush do nothing from now on, so that no step starts. It is meant for the copy of a Controller
// that a dry run uses.
func (c *Controller) Suspend() { c.suspended = true }

// Changed tells the Controller that the Facts may have changed. Flush then runs a sync pass, but no sooner than
// syncInterval after the previous one.
func (c *Controller) Changed() {
	c.seen = nil
	c.changed = true
}

// hurry makes the next Flush run a sync pass with fresh Facts, without waiting for syncInterval.
func (c *Controller) hurry() {
	c.seen = nil
	c.synced = time.Time{}
}

// Hold cancels the running steps of the named volumes, and suspends their snapshots, retention and deletions
// until Release is called with the same owner. A transfer uses it so that the snapshot which it is reading
// can't be deleted. Hold replaces the owner's previous hold. Holds are not stored, so the owner must repeat
// them for a new Controller.
func (c *Controller) Hold(owner string, names ...string) {
	if slices.Equal(c.holds[owner], names) {
		return
	}
	c.holds[owner] = slices.Clone(names)
	for _, name := range names {
		if cat := c.catalogs[name]; cat != nil && cat.step != nil {
			c.cancel(cat.step)
		}
	}
	c.hurry()
}

// Release ends the hold of an owner, if there is one.
func (c *Controller) Release(owner string) {
	if _, ok := c.holds[owner]; ok {
		delete(c.holds, owner)
		c.hurry()
	}
}

// Soon makes a volume's next scheduled snapshot due now, and ends any backoff after a failure. A volume without
// a schedule gets no snapshot from it.
func (c *Controller) Soon(volume string) {
	if cat := c.catalogs[volume]; cat != nil {
		cat.Soon = true
		cat.Trouble.Retry = time.Time{}
		cat.save()
		c.hurry()
	}
}

// Retry ends the backoff after failed snapshots for the volumes of a project, or for all volumes if project is
// empty. Call it when a user may have fixed a hook or a policy.
func (c *Controller) Retry(project string) {
	for name, cat := range c.catalogs {
		if cat.Trouble.Retry.IsZero() {
			continue
		}
		v := c.view().volumes[name]
		if v.byDefault() && cat.Trouble.Failure != volumes.HookFailed { // Each deployment would repeat a long pause or upload.
			continue
		}
		if v != nil && (project == "" || v.Project == project) {
			cat.Trouble.Retry = time.Time{}
			c.synced = time.Time{}
		}
	}
}

// MarkDamaged records that a snapshot could not be read, for example by a restore. Newest then skips that
// snapshot. An unknown snapshot is ignored.
func (c *Controller) MarkDamaged(volume, id, why string) {
	if cat := c.catalogs[volume]; cat != nil && cat.entry(id) != nil {
		cat.markDamaged(cat.entry(id), why)
		c.hurry()
	}
}

// Footprint estimates the bytes of memory that the catalogs and rules take.
func (c *Controller) Footprint() int64 {
	const each = 400
	return each * int64(c.entries+len(c.catalogs)+len(c.rules.byKey))
}

// Owned returns the sorted names of the volumes that have snapshots, including removed volumes and snapshots
// that are still being deleted.
func (c *Controller) Owned() []string {
	return slices.DeleteFunc(sorted.Keys(c.catalogs), func(name string) bool { return len(c.catalogs[name].entries) == 0 })
}

// Forget deletes all of the Controller's records. Call it only for a team that has neither volumes nor
// snapshots.
func (c *Controller) Forget() {
	c.setDefault(nil)
	c.setSearch(nil)
	c.dropTold()
	for _, key := range sorted.Keys(c.rules.byKey) {
		c.setRule(key, nil)
	}
	for _, name := range sorted.Keys(c.catalogs) {
		c.catalogs[name].drop()
	}
}

// clusterView is one reading of the Facts, with indexes and with each volume's policy and group worked out.
type clusterView struct {
	// volumes contains the team's volumes, by own name.
	volumes map[string]*volume
	names   []string          // the keys of volumes, sorted
	agents  []Agent           // sorted by ID
	byStore map[string]*Agent // the agents, by the key of their store
	byDisk  map[string]*Agent // the agents that report a disk ID, by that ID
	held    map[string]bool   // the names of the volumes that are held; see Hold
	ruled   map[*rule]bool    // the rules that match a volume

	clockUnsettled bool  // see Facts
	memoryBytes    int64 // see Facts
}

// volume is a Volume together with the policy that applies to it.
type volume struct {
	Volume
	policy *spec.SnapshotPolicy // nil if no policy applies
	// source says where policy comes from.
	source api.PolicySource
	// group contains the volumes that are snapshotted at the same instant as this volume, including itself,
	// sorted by name. In a group of more than one volume, all have data and are on the same agent.
	group []*volume
}

// scheduled reports whether the volume gets snapshots on a schedule. v may be nil.
func (v *volume) scheduled() bool { return v != nil && isOn(v.policy) }

// active reports whether the volume has both a schedule and data. v may be nil.
func (v *volume) active() bool { return v.scheduled() && v.HasData }

// view returns the current clusterView. It reads the Facts again only if c.seen was cleared.
func (c *Controller) view() *clusterView {
	if c.seen != nil {
		return c.seen
	}
	facts := c.cluster.Facts()
	s := &clusterView{
		volumes: make(map[string]*volume, len(facts.Volumes)), agents: facts.Agents, byStore: make(map[string]*Agent, len(facts.Agents)),
		byDisk: make(map[string]*Agent, len(facts.Agents)), held: map[string]bool{}, ruled: map[*rule]bool{},
		clockUnsettled: facts.ClockUnsettled, memoryBytes: facts.MemoryBytes,
	}
	for i := range s.agents {
		a := &s.agents[i]
		if key := keyOf(a.Store()); s.byStore[key] == nil || a.Answers {
			s.byStore[key] = a
		}
		if a.Disk != "" && (s.byDisk[a.Disk] == nil || a.Answers) {
			s.byDisk[a.Disk] = a
		}
	}
	for _, f := range facts.Volumes {
		v := &volume{Volume: f}
		v.policy, v.source = c.Policy(f.Name)
		s.volumes[f.Name] = v
		s.names = append(s.names, f.Name)
		s.ruled[c.rules.match(c.cluster.CurrentName(f.Name))] = true
	}
	for _, names := range c.holds {
		for _, name := range names {
			s.held[name] = true
		}
	}
	s.group(facts.Together, c.catalogs)
	for _, v := range s.volumes {
		if v.policy == nil {
			v.policy, v.source = c.lastResort()
		}
	}
	c.seen = s
	return s
}

// group partitions the volumes into groups, by union-find: volumes that one task mounts belong together, and so
// do, transitively, the volumes of tasks that share a volume. A volume without data, or whose snapshots are
// turned off, stays alone. A volume without a policy inherits the most frequent schedule of its group.
func (s *clusterView) group(together [][]string, catalogs map[string]*catalog) {
	parent := map[*volume]*volume{}
	root := func(v *volume) *volume {
		for parent[v] != nil {
			if above := parent[parent[v]]; above != nil {
				parent[v] = above
			}
			v = parent[v]
		}
		return v
	}
	for _, names := range together {
		var first *volume
		for _, name := range names {
			v := s.volumes[name]
			if v == nil || !v.HasData || isOff(v.policy) {
				continue
			}
			first = cmp.Or(first, v)
			if x, y := root(first), root(v); x != y && x.Home.Is(y.Home) {
				parent[y] = x
			}
		}
	}
	leader := map[*volume]*spec.SnapshotPolicy{} // for each root: the most frequent policy of its group
	for _, name := range s.names {
		v := s.volumes[name]
		r := root(v)
		r.group = append(r.group, v)
		if v.scheduled() && (leader[r] == nil || v.policy.Every < leader[r].Every) {
			leader[r] = v.policy
		}
	}
	for _, v := range s.volumes {
		r := root(v)
		v.group = r.group
		if p := leader[r]; v.policy == nil && p != nil {
			// Failover is not inherited: it loses writes, so each volume must opt in.
			v.policy, v.source = &spec.SnapshotPolicy{Every: p.Every, Keep: p.Keep, MaxPause: p.MaxPause}, api.FromTask
			// Mounting a volume needs no permission to delete snapshots, so it must not shorten retention.
			if cat := catalogs[v.Name]; cat != nil && cat.Keep != "" && cat.shortenedBy(p.Keep, cat.Every) {
				v.policy.Keep = cat.Keep
			}
		}
	}
}
