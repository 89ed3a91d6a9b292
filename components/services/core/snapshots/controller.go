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
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// The records. Each is the JSON of the exported fields of its type:
//
//	protect/default               the team's policy
//	protect/rule/KEY              a policy from a file
//	protect/search                the search after a restore
//	protect/catalog/VOLUME
//	protect/snapshot/VOLUME/ID    an entry
//	protect/step/ID
const (
	// Prefix begins the key of each record.
	Prefix     = "protect/"
	defaultKey = Prefix + "default"
)

// Controller has the policies and the catalog of one team. It is not safe for concurrent use.
type Controller struct {
	cluster   Cluster // the core
	paused    bool    // the masters were restored from a backup, and the pause after that is not over
	suspended bool    // see Suspend
	bucket    string  // see SetBucket

	fallback *spec.SnapshotPolicy // the team's default, or nil
	rules    ruleSet
	catalogs    map[string]*catalog // by the volume's name
	entries  int              // in all catalogs
	steps    map[string]*step // those that run, by ID
	holds    map[string][]string
	search   *search // nil unless the masters were restored lately

	seen     *clusterView    // nil if the cluster has changed since it was made
	changed  bool      // the cluster has changed since the last sync pass
	synced time.Time // when the last sync pass ran; zero makes the next Flush run one
	wake     time.Time // when the next sync pass is due; zero: never
	resumed  bool      // the steps of the last leader were started again
}

// New returns a Controller with the state of records, of which it reads those with Prefix.
//
// Errors: errs.Corrupt.
func New(cluster Cluster, records map[string][]byte, paused bool) (*Controller, error) {
	k := &Controller{
		cluster: cluster, paused: paused, rules: ruleSet{byKey: map[string]*rule{}},
		catalogs: map[string]*catalog{}, steps: map[string]*step{}, holds: map[string][]string{},
	}
	for _, key := range sorted.Keys(records) { // catalogs come before their entries and steps
		if path, ok := strings.CutPrefix(key, Prefix); ok {
			if err := k.load(path, records[key]); err != nil {
				return nil, fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
			}
		}
	}
	for _, b := range k.catalogs {
		b.sort()
	}
	return k, nil
}

func (k *Controller) load(path string, data []byte) error {
	kind, name, _ := strings.Cut(path, "/")
	switch kind {
	case "default":
		return json.Unmarshal(data, &k.fallback)
	case "search":
		return json.Unmarshal(data, &k.search)
	case "rule":
		r := &rule{}
		k.rules.put(name, r)
		return json.Unmarshal(data, r)
	case "book":
		k.catalogs[name] = &catalog{controller: k, name: name}
		return json.Unmarshal(data, k.catalogs[name])
	case "snapshot":
		volume, _, _ := strings.Cut(name, "/")
		b, e := k.catalogs[volume], &entry{}
		if err := json.Unmarshal(data, e); err != nil || b == nil || b.repository(e.Store) == nil {
			return cmp.Or(err, fmt.Errorf("its repository: %w", errs.NotFound))
		}
		b.entries = append(b.entries, e)
		k.entries++
	case "step":
		s := &step{id: name}
		if err := json.Unmarshal(data, s); err != nil {
			return err
		}
		for _, r := range s.Step.Repositories() {
			if k.catalogs[r.Volume] == nil {
				return fmt.Errorf("its volume: %w", errs.NotFound)
			}
			k.catalogs[r.Volume].step = s
		}
		k.steps[name] = s
	}
	return nil
}

// SetBucket sets where new snapshots go: to "s3://BUCKET/PREFIX", or to other agents if s3 is empty.
func (k *Controller) SetBucket(s3 string) {
	k.bucket = s3
	k.Changed()
}

// Suspend makes the Controller start no step from now on, as a copy for a rehearsal should.
func (k *Controller) Suspend() { k.suspended = true }

// Changed makes the Controller read the Facts again. Call it when they may have changed.
func (k *Controller) Changed() {
	k.seen = nil
	k.changed = true
}

// hurry makes the next Flush run a sync pass.
func (k *Controller) hurry() {
	k.seen = nil
	k.synced = time.Time{}
}

// Hold stops all steps, retention and deletions for some volumes, until Release is called for the same owner. It replaces the
// owner's earlier hold. A new Controller has no holds.
func (k *Controller) Hold(owner string, names ...string) {
	if slices.Equal(k.holds[owner], names) {
		return
	}
	k.holds[owner] = slices.Clone(names)
	for _, name := range names {
		if b := k.catalogs[name]; b != nil && b.step != nil {
			k.cancel(b.step)
		}
	}
	k.hurry()
}

// Release undoes Hold.
func (k *Controller) Release(owner string) {
	if _, ok := k.holds[owner]; ok {
		delete(k.holds, owner)
		k.hurry()
	}
}

// Soon asks for a snapshot ahead of the schedule, if the volume has a schedule.
func (k *Controller) Soon(volume string) {
	if b := k.catalogs[volume]; b != nil {
		b.Soon = true
		b.Trouble.Retry = time.Time{}
		b.save()
		k.hurry()
	}
}

// Retry ends the waits after failed snapshots of a project's volumes, or of all if project is empty. A user may have mended
// their hook or their policy.
func (k *Controller) Retry(project string) {
	for name, b := range k.catalogs {
		if b.Trouble.Retry.IsZero() {
			continue
		}
		if v := k.look().volumes[name]; v != nil && (project == "" || v.Project == project) {
			b.Trouble.Retry = time.Time{}
			k.synced = time.Time{}
		}
	}
}

// MarkDamaged records that a snapshot could not be read.
func (k *Controller) MarkDamaged(volume, id, why string) {
	if b := k.catalogs[volume]; b != nil && b.entry(id) != nil {
		b.markDamaged(b.entry(id), why)
		k.hurry()
	}
}

// Footprint estimates the bytes of memory that the catalog takes.
func (k *Controller) Footprint() int64 {
	const each = 400
	return each * int64(k.entries+len(k.catalogs)+len(k.rules.byKey))
}

// Owned returns the names of the volumes that have snapshots, or whose last ones are still being deleted.
func (k *Controller) Owned() []string {
	return slices.DeleteFunc(sorted.Keys(k.catalogs), func(name string) bool { return len(k.catalogs[name].entries) == 0 })
}

// Forget removes all records of a team that has neither volumes nor snapshots.
func (k *Controller) Forget() {
	k.setDefault(nil)
	k.setSearch(nil)
	for _, key := range sorted.Keys(k.rules.byKey) {
		k.setRule(key, nil)
	}
	for _, name := range sorted.Keys(k.catalogs) {
		k.catalogs[name].drop()
	}
}

// report publishes an event about a volume.
func (k *Controller) report(severity api.Severity, volume, format string, args ...any) {
	e := api.Event{Kind: api.SnapshotEvent, Severity: severity, Message: fmt.Sprintf(format, args...)}
	if v := k.look().volumes[volume]; v != nil {
		e.Project = v.Project
	}
	k.cluster.Report(e, volume)
}

// clusterView is the Facts with their indexes, and what follows from them.
type clusterView struct {
	volumes map[string]*volume
	names   []string          // the keys of volumes, sorted
	agents  []Agent           // sorted by ID
	byStore map[string]*Agent // by the key of their store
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
func (v *volume) scheduled() bool { return v != nil && v.policy != nil && !v.policy.Off }

// look returns what is known of the cluster now.
func (k *Controller) look() *clusterView {
	if k.seen != nil {
		return k.seen
	}
	facts := k.cluster.Facts()
	s := &clusterView{
		volumes: make(map[string]*volume, len(facts.Volumes)), agents: facts.Agents, byStore: make(map[string]*Agent, len(facts.Agents)),
		held: map[string]bool{}, ruled: map[*rule]bool{},
	}
	for i := range s.agents {
		a := &s.agents[i]
		if key := keyOf(a.Store()); s.byStore[key] == nil || a.Answers {
			s.byStore[key] = a
		}
	}
	for _, f := range facts.Volumes {
		v := &volume{Volume: f}
		v.policy, v.source = k.Policy(f.Name)
		s.volumes[f.Name] = v
		s.names = append(s.names, f.Name)
		s.ruled[k.rules.match(f.Name)] = true
	}
	for _, names := range k.holds {
		for _, name := range names {
			s.held[name] = true
		}
	}
	s.group(facts.Together, k.catalogs)
	k.seen = s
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
			if v == nil || !v.HasData || v.policy != nil && v.policy.Off {
				continue
			}
			first = cmp.Or(first, v)
			if a, b := root(first), root(v); a != b && keyOf(a.Home.Store()) == keyOf(b.Home.Store()) {
				parent[b] = a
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
			if b := catalogs[v.Name]; b != nil && b.Keep != "" && b.shortenedBy(p.Keep, b.Every) {
				v.policy.Keep = b.Keep
			}
		}
	}
}

// answering returns the agent of a store if it answers, or nil.
func (s *clusterView) answering(store volumes.Store) *Agent {
	if a := s.byStore[keyOf(store)]; a != nil && a.Answers {
		return a
	}
	return nil
}
