package release

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// Keeper has the releases of one team's projects. It implements state.Releases.
type Keeper struct {
	Planner Planner // must be set before the first service is reconciled

	store    *state.Store
	projects map[string]*history // by name; each of these projects exists
	watched  []*state.Service    // those whose rollout may have decided a release since the last call of Judge

	shelvedBytes int64 // the estimated memory of the versions on all shelves

	otherData dataCheck
}

// dataCheck is the type of claims.Planner.OtherData.
type dataCheck = func(*state.Service, *state.Version) []api.DataQuestion

// NewKeeper returns the Keeper of a store that has been loaded from the same records.
//
// Errors: errs.Corrupt.
func NewKeeper(store *state.Store, otherData dataCheck, records map[string][]byte) (*Keeper, error) {
	k := &Keeper{store: store, projects: map[string]*history{}, otherData: otherData}
	if err := state.EachRecord(records, k.load, "release", "shelf"); err != nil {
		return nil, err
	}
	store.Releases = k
	last := map[string]uint64{}
	for name, h := range k.projects {
		slices.SortFunc(h.releases, func(a, b *record) int { return cmp.Compare(a.Number, b.Number) })
		if len(h.releases) > 0 {
			last[name] = h.newest().Number
		}
		// Releases that do not include the current one say nothing reliable about the project.
		if h.project() == nil || h.current() == nil {
			k.Forget(name)
		}
	}
	for _, name := range sorted.Keys(store.Projects) {
		if h := k.projects[name]; h != nil {
			h.catchUp()
		} else {
			k.describeRunning(store.Projects[name], last[name]+1)
		}
	}
	for _, h := range k.projects {
		h.numberVersions()
	}
	return k, nil
}

func (k *Keeper) ensure(project string) *history {
	if k.projects[project] == nil {
		k.projects[project] = &history{store: k.store, shelvedBytes: &k.shelvedBytes, name: project, shelf: map[shelfKey]*Kept{}}
	}
	return k.projects[project]
}

func (k *Keeper) load(kind, name string, data []byte) error {
	path := strings.Split(name, "/")
	h := k.ensure(path[0])
	if kind == "release" {
		r := &record{}
		h.releases = append(h.releases, r)
		if err := json.Unmarshal(data, r); err != nil || r.Base < r.Number {
			return err
		}
		return errs.Invalid
	}
	r := shelved{VersionRecord: &state.VersionRecord{}}
	if err := json.Unmarshal(data, &r); err != nil || len(path) < 2 {
		return cmp.Or(err, errs.Invalid)
	}
	return h.shelve(path[1], r)
}

// describeRunning gives a project without releases its first one, from what it runs.
func (k *Keeper) describeRunning(p *state.Project, number uint64) {
	r := &record{Number: number, Outcome: api.Succeeded}
	for _, s := range p.Sorted() {
		if s.Removed || s.Current.IsPlaceholder() {
			continue
		}
		v, m := cmp.Or(s.Stable(), s.Current), member{Service: s.Name}
		if s.Rollout.InProgress() && !s.Rollout.WentBack() && s.Rollout.Trigger == state.Deploy {
			v, m.Rollout, r.Outcome = s.Current, s.Rollout.ID, api.InProgress
		}
		m.versionID = idOf(&v.VersionRecord)
		r.Members = append(r.Members, m)
		if v.Created.After(r.Created) {
			r.Created, r.User = v.Created, v.User
		}
	}
	if len(r.Members) > 0 {
		k.add(p, r)
	}
}

// add makes a new release the current one.
func (k *Keeper) add(p *state.Project, r *record) {
	h := k.ensure(p.Name)
	h.releases = append(h.releases, r)
	h.save(r)
	k.store.SetRelease(p, r.Number)
	h.trim()
}

// Forget deletes the releases of a project, which is being taken down as a whole.
func (k *Keeper) Forget(project string) {
	h := k.projects[project]
	if h == nil {
		return
	}
	for _, r := range h.releases {
		k.store.Journal.Put(h.releaseKey(r), nil)
	}
	for key := range h.shelf {
		h.setShelf(key, nil)
		k.store.Journal.Put(h.shelfRecord(key), nil)
	}
	delete(k.projects, project)
	if p := h.project(); p != nil {
		k.store.SetRelease(p, 0)
	}
}

// Needs implements state.Releases, as do the next two methods.
func (k *Keeper) Needs(v *state.Version) bool {
	s := v.Service()
	h := k.projects[s.Project]
	return h != nil && h.needs(s.Name, idOf(&v.VersionRecord))
}

func (k *Keeper) Covers(s *state.Service) bool {
	h := k.projects[s.Project]
	if h == nil {
		return false
	}
	m := h.current().member(s.Name)
	return m != nil && m.Rollout != 0 && m.Rollout == s.Rollout.ID
}

func (k *Keeper) ServiceDeleted(s *state.Service) {
	h := k.projects[s.Project]
	if h == nil || h.project() == nil {
		k.Forget(s.Project)
		return
	}
	for _, v := range s.Versions {
		if key := (shelfKey{s.Name, idOf(&v.VersionRecord)}); v.Excess == nil && h.needs(s.Name, key.versionID) {
			r := v.VersionRecord // a copy, so that the service's memory is freed
			unnamed := k.store.CountUnnamed(state.ClaimsOf(s.Project, v.Spec, v.Spec.Replicas))
			h.setShelf(key, &Kept{VersionRecord: &r, Spec: v.Spec, Unnamed: unnamed})
			k.store.Journal.Put(h.shelfRecord(key), &shelved{&r, unnamed})
		}
	}
}

// FailedWith returns the number of the failed release that the submission with an ID has made, or 0.
func (k *Keeper) FailedWith(project, submission string) uint64 {
	if h := k.projects[project]; h != nil && submission != "" {
		if i := slices.IndexFunc(h.releases, func(r *record) bool { return r.Submission == submission && r.hasFailed() }); i >= 0 {
			return h.releases[i].Number
		}
	}
	return 0
}

// Propose makes a submission the next release of its project, if it changes a service. Call it after all other steps are added.
func (k *Keeper) Propose(p *proposal.Proposal, source api.Source, acceptsMigrations bool) {
	if !source.IsValid() {
		p.Refuse(errs.Invalid, "", "source: %.70q is not the full hash of a commit", source.Commit)
	}
	r := &record{Number: 1, Source: source, Submission: p.Submission, Outcome: api.InProgress, Policies: len(p.Plan.Snapshots) > 0}
	r.AcceptsMigrations = acceptsMigrations
	for _, c := range p.Plan.Changes {
		s := k.store.Service(p.Plan.Project, c.Service)
		repeated := s.Exists() && p.Submission != "" && s.Rollout.Submission == p.Submission
		if c.Action != api.Unchanged && !repeated {
			r.Changes = append(r.Changes, change{Service: c.Service, Added: !s.Exists(), Before: lastGood(s), Scaled: scaleOf(s)})
		}
	}
	h := k.projects[p.Plan.Project]
	if h != nil && !acceptsMigrations {
		h.withdrawConsent(p)
	}
	if len(r.Changes) == 0 {
		return
	}
	slices.SortFunc(r.Changes, func(a, b change) int { return cmp.Compare(a.Service, b.Service) })
	if h != nil {
		r.Number, r.Base = h.newest().Number+1, h.current().Number
		p.Plan.Replaces = new(h.show(h.current()))
	}
	p.Plan.Release = r.Number
	for i := range p.Plan.Changes {
		if c := &p.Plan.Changes[i]; r.change(c.Service) != nil {
			c.Release = r.Number
		}
	}
	p.Do(func() {
		r.Created, r.User = k.store.Now, p.Author.Name
		k.begin(k.store.Projects[p.Plan.Project], r)
	})
}

// lastGood returns change.Before for a service, which may be nil.
func lastGood(s *state.Service) versionID {
	switch {
	case !s.Exists() || s.Current.IsPlaceholder():
	case s.Rollout.Trigger == state.Revert: // A user has chosen it.
		return idOf(&s.Current.VersionRecord)
	case s.Stable() != nil:
		return idOf(&s.Stable().VersionRecord)
	}
	return versionID{}
}

// scaleOf returns change.Scaled for a service, which may be nil.
func scaleOf(s *state.Service) *int {
	if !s.Exists() || s.Current.IsPlaceholder() || s.Current.Spec.Autoscale != nil || s.Replicas == s.Current.Spec.Replicas {
		return nil
	}
	return new(s.Replicas)
}

// ForgetScale adds a step to a user's scale, so that no failed release brings an earlier one back.
func (k *Keeper) ForgetScale(p *proposal.Proposal, s *state.Service) {
	h := k.projects[s.Project]
	if h == nil {
		return
	}
	for _, r := range h.releases {
		if c := r.change(s.Name); c != nil && c.Scaled != nil {
			p.Do(func() {
				c.Scaled = nil
				h.save(r)
			})
		}
	}
}

// begin completes a release whose changes have just been made, and makes it the current one.
func (k *Keeper) begin(p *state.Project, r *record) {
	h := k.ensure(p.Name)
	base := cmp.Or(h.find(r.Base), &record{})
	writers := map[string]bool{}
	for _, c := range r.Changes {
		if before := h.version(c.Service, c.Before); before != nil && before.Version != nil && len(before.Version.Writes) > 0 {
			writers[imageOf(before.Spec)] = true
		}
	}
	for _, s := range p.Sorted() {
		if s.Removed || s.Current.IsPlaceholder() {
			continue
		}
		m := member{Service: s.Name, versionID: idOf(&s.Current.VersionRecord)}
		if c := r.change(s.Name); c != nil {
			m.Rollout = s.Rollout.ID
			c.Risk, c.OnData = riskOf(s, h.version(s.Name, c.Before), writers)
			c.Empty = c.Added && startsEmpty(s)
			if s.StableNumber == 0 { // The submission has shown that a restored backup is older than the service.
				c.Before = versionID{}
			}
		} else if old := base.member(s.Name); old != nil {
			m.Rollout = old.Rollout // If that version fails after all, this release has failed too.
		}
		r.Members = append(r.Members, m)
	}
	for i := range r.Members {
		if m := &r.Members[i]; r.change(m.Service) == nil && h.progressOf(r, m) == broken { // It is not this release's fault.
			m.Rollout = 0
		}
	}
	if base.Outcome == api.InProgress {
		base.Outcome = api.Superseded
		h.save(base)
	}
	k.add(p, r)
}

// Compact frees the unused room of the Keeper's lists.
func (k *Keeper) Compact(x *state.Compaction) {
	state.ShrinkMap(x, &k.projects)
	for _, h := range k.projects {
		state.ShrinkMap(x, &h.shelf)
	}
}
