// Package transfer brings groups of volumes to an agent: it moves them, restores them from snapshots, or returns to copies
// that were set aside. It decides which step comes next. Package volumemove gives it a World, which knows tasks and agents.
//
//	           placing   copying              preparing   stopping   finishing           installing   starting
//	move       offer     take, fetch, again   waits       tasks end  take, fetch         install      commit
//	restore    offer     fetch                waits       tasks end                      install      commit
//	recover    offer     fetch                                                           install      commit
//	return     offer                          waits       tasks end                      install      commit
//
// # Invariants
//
//  1. From the phase "stopping" until the commit, no task starts with the volumes. So a move's last pass misses no write.
//  2. Only the commit changes the agent of a volume, and it does so for the whole group in one transaction. A transfer that
//     fails earlier leaves the source as it was, unless it has begun to install in place: see Transfer.Unfinished. Nothing
//     undoes a commit.
//  3. Each step can be repeated, so a new leader goes on with the stored ones.
//  4. What remains to be done on an agent outlives its transfer as a finalizer: see finalizer.go.
//
// docs/design/volumes.md#transfers gives the reasons.
//
//mezzo:pure package
package transfer
