// Package waltest simulates a disk for tests of the write-ahead log and of the code above it: a
// directory in memory that can lose power, fail, fill up and return damaged data.
//
//	d := waltest.New()
//	w, _, err := wal.Open(cfg, wal.Deps{FS: d, …})
//	…
//	after := d.Crash(rng)   // what a loss of power would leave now
//
// Synced data survives a crash. Unsynced data survives at random: a write may leave only some of its
// sectors or only its first bytes, and each change to the directory survives independently of the
// others. If a sync fails, its data stays readable until power is lost, but no later sync saves it.
// This model is harsher than most real disks.
//
// A Disk is safe for concurrent use.
package waltest
