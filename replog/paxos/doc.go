// Package paxos decides which entry is at which position of the replicated log, so that all
// replicas agree although messages get lost, disks are slow and machines crash.
//
// The algorithm is Multi-Paxos. If you know Raft, most of it will look familiar: a ballot is a Raft
// term, and chosen means committed. The differences are listed below.
//
// The package is a pure core: it does no I/O, has no clock, goroutine or lock, and takes its
// randomness from a seed. Package replog is the shell that owns it:
//
//	core.Tick(now)          // time has passed
//	core.Step(message)      // a message has arrived
//	core.Propose(Data, b)   // the caller wants to append b; only the leader can
//	r := core.Ready()       // what the shell must do because of all that
//
// # Roles
//
// The leader proposes entries. All replicas accept them, which means that they store them, and find
// out which ones are chosen. The voters, also called members, count for majorities. A learner
// copies the log and has no vote yet. A quorum is more than half of the voters, so any two quorums
// share a voter. Everything below rests on that.
//
// # Ballots
//
// Each attempt to lead has a number, its ballot. Ballots are written "round.slot": the slot belongs
// to one voter for ever, so two replicas never use the same ballot, and a replica never uses one
// twice. A replica that has promised a ballot ignores all lower ones. It saves the promise to its
// disk before it answers; accepting an entry implies the same promise.
//
// # How a leader is elected
//
//  1. A candidate sends PreVote to ask whether the voters would promise. Nothing is saved
//     for this, so a replica that returns from a partition does not disturb a working leader.
//  2. After PreVoteOK from a quorum it sends Prepare with a ballot above all that it has seen.
//  3. Each Promise carries the entries that the voter accepted and does not know to be chosen.
//  4. With promises of a quorum, the candidate proposes these entries again at its own ballot:
//     for each position the one with the highest ballot, and Nop where there is none.
//  5. Its term begins, and it accepts new entries, once all of them are chosen and a quorum has
//     answered an Accept. The answers show that nobody else was elected while the promises were on
//     their way.
//
// Step 4 is why nothing chosen is lost. A chosen entry is on a quorum of disks; the promises come
// from a quorum too; so at least one Promise contains the entry, or comes from a voter that knows
// it as chosen, and then the candidate fetches it first. If promises have different entries for a
// position, the one with the highest ballot is right: its leader went through step 4 after the
// other ballot was given up.
//
// # How entries are chosen
//
// The leader sends Accept, the voters save the entries and answer Accepted. A position is chosen
// when a quorum has saved its entry at the same ballot. The leader need not wait: many positions
// can be under way at once.
//
// Every message carries a watermark, Message.Chosen: the sender knows that all positions below it
// are chosen. A follower treats an entry below the leader's watermark as chosen only if the entry
// arrived at this leader's ballot. An entry from an older ballot may differ from the chosen one, so
// the follower fetches that position instead.
//
// # Example
//
// Replicas a, b and c; a leads at ballot 1.1. It appends x, and then its machine is paused for a
// while. The same story with every message is testdata/scripts/example.txt, which is a test.
//
//	a → b, c   Accept 1.1    1:x      a proposes x at position 1; the message to c gets lost
//	b → a      Accepted 1.1  [1,2)    a and b have x on disk: it is chosen, and a tells its caller
//	                                  a is paused; the lease that b and c granted it ends
//	b → c      PreVote 2.2            "would you promise 2.2?"
//	c → b      PreVoteOK 2.2          "yes"
//	b → b, c   Prepare 2.2            "ignore all ballots below 2.2 from now on"
//	c → b      Promise 2.2            c has accepted nothing
//	b → b      Promise 2.2   1:x      b has x, which may have been chosen
//	b → c      Accept 2.2    1:x      so b proposes x again, at its own ballot
//	c → b      Accepted 2.2  [1,2)    x is chosen at 2.2 as well; b's term begins at position 2
//	a → b      Accept 1.1    2:y      a continues, as if nothing had happened
//	b → a      Nack 2.2               a's term is over, and the result of appending y is unknown
//	b → a, c   Accept 2.2    2:seal   b's own entries begin with the seal of its term, and y is gone
//
// # Leases
//
// Paxos keeps the log correct even if two replicas believe that they lead. The masters need more:
// only one of them may act. So each Accept, heartbeats included, renews a lease: for
// Config.LeaseTicks after a voter has received one, it promises nothing to another candidate. The
// leader counts its own lease from the tick at which it sent the messages that a quorum has
// answered, and subtracts a margin (skewTicks) for clocks that run faster than its own:
//
//	leader     sent ├──────────── LeaseEnd ┤
//	voter         received ├──────── promises nobody else ────────┤
//
// The leader's lease ends first, and a new leader needs a promise from one of these voters. A
// replica that restarts may have granted a lease before, so it waits for a full one. If no quorum
// answers, the leader is no longer certain and must not act, but it stays the leader for
// two more lease periods (abandonLeases), in case the others are only slow. All replicas wait longer
// if the leader is busy, or renewals have recently come late (patience.go).
//
// # Changes of the membership
//
// The set of voters is itself an entry of kind Members, and applies to the positions after it. Two
// rules make this safe. Only one voter is added or removed at a time, so that a quorum before and a
// quorum after the change share a replica. And the leader proposes nothing after the change until
// it is chosen. A candidate that finds such a change among the entries of its promises stops there,
// gets it chosen, and is elected again by the new voters.
//
// A replica is identified by its disk. With an empty disk it has a new ID: it joins as a learner,
// copies the log, and gets its own vote after the old disk's vote was removed. If it kept its old
// vote, it would have forgotten promises that others rely on.
//
// Anybody who can reach a replica can become a learner. A learner gets a vote only if the leader's
// Config.Peers names it, it has caught up, and it has been in contact for a trial period
// (trialTicks).
//
// # Catching up
//
// A replica that sees a higher watermark than its own sends Fetch. The answer, a message of type
// Chosen, contains the missing entries. If they were truncated meanwhile, the answer says where the
// log begins now and who the voters are there, and the replica continues from that position.
//
// # Damaged disks
//
// A replica whose disk has lost its last writes is in doubt. It accepts entries, but until it has
// caught up, its promise does not show that nothing else was chosen. See doubt.go.
//
// # Restored disks, and the leftovers of old leaders
//
// Each term after the first begins with a seal, a Nop with a random number, and every message lists the sender's latest seals.
// Replicas whose seals differ ignore each other. A new leader also drops the entries of older ballots that lie behind a seal. See
// lineage.go.
//
// # Recovery when a majority is lost for good
//
// Recover turns one surviving disk into a new ensemble with one member. The new ensemble's ID shows
// that it replaces the old one. Replicas of the old one are ignored, and stop taking part in
// anything once they hear of the new one.
//
// # Assumptions
//
//  1. Data that a disk reported as durable is not lost, or the disk comes back empty with a new ID,
//     or the shell sets State.Doubt. An entry survives as long as one of its copies does.
//  2. Replicas do not lie. Messages may be lost, repeated, reordered and late.
//  3. For leases only: during a lease, no clock gains more than skewTicks on another. Which
//     entries are chosen never depends on time.
//
// # Compared with Raft
//
//   - A log may have holes. A voter that missed some entries still accepts newer ones and
//     counts for them; Raft's followers must catch up first.
//   - Any voter can be elected. It learns missing entries from the promises, while Raft elects
//     only a candidate whose log is up to date.
//   - There are no snapshots here. The user of the log writes what it still needs again, and
//     truncates the rest (see package state).
//
// # What the tests check
//
// TestSim runs whole ensembles on a simulated network, disk and clock, one history for each seed:
// messages are lost, repeated and delayed, replicas crash, pause, tear writes, lose their last
// writes or their disks and are recovered, clocks run at different speeds. It fails if
//
//   - two replicas have different entries chosen at a position, or an acknowledged one is lost,
//   - two replicas are elected with the same ballot, or a term begins before an acknowledged entry,
//   - what one leader has appended is chosen behind what a later one has,
//   - two replicas have a valid lease at the same time,
//   - a replica that reports positions as readable lacks one of them,
//   - an invariant of Core.Check is broken, or
//   - the ensemble does not elect a leader and accept appends after all faults have ended.
//
// `make sim SEEDS=10000` runs that many histories. A failure names its seed; this replays it and
// prints every message:
//
//	go test ./replog/paxos -run TestSim -seed N
//
// TestExhaust visits all states that a small ensemble can reach, breadth-first. TestScripts runs
// the histories in testdata/scripts, which are written to be read.
//
// Sources: Lamport, Paxos Made Simple, 2001; Lamport, Malkhi, Zhou, Reconfiguring a State Machine,
// 2010; Gray, Cheriton, Leases, 1989.
//
//mezzo:pure package
package paxos
