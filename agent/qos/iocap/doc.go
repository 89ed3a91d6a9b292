// Package iocap decides how fast borrowers may use a disk, so that other tasks don't wait behind their requests. It is pure.
//
// Weights divide a disk's time, but a commit still waits for the requests that the disk has already taken. The only cure is
// a disk with time to spare. So while the disk is congested and a task within its share waits for it, the Policy caps the
// tasks that are above their share. Afterwards it raises the caps, first slowly and then fast. For example, on a disk of 9 MiB/s:
//
//	second  backup's cap  the database
//	0       none          waits 45 % of the time
//	1       6 MiB/s       still waits, while the disk's queue drains
//	3       4 MiB/s       no longer waits
//	8       4.2 MiB/s     the cap rises by 5 % each second
//	23      8.7 MiB/s     waits again, and the cap falls by a third
//
// A task can pretend to wait. So a wait counts only while the disk's own counters show congestion, no cap is below the
// borrower's share, and a cap that does not end the congestion is lifted.
//
//mezzo:pure package
package iocap
