package snapshots

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/internal/sorted"
)

// The records. Each is the JSON of the exported fields of its type:
//
//	protect/default               the team's policy
//	protect/rule/KEY              a policy from a file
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

// Controller has the policies and the catalogs of one team. It is not safe for concurrent use.
type Controller struct {
	cluster   Cluster // the core
	paused    bool    // the masters were restored from a backup, and the pause after that is not over
	suspended bool    // see Suspend
	bucket    string  // see SetBucket
	// lastRestore is when the pause after the cluster's last restore ended, or zero.
	lastRestore time.Time
	// Unsurveyed says why the masters don't know which volumes a store has. The shell sets it while it makes a plan.
	Unsurveyed string

	fallback *spec.SnapshotPolicy // the team's default, or nil
	rules    ruleSet
	catalogs map[string]*catalog // by the volume's name
	entries  int                 // in all catalogs
	steps    map[string]*step    // those that run, by ID
	holds    map[string][]string // the names of volumes, by owner; see Hold
	search   *search             // nil unless some catalogs take part in the search after a restore

	seen    *clusterView // nil if the cluster has changed since it was made
	changed bool         // the cluster has changed since the last sync pass
	synced  time.Time    // when the last sync pass ran; zero makes the next Flush run one
	wake    time.Time    // when the next sync pass is due; zero: never
	resumed bool         // the steps of the last leader were started again
}

// New returns a Controller with the state of records, of which it reads those with Prefix. paused and lastRestore are as in
// the Controller.
//
// Errors: errs.Corrupt.
func New(cluster Cluster, records map[string][]byte, paused bool, lastRestore time.Time) (*Controller, error) {
	c := &Controller{
		cluster: cluster, paused: paused, lastRestore: lastRestore, rules: ruleSet{byKey: map[string]*rule{}},
		catalogs: map[string]*catalog{}, steps: map[string]*step{}, holds: map[string][]string{},
	}
	for _, key := range sorted.Keys(records) { // catalogs come before their entries and steps
		if path, ok := strings.CutPrefix(key, Prefix); ok {
			if err := c.load(path, records[key]); err != nil {
				return nil, fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
			}
		}
	}
	for _, cat := range c.catalogs {
		cat.recallForks()
	}
	return c, nil
}

func (c *Controller) load(path string, data []byte) error {
	kind, name, _ := strings.Cut(path, "/")
	switch kind {
	case "default":
		return json.Unmarshal(data, &c.fallback)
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

// SetBucket sets where new snapshots go: to "s3://BUCKET/PREFIX", or to other agents if s3 is empty.
func (c *Controller) SetBucket(s3 string) {
	c.bucket = s3
	c.Changed()
}

// Bucket returns the argument of SetBucket.
func (c *Controller) Bucket() string { return c.bucket }

// Suspend makes the Controller start no step from now on, as a copy for a dry run should.
func (c *Controller) Suspend() { c.suspended = true }

// Changed makes the Controller read the Facts again. Call it when they may have changed.
func (c *Controller) Changed() {
	c.seen = nil
	c.changed = true
}

// hurry makes the next Flush run a sync pass.
func (c *Controller) hurry() {
	c.seen = nil
	c.synced = time.Time{}
}

// Hold stops steps, retention and deletions for some volumes, until Release is called for the same owner. It replaces the
// owner's earlier hold. A new Controller has no holds.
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

// Release undoes Hold.
func (c *Controller) Release(owner string) {
	if _, ok := c.holds[owner]; ok {
		delete(c.holds, owner)
		c.hurry()
	}
}

// Soon asks for a snapshot ahead of the schedule, if the volume has a schedule.
func (c *Controller) Soon(volume string) {
	if cat := c.catalogs[volume]; cat != nil {
		cat.Soon = true
		cat.Trouble.Retry = time.Time{}
		cat.save()
		c.hurry()
	}
}

// Retry ends the waits after failed snapshots of a project's volumes, or of all if project is empty. A user may have mended
// their hook or their policy.
func (c *Controller) Retry(project string) {
	for name, cat := range c.catalogs {
		if cat.Trouble.Retry.IsZero() {
			continue
		}
		if v := c.view().volumes[name]; v != nil && (project == "" || v.Project == project) {
			cat.Trouble.Retry = time.Time{}
			c.synced = time.Time{}
		}
	}
}

// MarkDamaged records that a snapshot could not be read.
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

// Owned returns the names of the volumes that have snapshots, or whose last ones are still being deleted.
func (c *Controller) Owned() []string {
	return slices.DeleteFunc(sorted.Keys(c.catalogs), func(name string) bool { return len(c.catalogs[name].entries) == 0 })
}

// Forget removes all records of a team that has neither volumes nor snapshots.
func (c *Controller) Forget() {
	c.setDefault(nil)
	c.setSearch(nil)
	for _, key := range sorted.Keys(c.rules.byKey) {
		c.setRule(key, nil)
	}
	for _, name := range sorted.Keys(c.catalogs) {
		c.catalogs[name].drop()
	}
}

// clusterView is the Facts with their indexes, and what follows from them.
type clusterView struct {
	volumes map[string]*volume
	names   []string          // the keys of volumes, sorted
	agents  []Agent           // sorted by ID
	byStore map[string]*Agent // by the key of their store
	byDisk  map[string]*Agent // by the ID of their disk, if they have one
	held    map[string]bool   // by the volume's name
	ruled   map[*rule]bool    // the rules that match a volume
}

// volume is a Volume with its policy.
type volume struct {
	Volume
	policy *spec.SnapshotPolicy // nil if it has none
	source api.PolicySource
	// group has the volumes that are one point in time with this one, itself included, sorted by name. They all have data.
	group []*volume
}

// scheduled reports whether the volume gets snapshots on a schedule. v may be nil.
func (v *volume) scheduled() bool { return v != nil && isOn(v.policy) }

// active reports whether the volume has both a schedule and data. v may be nil.
func (v *volume) active() bool { return v.scheduled() && v.HasData }

// view returns what is known of the cluster now.
func (c *Controller) view() *clusterView {
	if c.seen != nil {
		return c.seen
	}
	facts := c.cluster.Facts()
	s := &clusterView{
		volumes: make(map[string]*volume, len(facts.Volumes)), agents: facts.Agents, byStore: make(map[string]*Agent, len(facts.Agents)),
		byDisk: make(map[string]*Agent, len(facts.Agents)), held: map[string]bool{}, ruled: map[*rule]bool{},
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
	c.seen = s
	return s
}

// group sets the groups of the volumes. A volume without a policy gets the policy of its group.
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
			// Failover loses writes, so each volume must opt in for itself.
			v.policy, v.source = &spec.SnapshotPolicy{Every: p.Every, Keep: p.Keep, MaxPause: p.MaxPause}, api.FromTask
			// A mount needs no permission to delete, so it must not lower the numbers of retention.
			if cat := catalogs[v.Name]; cat != nil && cat.Keep != "" && cat.shortenedBy(p.Keep, cat.Every) {
				v.policy.Keep = cat.Keep
			}
		}
	}
}
