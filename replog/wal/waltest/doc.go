// Package waltest simulates a disk for tests of the write-ahead log and of the code above it: a
// directory in memory that can lose power, fail, fill up and return damaged data.
//
//	d := waltest.New()
//	w, _, err := wal.Open(cfg, wal.Deps{FS: d, …})
//	…
//	after := d.Crash(rng)   // what a loss of power would leave now
//
// Synced data survives a crash. Of the rest, a random part survives, which the seed decides: single
// sectors of a write, or the first bytes of one, and single changes of the directory in any order.
// After a sync that failed, the data can be read until power is lost, but no later sync writes it.
// That is harsher than most disks are.
//
// A Disk is safe for concurrent use.
package waltest
