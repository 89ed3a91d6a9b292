// Package replog is a replicated log: a sequence of entries that several replicas keep on their
// disks. An entry that was acknowledged is on a majority of them, so it survives the loss of the
// others. One replica at a time leads and appends; all can read.
//
//	log, err := replog.Open(cfg, deps)     // start a replica
//	api.RegisterReplicaServer(server, log.Server())
//	term, err := log.Elect(ctx)            // returns once this replica leads
//	pos, err := term.AppendWait(ctx, data) // until <-term.Done()
//	for e, err := range log.Read(log.Begin(), log.End()) { … }
//
// A single replica is a log too. It elects itself, and an append costs one sync of its disk.
//
// # Guarantees
//
//  1. An acknowledged entry is at its position for every reader, whatever crashes, as long as a
//     majority of the disks survives. It stays until it is truncated.
//  2. All replicas have the same entry at a position.
//  3. A leader's entries begin at Term.Start, after everything that was acknowledged in earlier
//     terms. No other leader's entries come between them.
//  4. An append that fails with ErrDemoted may or may not be in the log. The next leader knows: the
//     entry is either in the log before that leader's Term.Start, or lost for good.
//  5. Before Term.Until, no other replica leads. A leader that acts on the outside world must check
//     that deadline, because its machine may have been paused.
//
// # How it works
//
// The protocol is in package paxos, which does no I/O. This package is the shell around it. One
// goroutine, the loop, owns the protocol's core:
//
//	Term.Append ──→ proposals ┐          ┌→ peers ──→ gRPC streams to the other replicas
//	other replicas ──→ inbox ─┼→ loop ───┤
//	time ──→ ticks ───────────┘    ↑     └→ saves ──→ package wal ──→ disk
//	                               └─────────── durable ←───┘
//
// A message that relies on something on this disk, such as a promise, waits until the WAL reports
// it as durable. Everything that arrives while the disk is busy shares the next write, so many
// appends cost one sync.
//
// A disk failure terminates the process (Deps.Fatal). While a disk is full, its replica neither
// promises nor accepts anything, and it continues when there is room.
package replog
