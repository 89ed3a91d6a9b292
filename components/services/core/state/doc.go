// Package state has the model of one team's workloads, and the store that saves it. It decides neither where a task runs nor
// what follows its end.
//
//	Store ─┬─ Project ── Service ─┬─ Version
//	       ├─ Volume              ├─ Run (of a job)
//	       └─ Cluster ── Node     └─ Slot ── Task
//
// Service, Version, Run, Slot, Task and Volume each embed a record, which is their stored part. Other packages read a record
// directly, and change it only through Edit:
//
//	sl.Edit().Busy = false
//
// The store then saves the record at the next Flush, and has the service's Controller reconcile it. A controller sees its own
// changes, so those cause no second pass unless it calls MarkDirty. Each field outside a record is lost at a failover, and has one
// package that sets it. internal/lint checks both rules.
//
//mezzo:pure package
package state
