package space

// This file says how much space the agent frees by removing caches and old sandboxes.

import "mezzo/internal/diskspace"

// Wanted returns the shared space that caches and old sandboxes must leave free on a disk: the fraction headroom, less the space that
// is free besides, and at least what ends a shortage.
func Wanted(disk diskspace.Space, headroom float64, besides Use) (want Use) {
	unit, size := unitOf(Disk{Space: disk}), Use{int64(disk.Bytes), int64(disk.Inodes)}
	for _, of := range dimensions {
		*of(&want) = max(shortUntil*(*of(&unit)), int64(headroom*float64(*of(&size)))-*of(&besides))
	}
	return want
}

// EndsSpentShare returns the shared space at which a tenant that has used up its share can go on, if the space comes from its own
// files. The free space of disk is the shared space, and held is what the tenant has there without a reservation.
func EndsSpentShare(disk diskspace.Space, held Use) (want Use) {
	unit, shared := unitOf(Disk{Space: disk}), Use{int64(disk.FreeBytes), int64(disk.FreeInodes)}
	for _, of := range dimensions {
		unit := *of(&unit)
		*of(&want) = max(shareFloor(*of(&held), *of(&shared), unit)/3*4+unit/8, pledgeAbove*unit) // see judgeShares and setCeiling
	}
	return want
}

// MayChangeShares reports whether the files that no container uses are worth another look. before is the disk at the last look. They
// are not if no decision depends on them, because so much is free, or if the free space shows that they have hardly changed.
func MayChangeShares(before, now diskspace.Space) bool {
	unit := unitOf(Disk{Space: now})
	was, is := Use{int64(before.FreeBytes), int64(before.FreeInodes)}, Use{int64(now.FreeBytes), int64(now.FreeInodes)}
	for _, of := range dimensions {
		unit, change := *of(&unit), *of(&is)-*of(&was)
		isAmple := *of(&is) >= 4*shareBelow*unit // shareFloor is then the same for all tenants
		if !isAmple && max(change, -change) > unit/16 {
			return true
		}
	}
	return false
}
