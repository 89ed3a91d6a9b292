// Package catalog records which uploads each principal has, and decides what fits into its quota and what is
// garbage. The package is pure.
//
// The catalog is in the replicated log, one variable for each Change. The bytes of the blobs are not. A
// method that returns changes does not apply them: the caller saves them, and then calls Apply.
//
// # Invariants
//
//  1. A principal has a blob only if it has uploaded all of its bytes.
//  2. The owner of a manifest or a tag also has every blob that it refers to.
//
//mezzo:pure package
package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/uploads"
)

// What one account can add to the log.
const (
	maxRecords = 20_000  // blobs and tags
	maxRefs    = 200_000 // references from manifests to blobs
)

// logLimit returns a limit on what the owners add to the log. It has the same accounts as the limit on their space.
func logLimit(space ledger.Limit, what string, each int64) ledger.Limit {
	return ledger.Limit{What: what, Each: each, Total: 10 * each, Fix: "remove some with `mezzo image rm`", JoinsTeams: space.JoinsTeams}
}

// Catalog holds the uploads of all principals.
type Catalog struct {
	owners map[string]*shelf
	holds  map[digest.Digest]int // how many principals have a blob, plus the uploads that are about to add it
	bytes  *ledger.Pool          // the shelves' stored and reserved bytes; a blob counts once for each principal that has it

	records *ledger.Pool // the shelves' blobs and tags
	refs    *ledger.Pool // their references from manifests to blobs
}

// shelf holds the uploads of one principal.
type shelf struct {
	blobs map[digest.Digest]Blob
	tags  map[string]Tag // by "NAME:TAG"
	// used has the latest time at which a blob was known to be needed. It is not saved, so a new leader
	// counts from its first Collect.
	used     map[digest.Digest]time.Time
	bytes    int64 // of blobs
	reserved int64 // bytes of uploads under way
	refs     int   // the sum of the blobs' Refs
}

// New returns an empty catalog.
func New(space ledger.Limit) *Catalog {
	return &Catalog{
		bytes: ledger.NewPool(space), owners: map[string]*shelf{}, holds: map[digest.Digest]int{},
		records: ledger.NewPool(logLimit(space, "blobs and tags of uploads", maxRecords)),
		refs:    ledger.NewPool(logLimit(space, "layers in all uploaded images", maxRefs)),
	}
}

// shelf returns the uploads of an owner for reading. It is empty for an unknown one.
func (c *Catalog) shelf(owner string) *shelf {
	if s := c.owners[owner]; s != nil {
		return s
	}
	return &shelf{}
}

// change calls f with the uploads of an owner, and keeps the totals right.
func (c *Catalog) change(owner string, f func(*shelf)) {
	s := c.owners[owner]
	if s == nil {
		s = &shelf{blobs: map[digest.Digest]Blob{}, tags: map[string]Tag{}, used: map[digest.Digest]time.Time{}}
		c.owners[owner] = s
	}
	bytes, records, refs := s.bytes+s.reserved, len(s.blobs)+len(s.tags), s.refs
	f(s)
	c.bytes.Add(owner, s.bytes+s.reserved-bytes)
	c.records.Add(owner, int64(len(s.blobs)+len(s.tags)-records))
	c.refs.Add(owner, int64(s.refs-refs))
	if len(s.blobs) == 0 && len(s.tags) == 0 && s.reserved == 0 {
		delete(c.owners, owner)
	}
}

// Apply applies saved changes.
func (c *Catalog) Apply(changes ...Change) {
	for _, ch := range changes {
		c.change(ch.Owner, func(s *shelf) {
			if ch.TagName != "" {
				delete(s.tags, ch.TagName)
				if ch.Tag != nil {
					s.tags[ch.TagName] = *ch.Tag
				}
				return
			}
			if old, had := s.blobs[ch.Digest]; had {
				s.bytes -= old.Size
				s.refs -= len(old.Refs)
				delete(s.blobs, ch.Digest)
				delete(s.used, ch.Digest)
				c.Release(ch.Digest)
			}
			if ch.Blob != nil {
				s.bytes += ch.Blob.Size
				s.refs += len(ch.Blob.Refs)
				s.blobs[ch.Digest] = *ch.Blob
				c.Hold(ch.Digest)
			}
		})
	}
}

// Hold makes Needs true for a digest until Release, so that no master deletes the bytes of an upload under way.
func (c *Catalog) Hold(d digest.Digest) { c.holds[d]++ }

// Release undoes a Hold.
func (c *Catalog) Release(d digest.Digest) {
	c.holds[d]--
	if c.holds[d] == 0 {
		delete(c.holds, d)
	}
}

// Needs reports whether the masters must keep the bytes of a blob.
func (c *Catalog) Needs(d digest.Digest) bool { return c.holds[d] > 0 }

// Fits returns an error unless an owner may upload n more bytes.
//
// Errors: errs.Exhausted.
func (c *Catalog) Fits(owner string, n int64) error {
	return c.bytes.Check(owner, n)
}

// FitsDisk is like Fits, but for the leader's disk, which may be smaller than the total limit. free is the space left for uploads.
//
// Errors: errs.Exhausted.
func (c *Catalog) FitsDisk(owner string, n, free int64) error {
	disk := ledger.Limit{
		What: "the leader's disk for uploads", Unit: ledger.Bytes, Each: ledger.Unlimited, Total: c.bytes.All() + free,
		Fix: "remove some with `mezzo image rm`, or ask an admin to free some space",
	}
	return disk.Check(owner, c.bytes.Held(owner), c.bytes.All(), n)
}

// Uses returns the space that each account takes.
func (c *Catalog) Uses() []ledger.Use { return c.bytes.Uses() }

// Reserve counts n bytes of an upload under way against the limits, until Unreserve.
//
// Errors: those of Fits.
func (c *Catalog) Reserve(owner string, n int64) error {
	if err := c.Fits(owner, n); err != nil {
		return err
	}
	c.change(owner, func(s *shelf) { s.reserved += n })
	return nil
}

// Unreserve undoes a Reserve.
func (c *Catalog) Unreserve(owner string, n int64) {
	c.change(owner, func(s *shelf) { s.reserved -= n })
}

// Blob returns an owner's record of a blob.
func (c *Catalog) Blob(owner string, d digest.Digest) (Blob, bool) {
	b, ok := c.shelf(owner).blobs[d]
	return b, ok
}

// Touch records that an owner needs a blob now, which postpones its collection.
func (c *Catalog) Touch(owner string, d digest.Digest, now time.Time) {
	if _, ok := c.Blob(owner, d); ok {
		c.owners[owner].used[d] = now
	}
}

// Resolve returns the digest of the image or bundle that a reference names.
//
// Errors: errs.Invalid, errs.NotFound.
func (c *Catalog) Resolve(u uploads.Use) (digest.Digest, error) {
	s := c.shelf(u.Owner)
	if uploads.IsBundle(u.Ref) {
		b, err := uploads.ParseBundle(u.Ref)
		if _, ok := s.blobs[b.Digest]; !ok && err == nil {
			err = uploads.NotFound(u.Owner, u.Ref)
		}
		return b.Digest, err
	}
	if !uploads.IsImage(u.Ref) {
		return "", fmt.Errorf("%.200q does not name an upload: %w", u.Ref, errs.Invalid)
	}
	img, err := uploads.ParseImage(u.Ref)
	if err != nil {
		return "", err
	}
	if img.Digest == "" {
		img.Digest = s.tags[tagName(img)].Digest
	}
	if s.blobs[img.Digest].MediaType == "" {
		return "", uploads.NotFound(u.Owner, u.Ref)
	}
	return img.Digest, nil
}

// Put returns the changes that give an owner a blob, whose bytes it has uploaded and reserved. If b is a
// manifest and tag is not empty, they also set the tag b.Name:tag.
//
// Errors: errs.NotFound if the owner lacks a blob that b refers to; errs.Invalid; errs.Exhausted.
func (c *Catalog) Put(owner string, d digest.Digest, b Blob, tag string) (changes []Change, err error) {
	s := c.shelf(owner)
	if len(TagVariable(owner, uploads.Image{Name: b.Name, Tag: tag})) > maxVariable || len(BlobVariable(owner, d)) > maxVariable {
		return nil, fmt.Errorf("the names of the principal and the upload are too long together: %w", errs.Invalid)
	}
	for _, ref := range b.Refs {
		stored, ok := s.blobs[ref]
		if !ok {
			return nil, uploads.NotFound(owner, "the blob "+ref.String())
		}
		if !mayList(b, stored) { // it may have changed since Describe
			return nil, errNesting
		}
	}
	var records, refs int64 // how many the changes add
	// The same bytes may first arrive as a blob and then as a manifest. A manifest stays one.
	if old, had := s.blobs[d]; !had || old.MediaType == "" && b.MediaType != "" {
		if had && s.isListed(d) {
			return nil, errNesting
		}
		changes = append(changes, Change{Owner: owner, Digest: d, Blob: &b})
		refs += int64(len(b.Refs))
		if !had {
			records++
		}
	}
	name := tagName(uploads.Image{Name: b.Name, Tag: tag})
	if old, had := s.tags[name]; tag != "" && old.Digest != d {
		changes = append(changes, Change{Owner: owner, TagName: name, Tag: &Tag{Digest: d, Pushed: b.Pushed}})
		if !had {
			records++
		}
	}
	if err := cmp.Or(c.records.Check(owner, records), c.refs.Check(owner, refs)); err != nil {
		return nil, err
	}
	return changes, nil
}

// isListed reports whether any manifest on the shelf lists the blob d.
func (s *shelf) isListed(d digest.Digest) bool {
	for _, b := range s.blobs {
		if slices.Contains(b.Refs, d) {
			return true
		}
	}
	return false
}

// Empty reports whether no principal has an upload.
func (c *Catalog) Empty() bool { return len(c.owners) == 0 }
