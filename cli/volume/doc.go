// Package volume has `mezzo volumes`, with its archives, snapshots and transfers, and `mezzo recover`.
package volume
