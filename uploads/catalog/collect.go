package catalog

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/mezzo/uploads"
)

// blobSet is a set of one owner's blobs.
type blobSet map[digest.Digest]bool

// reach adds a blob to a set, with all that it refers to.
func (s *shelf) reach(set blobSet, d digest.Digest) {
	if set[d] {
		return
	}
	set[d] = true
	for _, ref := range s.blobs[d].Refs {
		s.reach(set, ref)
	}
}

// needed returns the blobs that an owner's tags and uses refer to, directly or not.
func (c *Catalog) needed(owner string, uses []uploads.Use) blobSet {
	s, set := c.shelf(owner), blobSet{}
	for _, t := range s.tags {
		s.reach(set, t.Digest)
	}
	for _, u := range uses {
		if u.Owner != owner {
			continue
		}
		if u.Ref == uploads.All {
			for d := range s.blobs {
				set[d] = true
			}
			break
		}
		if d, err := c.Resolve(u); err == nil {
			s.reach(set, d)
		}
	}
	return set
}

// removals returns the changes that remove some of an owner's blobs. A manifest comes before the blobs that it
// lists, so the caller can save them in several steps.
func (s *shelf) removals(owner string, garbage blobSet) (changes []Change) {
	seen := blobSet{}
	var visit func(d digest.Digest)
	visit = func(d digest.Digest) {
		if seen[d] || !garbage[d] {
			return
		}
		seen[d] = true
		for _, ref := range s.blobs[d].Refs {
			visit(ref)
		}
		changes = append(changes, Change{Owner: owner, Digest: d})
	}
	for _, d := range slices.Sorted(maps.Keys(garbage)) {
		visit(d)
	}
	slices.Reverse(changes)
	return changes
}

// Collect returns the changes that remove the blobs that nothing has needed for the time delay. uses must
// list all that tasks and services need now. The bundles with only weak uses get half of their owner's limits: each edit of a job's
// directory adds one, and they have no name by which a user could remove them.
func (c *Catalog) Collect(now time.Time, delay time.Duration, uses []uploads.Use) (changes []Change) {
	byOwner, forRetries := map[string][]uploads.Use{}, map[string][]uploads.Use{}
	for _, u := range uses {
		if u.Weak && uploads.IsBundle(u.Ref) {
			forRetries[u.Owner] = append(forRetries[u.Owner], u)
		} else {
			byOwner[u.Owner] = append(byOwner[u.Owner], u)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(c.owners)) {
		s, needed := c.owners[owner], c.needed(owner, byOwner[owner])
		kept := blobSet{}
		for d := range s.blobs {
			if needed[d] || s.used[d].IsZero() {
				s.used[d] = now
			}
			if needed[d] || now.Sub(s.used[d]) < delay {
				s.reach(kept, d)
			}
		}
		wanted, limit := blobSet{}, c.bytes.Limit()
		for _, u := range forRetries[owner] {
			if d, err := c.Resolve(u); err == nil && !needed[d] {
				wanted[d] = true
			}
		}
		s.keepLatest(kept, wanted, needed, limit.Of(limit.Account(owner))/2)
		garbage := blobSet{}
		for d := range s.blobs {
			if !kept[d] {
				garbage[d] = true
			}
		}
		changes = append(changes, s.removals(owner, garbage)...)
	}
	return changes
}

// keepLatest adds those wanted bundles to kept that were used last, each with all of its layers. Together they fit into room bytes, and
// into half of the records and references. A shared layer counts once, and one that is needed anyway does not count.
func (s *shelf) keepLatest(kept, wanted, needed blobSet, room int64) {
	latestFirst := func(a, b digest.Digest) int {
		return cmp.Or(s.used[b].Compare(s.used[a]), s.blobs[b].Pushed.Compare(s.blobs[a].Pushed), cmp.Compare(a, b))
	}
	counted, refs := blobSet{}, 0
	for _, d := range slices.SortedFunc(maps.Keys(wanted), latestFirst) {
		parts := blobSet{}
		s.reach(parts, d)
		maps.DeleteFunc(parts, func(part digest.Digest, _ bool) bool { return needed[part] || counted[part] })
		maps.Copy(counted, parts)
		room -= s.size(parts)
		refs += len(s.blobs[d].Refs)
		if room < 0 || len(counted) > maxRecords/2 || refs > maxRefs/2 {
			return
		}
		s.reach(kept, d)
	}
}

// Untag returns the digest that img names, and the changes that remove its tag. If img has a digest, they
// remove all tags of that digest.
//
// Errors: errs.NotFound.
func (c *Catalog) Untag(owner string, img uploads.Image) (d digest.Digest, changes []Change, err error) {
	if d, err = c.Resolve(uploads.Use{Owner: owner, Ref: img.String()}); err != nil {
		return "", nil, err
	}
	s := c.shelf(owner)
	for _, name := range slices.Sorted(maps.Keys(s.tags)) {
		if s.tags[name].Digest == d && (img.Digest != "" || name == tagName(img)) {
			changes = append(changes, Change{Owner: owner, TagName: name})
		}
	}
	return d, changes, nil
}

// Discard returns the changes that remove a manifest and its blobs without a delay, and the bytes that this
// frees. It keeps what a tag, a use that is not weak, or another manifest refers to.
// listed is when the caller began to list the uses.
// A blob that was touched since then may have a use that the list lacks.
func (c *Catalog) Discard(owner string, manifest digest.Digest, uses []uploads.Use, listed time.Time) (changes []Change, bytes int64) {
	uses = slices.DeleteFunc(slices.Clone(uses), func(u uploads.Use) bool { return u.Weak })
	s, kept, garbage := c.shelf(owner), c.needed(owner, uses), blobSet{}
	s.reach(garbage, manifest)
	for d := range s.blobs {
		if !garbage[d] || !s.used[d].Before(listed) {
			s.reach(kept, d)
		}
	}
	maps.DeleteFunc(garbage, func(d digest.Digest, _ bool) bool { return kept[d] })
	return s.removals(owner, garbage), s.size(garbage)
}

// size returns the bytes of some blobs.
func (s *shelf) size(set blobSet) (bytes int64) {
	for d := range set {
		bytes += s.blobs[d].Size
	}
	return bytes
}
