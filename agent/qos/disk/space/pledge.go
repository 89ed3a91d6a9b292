package space

import "mezzo/internal/diskspace"

// KeptFromPledges returns the shared bytes that no new reservation gets.
func KeptFromPledges(disk diskspace.Space) int64 {
	return pledgeAbove * unitOf(Disk{Space: disk}).Bytes
}
