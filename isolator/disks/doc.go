// Package disks finds the disks below directories, and switches on the mechanism that divides a busy disk by the weights
// of cgroups. Without such a mechanism, the kernel ignores all I/O weights.
//
// There are two. The scheduler BFQ needs no knowledge of the disk, but can't keep up with NVMe. io.cost is cheap, and
// slows all cgroups by weight while requests take longer than a target. docs/design/isolation.md#disk-io has the measurements.
//
// The package changes only disks that have the kernel's defaults, and no change outlives a reboot.
package disks
