package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/readable"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// TrashTime is how long the data of a removed volume stays.
const TrashTime = 7 * 24 * time.Hour

// DeletedRecord is the stored part of a Deleted.
type DeletedRecord struct {
	Volume VolumeRecord `json:"volume"` // as it was; it has an agent
	// Generation is the one with which its agent sets the data aside.
	Generation int64     `json:"generation"`
	Removed    time.Time `json:"removed"`
	Expires    time.Time `json:"expires"`
	Mark       Mark      `json:"mark,omitempty"` // of its data
	// Purging is set once its agent may have been asked to delete the data. It can't be brought back then.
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

// Name returns the name of the retained copy.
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

// Earlier describes the volumes that were deleted under the same name before d, and can still be undeleted. It returns "" if there
// are none. The latest deleted volume is often the empty one that a deployment has created after a deletion by mistake.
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

// Edit returns the record for a change. The store saves it.
func (d *Deleted) Edit() *DeletedRecord {
	d.store.Journal.Put("deleted/"+d.Name(), &d.DeletedRecord)
	return &d.DeletedRecord
}

// Forget deletes the record.
func (d *Deleted) Forget() {
	delete(d.store.Trash, d.Name())
	d.store.Compaction.Removed(1)
	d.store.Journal.Put("deleted/"+d.Name(), nil)
	d.store.dropMigrations(d.Volume.Project)
}

// AddDeleted puts a copy of a volume's record into the trash.
func (st *Store) AddDeleted(v *Volume, generation int64) *Deleted {
	d := &Deleted{DeletedRecord{Volume: v.VolumeRecord, Generation: generation, Removed: st.Now, Expires: st.Now.Add(TrashTime)}, st}
	st.Trash[d.Name()] = d
	d.Edit().Mark = v.Mark()
	return d
}

// DeletedAs returns the deleted volumes that had a name, the latest last.
func (st *Store) DeletedAs(name string) (all []*Deleted) {
	found := map[int64]*Deleted{}
	for _, d := range st.Trash {
		if d.Volume.HasName(name) {
			found[d.Generation] = d
		}
	}
	for _, generation := range sorted.Keys(found) {
		all = append(all, found[generation])
	}
	return all
}
