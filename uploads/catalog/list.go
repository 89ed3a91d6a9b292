package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"mezzo/api/mezzo/uploads"
)

// Lister returns a function that describes the uploads of the owners that visible selects, without List.Masters. Lister
// copies the records, so the function does not use c. The function can take seconds.
func (c *Catalog) Lister(visible func(owner string) bool) func() uploads.List {
	owners, copies := []uploads.Owner{}, map[string]*shelf{}
	for _, owner := range slices.Sorted(maps.Keys(c.owners)) {
		if s := c.owners[owner]; visible(owner) {
			copies[owner] = &shelf{blobs: maps.Clone(s.blobs), tags: maps.Clone(s.tags)}
			space := c.bytes.Limit()
			owners = append(owners, uploads.Owner{Owner: owner, Bytes: s.bytes, QuotaBytes: space.Of(owner)})
		}
	}
	return func() uploads.List {
		list := uploads.List{Uploads: []uploads.Upload{}, Owners: owners}
		for _, o := range owners {
			list.Uploads = append(list.Uploads, copies[o.Owner].list(o.Owner)...)
		}
		return list
	}
}

// list describes each tag, and each image that has neither a tag nor an index.
func (s *shelf) list(owner string) (all []uploads.Upload) {
	sizes := map[digest.Digest]int64{}
	describe := func(d digest.Digest) uploads.Upload {
		if sizes[d] == 0 {
			parts := blobSet{}
			s.reach(parts, d)
			sizes[d] = s.size(parts)
		}
		b := s.blobs[d]
		return uploads.Upload{Owner: owner, Name: b.Name, Digest: d, Bundle: b.Bundle, Bytes: sizes[d], Pushed: b.Pushed}
	}
	listed := blobSet{}
	for name, t := range s.tags {
		u := describe(t.Digest)
		u.Name, u.Tag, _ = strings.Cut(name, ":")
		u.Pushed = t.Pushed
		all = append(all, u)
		listed[t.Digest] = true
	}
	for _, b := range s.blobs {
		for _, ref := range b.Refs {
			listed[ref] = true
		}
	}
	for d, b := range s.blobs {
		if b.MediaType != "" && !listed[d] && !b.Directory {
			all = append(all, describe(d))
		}
	}
	slices.SortFunc(all, func(a, b uploads.Upload) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Tag, b.Tag), a.Pushed.Compare(b.Pushed), cmp.Compare(a.Digest, b.Digest))
	})
	return all
}
