package kopiarepo

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/kopia/kopia/fs"
	"github.com/kopia/kopia/repo/content"
	"github.com/kopia/kopia/repo/content/index"
	"github.com/kopia/kopia/repo/manifest"
	kopia "github.com/kopia/kopia/snapshot"

	"mezzo/api/mezzo/volumes"
)

// source is the origin of a snapshot, as the program kopia shows it.
var source = kopia.SourceInfo{Host: "mezzo", UserName: "mezzo", Path: "/volume"}

// The tags of a manifest. kopia requires the prefix.
const (
	pointTag = "tag:mezzo-point"
	sentTag  = "tag:mezzo-sent-bytes"
	pauseTag = "tag:mezzo-pause"
	// originTag has the JSON of an origin.
	originTag = "tag:mezzo-origin"
)

// origin says which data a snapshot is of.
type origin struct {
	Data volumes.Identity `json:"data,omitzero"`
	volumes.Descent
	Default bool `json:"default,omitempty"`
}

// Records calls visit for each file of a snapshot, in the order of ComparePaths.
type Records func(visit func(*Record) error) error

// Commit makes a snapshot of files whose chunks were put. s has its Point, Time, Pause, Data, Descent and Default, and the result
// has the rest too. live says that tasks wrote meanwhile.
func (u *Uploader) Commit(ctx context.Context, files Records, s volumes.Snapshot, live bool) (volumes.Snapshot, error) {
	root, totals, err := u.putTree(ctx, files)
	if err != nil {
		return volumes.Snapshot{}, err
	}
	s.Bytes, s.Files = totals.Bytes, totals.Files
	s.NewRepository = u.created
	return u.putManifest(ctx, root, s, live)
}

// putManifest makes a tree a snapshot. The manifest gets a pack and an index of its own, after all else is stored.
func (u *Uploader) putManifest(ctx context.Context, root *kopia.DirEntry, s volumes.Snapshot, live bool) (volumes.Snapshot, error) {
	if err := u.contents.Flush(ctx); err != nil {
		return s, plain(err)
	}
	s.SentBytes = u.guard.sent.Load()
	m := kopia.Manifest{
		Source: source, RootEntry: root, StartTime: fs.UTCTimestampFromTime(s.Time), EndTime: fs.UTCTimestampFromTime(time.Now()),
		Stats: kopia.Stats{TotalFileSize: s.Bytes, TotalFileCount: int32(s.Files)},
		Tags:  map[string]string{pointTag: s.Point, sentTag: strconv.FormatInt(s.SentBytes, 10), pauseTag: s.Pause.String()},
		Pins:  []string{"mezzo"}, // so that the program kopia never expires the snapshot
	}
	about, err := json.Marshal(origin{s.Data, s.Descent, s.Default})
	if err != nil {
		return s, err
	}
	m.Tags[originTag] = string(about)
	if live {
		m.IncompleteReason = "read while tasks wrote"
	}
	others, err := u.manifestChunks(ctx)
	if err != nil {
		return s, err
	}
	id, err := kopia.SaveSnapshot(ctx, u.repo, &m)
	if err == nil {
		err = u.repo.Flush(ctx)
	}
	if err != nil {
		return s, plain(err)
	}
	if err := u.guard.checkClaim(ctx); err != nil {
		// A Prune that has begun meanwhile may have deleted the snapshot's packs. The last index has only the manifest.
		_ = u.guard.Storage.DeleteBlob(ctx, u.guard.indexes[len(u.guard.indexes)-1]) // if it stays, a Prune reports it
		return s, plain(err)
	}
	s.ID = string(id)
	return s, plain(u.putLabel(ctx, s.ID, others))
}

// stored is a snapshot in a repository.
type stored struct {
	volumes.Snapshot
	root    *kopia.DirEntry
	live    bool
	foreign bool       // the program kopia has made it
	chunk   content.ID // has its manifest
	alone   bool       // whether that chunk has nothing else
}

// hides reports whether s is a repetition of the Take that has made an earlier snapshot.
func (s stored) hides(earlier stored) bool {
	return s.Point != "" && s.Point == earlier.Point && !s.live && s.Time.After(earlier.Time)
}

// catalog has the snapshots of a repository.
type catalog struct {
	snapshots  []stored                 // the newest first
	unreadable []content.ID             // damaged chunks of manifests
	entries    map[string]manifestEntry // the newest readable entry of each ID, also if it marks a deletion
}

// manifestEntry is an entry in a chunk of manifests.
type manifestEntry struct {
	ID       string            `json:"id"`
	Labels   map[string]string `json:"labels"`
	Modified time.Time         `json:"modified"`
	Deleted  bool              `json:"deleted"`
	Data     json.RawMessage   `json:"data"`

	chunk content.ID
	alone bool
}

// catalog reads the manifests. kopia's own reader fails altogether if one is damaged, and merges all into one chunk, so
// that a single bad block would destroy all snapshots.
func (s *session) catalog(ctx context.Context) (c catalog, err error) {
	chunks, err := s.manifestChunks(ctx)
	if err != nil {
		return c, err
	}
	c.entries = map[string]manifestEntry{}
	for _, chunk := range chunks {
		entries, err := s.manifests(ctx, chunk)
		if isDamage(err) {
			c.unreadable = append(c.unreadable, chunk)
		} else if err != nil {
			return c, err
		}
		for _, e := range entries {
			e.chunk, e.alone = chunk, len(entries) == 1
			if other, ok := c.entries[e.ID]; !ok || e.Modified.After(other.Modified) {
				c.entries[e.ID] = e
			}
		}
	}
	for e := range maps.Values(c.entries) {
		if e.Deleted || e.Labels[manifest.TypeLabelKey] != kopia.ManifestType {
			continue
		}
		var m kopia.Manifest
		if json.Unmarshal(e.Data, &m) != nil || m.RootEntry == nil {
			c.unreadable = append(c.unreadable, e.chunk)
			continue
		}
		point, ours := m.Tags[pointTag]
		sent, _ := strconv.ParseInt(m.Tags[sentTag], 10, 64) // both are only displayed
		pause, _ := time.ParseDuration(m.Tags[pauseTag])
		var from origin
		if json.Unmarshal([]byte(m.Tags[originTag]), &from) != nil {
			from = origin{}
		}
		c.snapshots = append(c.snapshots, stored{
			Snapshot: volumes.Snapshot{ID: e.ID, Point: point, Time: m.StartTime.ToTime().UTC(), Bytes: m.Stats.TotalFileSize,
				Files: int64(m.Stats.TotalFileCount), SentBytes: sent, Pause: pause, Data: from.Data, Descent: from.Descent, Default: from.Default},
			root: m.RootEntry, live: m.IncompleteReason != "", foreign: !ours, chunk: e.chunk, alone: e.alone,
		})
	}
	slices.SortFunc(c.snapshots, func(a, b stored) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.ID, b.ID)) })
	return c, nil
}

// manifestChunks returns the chunks of manifests that are not marked as deleted.
func (s *session) manifestChunks(ctx context.Context) (chunks []content.ID, err error) {
	options := content.IterateOptions{Range: index.PrefixRange(manifest.ContentPrefix)}
	err = s.contents.IterateContents(ctx, options, func(i content.Info) error {
		chunks = append(chunks, i.ContentID)
		return nil
	})
	return chunks, plain(err)
}

// manifests returns the entries of a chunk.
func (s *session) manifests(ctx context.Context, chunk content.ID) ([]manifestEntry, error) {
	data, err := s.get(ctx, chunk)
	if err != nil {
		return nil, err
	}
	var list struct {
		Entries []manifestEntry `json:"entries"`
	}
	text, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(text, maxChunkBytes)).Decode(&list)
	}
	if err != nil {
		return nil, malformed("%w", err)
	}
	return list.Entries, nil
}

// find returns a snapshot that Take has made.
func (s *session) find(ctx context.Context, id string) (stored, error) {
	c, err := s.catalog(ctx)
	i := slices.IndexFunc(c.snapshots, func(s stored) bool { return s.ID == id && !s.foreign })
	switch {
	case err != nil:
		return stored{}, err
	case i >= 0:
		return c.snapshots[i], nil
	case len(c.unreadable) > 0:
		return stored{}, Fail(volumes.Damaged, "the manifest of the snapshot %.64s is missing or damaged: use another snapshot", id)
	}
	return stored{}, Fail(volumes.Missing, "the repository has no snapshot %.64s", id)
}

// List returns the snapshots that can be restored, the newest first, and then those that are Unreadable. It leaves out those
// that are Live. If none can be restored but some are damaged, it fails with volumes.Damaged.
func List(ctx context.Context, r Repository) ([]volumes.Snapshot, error) {
	s, err := openToRead(ctx, r)
	if errors.Is(err, errErased) { // the scheduler erases an empty repository, but forgets a missing one
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer s.Close(ctx)
	c, err := s.catalog(ctx)
	if err != nil {
		return nil, err
	}
	_, unreadable, err := s.labels(ctx, c)
	if err != nil {
		return nil, err
	}
	var all []volumes.Snapshot
	points := map[string]bool{}
	for _, one := range c.snapshots {
		if !one.live && !one.foreign && !points[one.Point] {
			all = append(all, one.Snapshot)
			points[one.Point] = one.Point != ""
		}
	}
	if len(all) == 0 && len(c.unreadable)+len(unreadable) > 0 {
		return nil, Fail(volumes.Damaged, "no snapshot of the repository can be read: put its missing files back, or remove the snapshots")
	}
	for _, l := range unreadable {
		all = append(all, volumes.Snapshot{ID: l.snapshot, Time: l.Timestamp.UTC(), Unreadable: true})
	}
	return all, nil
}
