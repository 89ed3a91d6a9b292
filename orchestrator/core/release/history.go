package release

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// history has the releases of one project. It has at least one, and Project.Release is the number of one of them.
type history struct {
	// flags caches the result of Keeper.RollbackFlags for the whole project. It is valid while Store.Now equals flagsAt.
	flags   []string
	flagsAt time.Time

	store        *state.Store
	shelvedBytes *int64 // Keeper.shelvedBytes
	name         string
	releases     []*record          // sorted by number; at most api.KeptReleases
	shelf        map[shelfKey]*Kept // the versions of deleted services that the releases name
}

type shelfKey struct {
	service string
	versionID
}

func (h *history) project() *state.Project { return h.store.Projects[h.name] }
func (h *history) current() *record        { return h.find(h.project().Release) }
func (h *history) newest() *record         { return h.releases[len(h.releases)-1] }

// find returns the kept release with a number, or nil.
func (h *history) find(number uint64) *record {
	if i := slices.IndexFunc(h.releases, func(r *record) bool { return r.Number == number }); i >= 0 {
		return h.releases[i]
	}
	return nil
}

// line returns the current release, its base, and so on.
func (h *history) line() (all []*record) {
	for r := h.current(); r != nil; r = h.find(r.Base) {
		all = append(all, r)
	}
	return all
}

func (h *history) releaseKey(r *record) string { return fmt.Sprint("release/", h.name, "/", r.Number) }
func (h *history) shelfRecord(k shelfKey) string {
	return fmt.Sprint("shelf/", h.name, "/", k.service, "/", k.Revision)
}

// save stores what a release has at the next Flush.
func (h *history) save(r *record) { h.store.Journal.Put(h.releaseKey(r), r) }

// version returns a version of a service, or nil if it is not kept.
func (h *history) version(service string, id versionID) *Kept {
	if s := h.store.Service(h.name, service); s != nil {
		if v := s.Version(id.Version); v != nil && v.Revision == id.Revision {
			return Keep(v)
		}
	}
	return h.shelf[shelfKey{service, id}]
}

// versionIn returns the version that a release gives to a service, or nil.
func (h *history) versionIn(r *record, service string) *Kept {
	if m := r.member(service); m != nil {
		return h.version(service, m.versionID)
	}
	return nil
}

// needs reports whether a rollback may return to a version.
func (h *history) needs(service string, id versionID) bool {
	if c := h.current().change(service); c != nil && c.Before == id {
		return true
	}
	return slices.ContainsFunc(h.releases, func(r *record) bool {
		m := r.member(service)
		return m != nil && m.versionID == id
	})
}

// shelve keeps a version of a deleted service.
func (h *history) shelve(service string, r shelved) error {
	k := &Kept{VersionRecord: r.VersionRecord, Unnamed: r.Unnamed}
	if err := json.Unmarshal(r.SpecJSON, &k.Spec); err != nil {
		return err
	}
	k.Spec.Task.Image.Resolved = r.Digest
	h.setShelf(shelfKey{service, idOf(r.VersionRecord)}, k)
	return nil
}

// setShelf puts a version on the shelf, or removes it if k is nil. It saves nothing.
func (h *history) setShelf(key shelfKey, k *Kept) {
	if old := h.shelf[key]; old != nil {
		*h.shelvedBytes -= state.SpecBytes(old.SpecJSON, spec.Patterns{})
		delete(h.shelf, key)
	}
	if k != nil {
		*h.shelvedBytes += state.SpecBytes(k.SpecJSON, spec.Patterns{})
		h.shelf[key] = k
	}
}

// unshelve gives a version on the shelf back to its service, where it gets a new number.
func (h *history) unshelve(s *state.Service, k *Kept) *state.Version {
	v, old := s.RestoreVersion(*k.VersionRecord), idOf(k.VersionRecord)
	for _, r := range h.releases {
		if m := r.member(s.Name); m != nil && m.versionID == old {
			m.versionID, m.Rollout = idOf(&v.VersionRecord), 0
			v.InferRelease(r.Number)
			h.save(r)
		}
		if c := r.change(s.Name); c != nil && c.Before == old {
			c.Before = idOf(&v.VersionRecord)
			h.save(r)
		}
	}
	return v
}

// trim forgets the oldest releases beyond the limit, and the versions on the shelf that none needs. It keeps the release that a
// rollback would return to, however many have failed since.
func (h *history) trim() {
	for len(h.releases) > api.KeptReleases {
		current, previous := h.current(), h.previous()
		i := slices.IndexFunc(h.releases, func(r *record) bool { return r != current && r != previous })
		gone := h.releases[i]
		h.releases = slices.Delete(h.releases, i, i+1)
		h.store.Journal.Put(h.releaseKey(gone), nil)
		for _, r := range h.releases {
			if r.Base == gone.Number {
				r.Base, r.Unsure = gone.Base, true
				h.save(r)
			}
		}
	}
	for k := range h.shelf { // The order does not matter.
		if !h.needs(k.service, k.versionID) {
			h.setShelf(k, nil)
			h.store.Journal.Put(h.shelfRecord(k), nil)
		}
	}
}

// previous returns the release that a rollback without a number returns to, or nil: the latest one in the line that has succeeded.
// If the current one has succeeded too, it skips those with the same versions.
func (h *history) previous() *record {
	line := h.line()
	for _, r := range line[1:] {
		if r.Outcome == api.Succeeded && (line[0].Outcome != api.Succeeded || !h.haveSameVersions(r, line[0])) {
			return r
		}
	}
	return nil
}

func (h *history) haveSameVersions(a, b *record) bool {
	return slices.EqualFunc(a.Members, b.Members, func(x, y member) bool {
		first, second := h.version(x.Service, x.versionID), h.version(y.Service, y.versionID)
		return first != nil && second != nil && first.equals(second.VersionRecord)
	})
}
