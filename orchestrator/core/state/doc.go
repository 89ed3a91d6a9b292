// Package state defines the orchestrator's in-memory model of one team's workloads, and the Store that tracks which
// parts of the model must be saved. It decides neither where a task runs (see package placement) nor what happens
// after a task ends (see package lifecycle and the controllers).
//
// The package does no I/O and reads no clock. It is part of "the core", the decision logic in package core. The
// code around the core, "the shell", passes in events and the current time, calls Core.Flush, and carries out the
// effects that Flush returns: it saves records in the replicated log, and then sends launches and kills to the
// master.
//
// # The model
//
//	Store ─┬─ Project ── Service ─┬─ Version
//	       ├─ Volume              ├─ Run (of a job)
//	       └─ Cluster ── Node     └─ Slot ── Task
//
// A [Project] is a set of services that are deployed together, usually from one Compose file. A [Service] is a
// workload of any kind: replicated, global (one replica on each eligible agent), a job, or a one-off job from
// `mezzo run`. Each change of a service's spec creates a [Version]. The current version is the one that the tasks
// should run, and the stable version is the one to which a failed update rolls back. A [Slot] represents one
// replica, and outlives the tasks that run in it. A [Task] is one Mesos task. A [Node] is an agent, and a [Volume]
// is data on one agent's disk.
//
// # Records
//
// Service, Version, Run, Slot, Task and Volume each embed a record, which is the part that survives a failover of
// the leading master. Other packages read a record's fields directly, but change them only through Edit:
//
//	sl.Edit().Busy = false
//
// Edit adds the record to the [Journal], so that the next Flush saves it. Except on a volume, Edit also marks the
// service dirty, which makes Flush call the service's [Controller] to reconcile it. Changes made while the service
// itself is being reconciled don't mark it dirty again; a controller that needs another pass calls
// [Service.MarkDirty].
//
// A field outside a record is lost at a failover, and only one package may set it. internal/lint checks this rule
// and the rule about Edit.
//
// # What holds a service back
//
// Five independent facts can keep a service from running or changing its tasks, and several can be true at once.
// The first two say what the user wants, and the other three say what the orchestrator may do. Most code asks one of
// the three methods that head the columns, which are derived from the facts:
//
//	fact                   cause                           StoppedOrResuming  WhyCannotLaunch  RecordsUnreliable
//	                                                       (wants no tasks)   (launches none)  (keeps its tasks)
//	Service.Stopped        `mezzo stop`                    yes
//	Phase.Resumes          started; awaits dependencies    yes
//	Store.Block            the team may not launch                            yes
//	Store.Paused           a backup was restored                              yes              yes
//	Service.FreezeReason   outdated backup, oversized spec                    yes              yes
//
// [Service.KeepsTasks] and [Service.WhyCannotLaunch] each describe one exception. Two similar names mean something
// else: [Phase.Held] only delays a change of version, and [Service.RequeueIfJournalFull] only spreads a large change
// over several calls of Flush.
//
// # Invariants
//
// These hold after each Flush. Every history of package core checks them as it goes (invariants_test.go there).
//
//  1. A service's versions are sorted by number, and none is above LastVersion. They include the current one, the stable one, and
//     that of each task. Its slots and its runs are sorted too.
//  2. A task is in exactly one slot, and has not ended. A slot lists its tasks in the order of their launches.
//  3. Two slots of a service or of one run have the same number only if one of them is retired.
//  4. A retired slot wants no task, and neither does a slot of a removed or stopped service.
//  5. A slot of a global service has tasks only on its own agent.
//  6. A task is ready only while it runs.
//  7. A slot's turn is not from a later rollout than the service's latest.
//  8. Store.Tasks, Node.Tasks, Node.Used, Version.Tasks, Volume.Tasks and Volume.Users are what follows from the slots and the
//     versions. No index keeps a service or a task that is gone.
//  9. The records are the model: Load builds the same one from them.
//  10. Nothing is left to do: to reconcile every service again has no effect.
//
// # Example: one replica, from submission to failover
//
// A user runs `mezzo up` for the project "shop", whose service "web" needs one replica.
//
//  1. Package admission calls [Store.NewService], [Service.AddVersion] and [Service.SetCurrent]. The journal now
//     contains the records "service/shop/web" and "version/shop/web/1", and the service is dirty.
//  2. Flush reconciles the service. The controller adds a slot with [Service.AddSlot], and calls [Slot.SetWant] to
//     say that the slot needs a task of version 1. [Store.AskForOffers] then asks the master for resource offers.
//  3. An offer arrives, and [Store.AddOffers] records it. In the next Flush, package placement chooses the agent and
//     calls [Slot.AddTask] and [Node.AddLaunch]. [Store.AnswerOffers] accepts the offer.
//  4. [Store.TakeEffects] returns the launch together with the record "slot/shop/web/1", which contains the task.
//     The shell saves the record before it sends the launch, so every replica that runs is on record.
//  5. The agent reports that the task is running, and package lifecycle sets TaskRecord.Ready. When the task has
//     stayed ready for the spec's Update.Monitor, the controller marks it as [Proven]. The rollout succeeds, and
//     version 1 becomes the stable version.
//  6. The leading master fails. The next leader rebuilds the model with [Store.Load]. Task.Confirmed is not stored,
//     so it is false until the master has answered the query that [Store.Subscribe] sends about each task.
//
// # Where to read on
//
// journal.go lists the stored keys, and taskstate.go defines when a task counts as ready or lost. The life cycles
// are [Phase] for a rollout, [Health] and [Readiness] for a task, and [DataStage] and [Ownership] for a volume.
//
// For volumes, mount.go explains per-replica names, alias.go renames, claim.go which mount gets which data, and
// ahead.go and migration.go what the orchestrator remembers so that old code does not meet new data, or the reverse.
//
//mezzo:pure package
package state
