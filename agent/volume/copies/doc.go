// Package copies keeps the copies of a named volume on an agent's disk: the volume itself, the incoming copy that a restore or
// a move fills, and former copies that were set aside.
//
//	<NamedRoot>/@role/@principal/NAME/          the volume: data/, and copy.json if an Install has made it
//	<NamedRoot>/@role/@principal/NAME@7/        the copy that the step of generation 7 has set aside
//	<NamedRoot>/steps/@role/@principal/NAME/    what only steps use:
//	    seen.json                               the latest generation that a step has named
//	    incoming/                               like the volume; it has copy.json only while it is complete
//	    fetched/  taken/                        what the last Fetch and the last Take remember; it may be lost
//	    scratch/                                the room of a running Take
//
// A copy's generation is in its own directory, so one rename changes both. No launch accepts a name with "@".
//
// An Install of generation 7 takes two renames, so that the former copy is never in a place that the agent cleans up:
//
//  1. incoming becomes NAME@7.
//  2. NAME@7 and NAME are exchanged.
//
// After a crash between the two, NAME@7 has generation 7, which a former copy never has. Recover then does step 2.
//
// # Invariants
//
//  1. This package deletes only what is below steps/, and directories without data.
//  2. A change has reached the disk when its method returns.
//  3. The caller runs one method at a time for each volume. During Install and Retire, it keeps the Gate closed.
package copies
