package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// TrashTime is how long an agent keeps the data of a deleted volume, so that a user can undelete it.
const TrashTime = 7 * 24 * time.Hour

// DeletedRecord is the stored part of a Deleted.
type DeletedRecord struct {
	Volume VolumeRecord `json:"volume"` // the volume's record at its deletion; it always names an agent
	// Generation is the generation under which the agent sets the data aside. It is a part of the retained copy's
	// name.
	Generation int64     `json:"generation"`
	Removed    time.Time `json:"removed"`
	Expires    time.Time `json:"expires"`
	Mark       Mark      `json:"mark,omitempty"` // tells which migrations the data may lack; see migration.go
	// Purging is set once the agent may have been asked to erase the data. The volume can't be undeleted from then
	// on.
	Purging bool `json:"purging,omitempty"`
	// Bytes and Written are as in volumes.Aside. They are zero until the agent has set the data aside.
	Bytes   int64     `json:"bytes,omitempty"`
	Written time.Time `json:"written,omitzero"`
}

// Deleted is a volume that a user has removed, and whose data its agent still keeps.
type Deleted struct {
	DeletedRecord
	store *Store
}

// Name returns the name of the retained copy, NAME@GENERATION, which is also its key in Store.Trash.
func (d *Deleted) Name() string { return volumes.AsideName(d.Volume.Name, d.Generation) }

// Describe returns a text such as "shop_data@1798444800000 (deleted 2027-01-01 10:00:00, 12MiB on h2)".
func (d *Deleted) Describe() string {
	size := ""
	if d.Bytes > 0 {
		size = readable.Bytes(float64(d.Bytes)) + " "
	}
	return fmt.Sprintf("%s (deleted %s, %son %s)",
		d.store.CurrentName(d.Name()), d.Removed.UTC().Format(time.DateTime), size, d.Volume.Host)
}

// Earlier lists for users the volumes that were deleted under the same name before d and can still be undeleted,
// the newest first. It returns "" if there are none. The list matters because the most recently deleted volume is
// often not the one that a user wants: after a deletion by mistake, the next deployment creates an empty volume
// with the same name.
func (d *Deleted) Earlier() string {
	const most = 5
	var all []string
	for _, other := range slices.Backward(d.store.DeletedAs(d.Volume.Name)) {
		if other.Generation < d.Generation && !other.Purging {
			all = append(all, other.Describe())
		}
	}
	if len(all) > most {
		all = append(all[:most], fmt.Sprintf("and %d more", len(all)-most))
	}
	return strings.Join(all, ", ")
}

// Edit returns the record so that the caller can change it. The next Flush saves the record. The caller must not
// change the volume's names or project, or the times. Use SetPurging for Purging.
func (d *Deleted) Edit() *DeletedRecord {
	d.store.Journal.Put("deleted/"+d.Name(), &d.DeletedRecord)
	return &d.DeletedRecord
}

// Forget removes the deleted volume from the trash and deletes its record. It does not erase the data on the agent.
func (d *Deleted) Forget() {
	d.leave()
	d.store.Compaction.Removed(1)
	d.store.Journal.Put("deleted/"+d.Name(), nil)
	d.store.dropMigrations(d.Volume.Project)
	d.store.releaseNeedlessClaims(d.Volume.Project)
	d.store.DropOrigins(d.Volume.Project)
}

// AddDeleted adds a copy of v's record to the trash, where it expires after TrashTime. It does not remove v itself;
// see ForgetVolume.
func (st *Store) AddDeleted(v *Volume, generation int64) *Deleted {
	d := &Deleted{DeletedRecord{Volume: v.VolumeRecord, Generation: generation, Removed: st.Now, Expires: st.Now.Add(TrashTime)}, st}
	d.Volume.Aliases = slices.Clone(v.Aliases)
	d.enter()
	d.Edit().Mark = v.Mark()
	return d
}

// DeletedAs returns the deleted volumes whose own name or alias was name, in ascending order of generation, so the
// latest comes last.
func (st *Store) DeletedAs(name string) (all []*Deleted) {
	found := map[int64]*Deleted{}
	for _, d := range st.trash.byName[name] {
		found[d.Generation] = d
	}
	for _, generation := range sorted.Keys(found) {
		all = append(all, found[generation])
	}
	return all
}

// DeletedOf is like DeletedAs for an own name.
func (st *Store) DeletedOf(own string) []*Deleted {
	return slices.DeleteFunc(st.DeletedAs(own), func(d *Deleted) bool { return d.Volume.Name != own })
}

// hasTrash reports whether the trash contains a deleted volume of a project.
func (st *Store) hasTrash(project string) bool { return st.trash.ofProject[project] > 0 }

// SetPurging sets DeletedRecord.Purging.
func (d *Deleted) SetPurging() {
	d.leave()
	d.Edit().Purging = true
	d.enter()
}

// DueTrash returns the deleted volumes that are being purged or whose time is over, sorted by name. It also returns when the next
// one is due, or zero. It does not visit the others.
func (st *Store) DueTrash() (due []*Deleted, next time.Time) {
	visit := func(d *Deleted) bool {
		if expiry := st.Clock.Expiry(st.Now, d.Expires.Add(-TrashTime), TrashTime); expiry.After(st.Now) && !d.Purging {
			next = timers.Earliest(next, expiry)
			return false
		}
		due = append(due, d)
		return true
	}
	st.trash.order.Scan(visit)
	st.trash.order.Reverse(visit) // A date in the future counts as an earlier one; see clock.Watch.Date.
	slices.SortFunc(due, func(a, b *Deleted) int { return cmp.Compare(a.Name(), b.Name()) })
	return slices.Compact(due), next
}

// trashIndex finds deleted volumes. A team that creates and removes an environment for each change collects thousands in TrashTime.
type trashIndex struct {
	order     *btree.BTreeG[*Deleted] // first those that are being purged, and then by their expiry
	byName    map[string][]*Deleted   // by each own name and alias; no list is empty
	ofProject map[string]int          // their number, by project; never 0
}

func newTrashIndex() trashIndex {
	less := func(a, b *Deleted) bool {
		if a.Purging != b.Purging {
			return a.Purging
		}
		return cmp.Or(cmp.Compare(a.Expires.UnixNano(), b.Expires.UnixNano()), cmp.Compare(a.Volume.Name, b.Volume.Name),
			cmp.Compare(a.Generation, b.Generation)) < 0
	}
	return trashIndex{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}), map[string][]*Deleted{}, map[string]int{}}
}

// enter adds d to Store.Trash and its index.
func (d *Deleted) enter() {
	x := &d.store.trash
	d.leave()
	d.store.Trash[d.Name()] = d
	x.order.Set(d)
	x.ofProject[d.Volume.Project]++
	for _, name := range append([]string{d.Volume.Name}, d.Volume.Aliases...) {
		x.byName[name] = append(x.byName[name], d)
	}
}

// leave removes the entry with d's name from Store.Trash and its index, if there is one.
func (d *Deleted) leave() {
	x, known := &d.store.trash, d.store.Trash[d.Name()]
	if known == nil {
		return
	}
	delete(d.store.Trash, known.Name())
	x.order.Delete(known)
	x.ofProject[known.Volume.Project]--
	if x.ofProject[known.Volume.Project] == 0 {
		delete(x.ofProject, known.Volume.Project)
	}
	for _, name := range append([]string{known.Volume.Name}, known.Volume.Aliases...) {
		x.byName[name] = slices.DeleteFunc(x.byName[name], func(other *Deleted) bool { return other == known })
		if len(x.byName[name]) == 0 {
			delete(x.byName, name)
		}
	}
}
