package kopiarepo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kopia/kopia/repo/blob"
	"github.com/kopia/kopia/repo/content"
	"github.com/kopia/kopia/repo/content/index"
	"github.com/kopia/kopia/repo/content/indexblob"
	"github.com/kopia/kopia/repo/manifest"
	"github.com/kopia/kopia/repo/object"
	kopia "github.com/kopia/kopia/snapshot"

	"mezzo/agent/volume/snapshot/pipeline"
	"mezzo/api/mezzo/volumes"
)

// Prune deletes snapshots, and frees at once the room that no other snapshot needs. It also deletes the snapshots that a
// deleted one hides, each Live one that is not the newest snapshot, and what failed calls have left behind. An ID that it
// can't find is no error. A snapshot that it can't read stays unless its ID is given, because the damage may pass.
//
// If the manifest or the directories of a remaining snapshot are damaged, Prune can't know what that snapshot needs.
// It then deletes the snapshots, frees nothing, and fails with volumes.Damaged.
func Prune(ctx context.Context, r Repository, ids []string) error {
	err := prune(ctx, r, ids, false)
	if FailureOf(err) != volumes.Full {
		return err
	}
	if err := prune(ctx, r, ids, true); err != nil {
		return err
	}
	return prune(ctx, r, ids, false)
}

// pruning is the state of a Prune. Its steps have an order in which a crash, or a single late request of a writer that
// has lost its claim, harms no snapshot:
//
//  1. It marks chunks as deleted, so that each later Take uploads them again.
//  2. It writes a new index without them, and deletes the old one.
//  3. It deletes the packs that the new index does not name.
type pruning struct {
	*session
	all     keys      // the chunks of the index
	needed  []bool    // for each of all
	indexes []blob.ID // the blobs of the index that the session has loaded, the oldest first
}

// prune deletes snapshots. If the storage is full, it can't change the index, and only deletes packs to make room for that.
func prune(ctx context.Context, r Repository, ids []string, full bool) error {
	s, err := open(ctx, r)
	if err != nil {
		return err
	}
	defer s.Close(ctx)
	p := pruning{session: s}
	if err := p.begin(ctx, full); err != nil {
		return err
	}
	c, err := s.catalog(ctx)
	if err != nil {
		return err
	}
	labels, unreadable, err := s.labels(ctx, c)
	if err != nil {
		return err
	}
	kept, doomed := c.divide(ids)
	var lost []content.ID // the unreadable manifests that go
	var spared []string   // the IDs of the unreadable snapshots that stay
	for _, l := range unreadable {
		if slices.Contains(ids, l.snapshot) {
			lost = append(lost, l.chunk)
		} else {
			spared = append(spared, l.snapshot)
		}
	}
	if !full {
		if err := p.deleteManifests(ctx, doomed, lost); err != nil {
			return err
		}
		for _, l := range labels { // before sweep, after which such a label would stand for a snapshot whose index is missing
			if !slices.Contains(spared, l.snapshot) && !slices.ContainsFunc(kept, func(s stored) bool { return s.ID == l.snapshot }) {
				if err := p.guard.DeleteBlob(ctx, l.BlobID); err != nil {
					return err
				}
			}
		}
		if err := p.addMissingLabels(ctx, kept, labels); err != nil {
			return err
		}
	}
	if len(spared) > 0 {
		return Fail(volumes.Damaged, "no space was freed, because the snapshot %.64s can't be read: put its files back, or remove it", spared[0])
	}
	if slices.ContainsFunc(c.unreadable, func(id content.ID) bool { return !slices.Contains(lost, id) }) {
		return Fail(volumes.Damaged, "no space was freed, because a manifest can't be read: put its files back, or use a new repository")
	}
	if err := p.markNeeded(ctx, kept); err != nil {
		return err
	}
	if full {
		return p.deletePacks(ctx)
	}
	if err := p.sweep(ctx); err != nil {
		return err
	}
	if err := p.repack(ctx); FailureOf(err) != volumes.Full {
		return err
	}
	return nil // the next Prune removes the partial copies
}

func (p *pruning) begin(ctx context.Context, full bool) error {
	if mutable := p.contents.ContentFormat().GetCachedMutableParameters(); mutable.EpochParameters.Enabled {
		return errors.New("the program kopia has made or upgraded this repository, so mezzo can't prune it: use a new repository")
	}
	claim := p.guard.claim
	if full {
		claim = p.guard.claimFull
	}
	if err := claim(ctx); err != nil {
		return err
	}
	p.guard.readBack = true // the new blobs replace good ones
	blobs, err := blob.ListAllBlobs(ctx, p.guard, indexblob.V0IndexBlobPrefix)
	if err != nil {
		return err
	}
	slices.SortFunc(blobs, func(a, b blob.Metadata) int { return a.Timestamp.Compare(b.Timestamp) })
	p.indexes = blob.IDsFromMetadata(blobs)
	if err := p.refresh(ctx); err != nil {
		return err
	}
	return p.listPacks(ctx)
}

// divide returns the readable snapshots that stay and those that go.
func (c catalog) divide(ids []string) (kept, doomed []stored) {
	for i, s := range c.snapshots {
		hidden := slices.ContainsFunc(doomed, func(later stored) bool { return later.hides(s) })
		if slices.Contains(ids, s.ID) || hidden || s.live && !s.foreign && i > 0 {
			doomed = append(doomed, s)
		} else {
			kept = append(kept, s)
		}
	}
	return kept, doomed
}

func (p *pruning) deleteManifests(ctx context.Context, doomed []stored, lost []content.ID) error {
	for _, chunk := range lost {
		if err := p.contents.DeleteContent(ctx, chunk); err != nil && !errors.Is(err, content.ErrContentNotFound) {
			return plain(err)
		}
	}
	for _, s := range doomed {
		var err error
		if s.alone {
			err = p.contents.DeleteContent(ctx, s.chunk)
		} else { // the program kopia has merged the manifests
			err = p.repo.DeleteManifest(ctx, manifest.ID(s.ID))
		}
		if err != nil {
			return plain(err)
		}
	}
	return plain(p.repo.Flush(ctx))
}

// markNeeded finds the chunks of the manifests, and of some snapshots.
func (p *pruning) markNeeded(ctx context.Context, kept []stored) (err error) {
	if p.all, err = p.keysWhere(ctx, func(content.Info) bool { return true }); err != nil {
		return err
	}
	p.needed = make([]bool, len(p.all))
	m := marker{pruning: p, seen: make([]bool, len(p.all))}
	m.reader = reader{session: p.session, used: func(id content.ID) error { return m.need(keyOf(id)) }}
	for _, s := range kept {
		if err := m.entry(ctx, s.root, 0); isDamage(err) {
			return fmt.Errorf("no space was freed, because the snapshot %s is damaged: remove it: %w", s.ID, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// marker visits snapshots, also those of the program kopia.
type marker struct {
	pruning *pruning
	reader  reader
	seen    []bool // for each of pruning.all: whether it is the top chunk of a directory or an index that was visited
}

func (m *marker) need(k Key) error {
	i, ok := m.pruning.all.find(k)
	if !ok { // its pack may still exist, and must not be deleted
		return Fail(volumes.Damaged, "the index lacks the chunk %s", k.id())
	}
	m.pruning.needed[i] = true
	return nil
}

// firstVisit reports whether an object is new to m. Most of a snapshot is usually the same as in the one before.
func (m *marker) firstVisit(id object.ID) bool {
	for inner, ok := id.IndexObjectID(); ok; inner, ok = id.IndexObjectID() {
		id = inner
	}
	chunk, _, _ := id.ContentID()
	i, ok := m.pruning.all.find(keyOf(chunk))
	if !ok || !chunk.HasPrefix() {
		return true
	}
	first := !m.seen[i]
	m.seen[i] = true
	return first
}

func (m *marker) entry(ctx context.Context, e *kopia.DirEntry, depth int) error {
	if depth > 4096 {
		return malformed("its tree is too deep")
	}
	if !m.firstVisit(e.ObjectID) {
		return nil
	}
	if e.Type != kopia.EntryTypeDirectory {
		pieces, err := m.reader.pieces(ctx, e.ObjectID)
		for _, one := range pieces {
			err = cmp.Or(err, m.need(one.Key))
		}
		return err
	}
	list, err := m.reader.openList(ctx, e.ObjectID)
	for err == nil {
		var child kopia.DirEntry
		var more bool
		if more, err = list.next(&child); !more {
			break
		}
		err = m.entry(ctx, &child, depth+1)
	}
	return err
}

// keeps reports whether a chunk stays in the index.
func (p *pruning) keeps(info content.Info) bool {
	if info.ContentID.Prefix() == manifest.ContentPrefix {
		return !info.Deleted
	}
	i, ok := p.all.find(keyOf(info.ContentID))
	return !ok || p.needed[i] // a refresh may have brought a chunk of a late writer
}

// sweep performs the three steps that the comment of pruning lists.
func (p *pruning) sweep(ctx context.Context) error {
	const maxIndexes = 8
	dropped := 0
	unneeded, err := p.keysWhere(ctx, func(info content.Info) bool {
		if !p.keeps(info) {
			dropped++
		}
		return !p.keeps(info) && !info.Deleted
	})
	if err != nil {
		return err
	}
	if err := p.markDeleted(ctx, unneeded); err != nil {
		return err
	}
	if dropped > 0 || len(p.guard.indexes) > 0 || len(p.indexes) > maxIndexes+len(p.all)/flushEvery {
		if err := p.rewriteIndex(ctx); err != nil {
			return err
		}
	}
	return p.deletePacks(ctx)
}

// rewriteIndex replaces the index by one that has only the chunks that stay. kopia's own compaction needs some hundred
// bytes of memory for each chunk.
func (p *pruning) rewriteIndex(ctx context.Context) error {
	old := slices.Concat(p.indexes, p.guard.indexes)
	p.guard.indexes = nil
	writer := indexblob.NewEncryptionManager(p.guard, p.contents.ContentFormat(), nil, nil)
	part := index.Builder{}
	flush := func() error {
		if len(part) == 0 {
			return nil
		}
		var data bytes.Buffer
		if err := part.Build(&data, index.Version2); err != nil { // it adds random bytes, so the blob gets a new name
			return err
		}
		clear(part)
		in := noBytes
		in.Slices = [][]byte{data.Bytes()}
		_, err := writer.EncryptAndWriteBlob(ctx, in, indexblob.V0IndexBlobPrefix, "")
		return plain(err)
	}
	err := p.each(ctx, func(info content.Info) error {
		if p.keeps(info) {
			part.Add(info)
		}
		if len(part) < flushEvery {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if err != nil {
		return err
	}
	for _, id := range old { // a mark must outlast the entry that it marks
		if err := p.guard.DeleteBlob(ctx, id); err != nil {
			return err
		}
	}
	p.indexes, p.guard.indexes = p.guard.indexes, nil
	return p.refresh(ctx)
}

// usage returns about how many bytes of each pack stay.
func (p *pruning) usage(ctx context.Context) (map[blob.ID]int64, error) {
	const entryBytes = 64 // a pack has an index of its own
	used := map[blob.ID]int64{}
	err := p.each(ctx, func(info content.Info) error {
		if p.keeps(info) {
			used[info.PackBlobID] += int64(info.PackedLength) + entryBytes
		}
		return nil
	})
	return used, err
}

// deletePacks deletes the packs of which nothing stays, and the markers of kopia's unfinished sessions.
func (p *pruning) deletePacks(ctx context.Context) error {
	used, err := p.usage(ctx)
	if err != nil {
		return err
	}
	markers, err := blob.ListAllBlobs(ctx, p.guard, content.BlobIDPrefixSession)
	if err != nil {
		return err
	}
	doomed := blob.IDsFromMetadata(markers)
	for id := range p.guard.packs {
		if used[id] == 0 {
			doomed = append(doomed, id)
			delete(p.guard.packs, id)
		}
	}
	return pipeline.Run(ctx, func(pipe *pipeline.Pipeline) error {
		for _, id := range doomed {
			pipe.Run(new(pipeline.Job), func(*pipeline.Scratch) error { return p.guard.DeleteBlob(pipe.Ctx, id) })
		}
		return nil
	})
}

// repack copies the chunks out of packs of which a third or more is unused, and deletes those packs.
func (p *pruning) repack(ctx context.Context) error {
	const minWaste = 16 << 10 // each pack has some padding
	used, err := p.usage(ctx)
	if err != nil {
		return err
	}
	packs, err := p.chunksIn(ctx, func(info content.Info) bool {
		length := p.guard.packs[info.PackBlobID]
		waste := length - used[info.PackBlobID]
		return waste > minWaste && waste >= length/3 && p.keeps(info)
	})
	if err != nil || len(packs) == 0 {
		return err
	}
	copied := 0
	for _, chunks := range packs {
		for _, c := range chunks {
			if _, err := p.get(ctx, c.key.id()); isDamage(err) {
				continue // it stays where it is
			} else if err != nil {
				return err
			}
			if err := p.contents.RewriteContent(ctx, c.key.id()); err != nil {
				return plain(err)
			}
			copied++
			if copied%flushEvery == 0 {
				if err := p.contents.Flush(ctx); err != nil {
					return plain(err)
				}
			}
		}
	}
	if err := p.contents.Flush(ctx); err != nil {
		return plain(err)
	}
	return p.sweep(ctx)
}
