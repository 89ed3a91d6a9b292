package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/internal/sorted"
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

// Edit returns the record so that the caller can change it. The next Flush saves the record.
func (d *Deleted) Edit() *DeletedRecord {
	d.store.Journal.Put("deleted/"+d.Name(), &d.DeletedRecord)
	return &d.DeletedRecord
}

// Forget removes the deleted volume from the trash and deletes its record. It does not erase the data on the agent.
func (d *Deleted) Forget() {
	delete(d.store.Trash, d.Name())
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
	st.Trash[d.Name()] = d
	d.Edit().Mark = v.Mark()
	return d
}

// DeletedAs returns the deleted volumes whose own name or alias was name, in ascending order of generation, so the
// latest comes last.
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
