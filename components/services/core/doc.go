// Package core makes all decisions of the scheduler for services and jobs. One Core serves one tenant, a
// team, which is one framework at the master. It is a pure core: the shell, package services, does the I/O.
//
// The shell passes in any number of events (Handle) and requests (Submit, Command), and then calls Flush. Events only
// record facts, and mark the services that they concern. Flush compares each marked service with its desired state
// ("settles" it), fills the offers, and returns the effects. So the core never holds an offer, and a service that
// nothing has happened to costs nothing.
//
// # Slots
//
// A service has one slot for each replica. A slot usually has one task. While it is replaced start-first, it has two:
//
//	slot 1:  v2 ready                    done
//	slot 2:  v1 ready, v2 starting       v1 stops when v2 has been ready for Update.Monitor
//	slot 3:  v1 ready                    waits for its turn
//
// Updates, rollbacks, drains and restarts are the same rule: the newest task that has the wanted version is the
// slot's keeper, and other tasks stop once the keeper has proven itself. A rollout only gives out turns, and judges
// the result. A rollback just changes the wanted version, which makes the old tasks keepers again.
//
// A task whose version differs only in its size is resized instead, if its agent has room; see resize.go.
//
// The tasks of a silent agent count as unknown, and then as lost; see silence.go.
//
// Volumes move with their services, and are restored; see transfer.go and evacuate.go.
//
// A one-off job, as of `mezzo run`, is a service with one slot and none of these rules; see oneoff.go. A gang is a set
// of those; see gang.go and gather.go.
//
// # Invariants
//
//  1. A task is saved before it is launched, and a kill before it is sent. So a task that the records lack is not
//     wanted, and a new Core goes on where the last one stopped. Only pulls are not saved; they are repeated.
//     A restore from a backup is the exception; see adopt.go.
//  2. A volume is tied to an agent before its first task starts. A task that writes to a volume is replaced only
//     when it is known to have ended; see also orphan.go.
//  3. A ready task stops for an update or a move only if its replacement is ready, or has room to start.
//  4. The framework is suppressed unless a slot or a resize waits for an offer.
//
// docs/guides/services.md describes the behaviour for users, and docs/design/028-services.md gives the reasons.
//
//mezzo:pure package
package core
