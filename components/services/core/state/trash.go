package state

import (
	"time"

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
}

// AddDeleted puts a copy of a volume's record into the trash.
func (st *Store) AddDeleted(v *Volume, generation int64) *Deleted {
	d := &Deleted{DeletedRecord{Volume: v.VolumeRecord, Generation: generation, Removed: st.Now, Expires: st.Now.Add(TrashTime)}, st}
	st.Trash[d.Name()] = d
	d.Edit()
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
