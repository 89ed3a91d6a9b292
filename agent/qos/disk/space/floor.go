package space

// The agent also writes for its tenants: it pulls images, fetches URIs, and copies volumes. It can't freeze that work, so it refuses
// it. Each kind of work has a floor: the shared space that it must leave free.

import (
	"mezzo/internal/diskspace"
)

// Purpose is a kind of work for which the agent writes to its disk.
type Purpose int

// Purposes.
const (
	ForLaunch      Purpose = iota // a new container's URIs, and the files that its image puts into new volumes
	ForSizedLaunch                // the same, as far as the container's size covers them
	ForImage                      // a blob or a layer of an image
	ForBundle                     // uploaded files that a container mounts
	ForVolume                     // a new, empty volume
	ForImport                     // a volume from an archive
	ForCopy                       // a restored or moved volume, and the scratch files of a snapshot
	ForSnapshot                   // the data in a repository of snapshots
	ForIndex                      // the rest of a repository. To delete snapshots, kopia must first write some indexes
	ForStaging                    // the scratch files of a snapshot that no user has asked for
	ForDefault                    // the data of such snapshots in a repository; see Budget
)

// Floor returns the shared space that work must leave free on a disk. headroom is the agent's --gc_disk_headroom. held is all that
// the work's tenant has there without a reservation, or nil if no share limits it.
func (p Purpose) Floor(disk diskspace.Space, headroom float64, shared Use, held *Use) (floor Use) {
	unit, size := unitOf(Disk{Space: disk}), Use{int64(disk.Bytes), int64(disk.Inodes)}
	for _, of := range dimensions {
		*of(&floor) = p.forTasks(*of(&unit), int64(headroom*float64(*of(&size))))
		if held != nil {
			*of(&floor) = max(*of(&floor), p.forOtherTenants(*of(held), *of(&shared), *of(&unit)))
		}
	}
	return floor
}

// forTasks returns what the work must leave to running tasks.
func (p Purpose) forTasks(unit, headroom int64) int64 {
	notShort := shortUntil * unit // the shared space that ends a shortage
	switch p {
	case ForStaging:
		return notShort + unit
	case ForDefault: // New reservations must still be pledged.
		return max(pledgeAbove*unit, headroom)
	case ForLaunch, ForCopy:
		return notShort
	case ForVolume:
		return min(notShort, headroom)
	case ForImport:
		return headroom
	case ForSnapshot:
		return max(notShort, headroom)
	case ForIndex:
		return headroom / 2
	default: // A task with a size must be able to start on a disk that is short.
		return 0
	}
}

// forOtherTenants returns what the work must leave by its tenant's share.
func (p Purpose) forOtherTenants(held, shared, unit int64) int64 {
	floor := shareFloor(held, shared, unit)
	switch p {
	case ForLaunch:
		return floor
	case ForImage, ForBundle: // These stop later, so that a tenant can still replace the task that has used up its share.
		return min(floor, shareBelow/2*unit)
	case ForImport, ForCopy, ForSnapshot, ForStaging: // These stop earlier, so that they never get a task of their tenant frozen.
		return min(floor/3*4, (shareBelow+1)*unit)
	default:
		return 0
	}
}

// Covers reports whether u has at least the bytes and the files of v.
func (u Use) Covers(v Use) bool { return u.Bytes >= v.Bytes && u.Files >= v.Files }

// Max returns the larger bytes and the larger files of u and v.
func (u Use) Max(v Use) Use { return Use{max(u.Bytes, v.Bytes), max(u.Files, v.Files)} }

// IsSmallLaunch reports whether launches have written so little that they go on, however full the disk is.
func IsSmallLaunch(disk diskspace.Space, written Use) bool {
	unit := unitOf(Disk{Space: disk})
	return written.Bytes <= unit.Bytes/8 && (disk.Inodes == 0 || written.Files <= unit.Files/8)
}
