// Package state keeps named, versioned variables in the replicated log. It is a small database for
// the working set of a program, such as the masters' registry.
//
//	s := state.Open(log, state.Config{})        // on every replica; follows the log
//	logTerm, err := log.Elect(ctx)
//	term, err := s.Lead(ctx, logTerm)           // until <-logTerm.Done()
//	v, err := term.Fetch(ctx, "jobs/1")
//	v, ok, err := term.Store(ctx, v.Mutate(b))  // not ok: the variable has changed since Fetch
//
// Fetch, Names, Store, Expunge and Commit are linearizable: each sees everything that was finished
// before it began, whichever replica led then.
//
// # How variables are stored in the log
//
// An entry is a list of changes: variables put with their new values, and names deleted. Every
// replica applies the entries in order and so has all variables in memory, at about 200 bytes each
// in addition to name and value. The version of a variable is the position of the entry that last
// changed it.
//
// Only the leader changes variables, and only after it has applied everything from before its term.
// It can therefore check versions before appending, and the entry itself is unconditional. Such an
// entry has the same effect on every replica, even on one that starts reading after earlier entries
// were truncated.
//
// # How the log stays short
//
// There are no snapshots. When the log is larger than twice the live variables plus
// Config.SpareBytes, each new entry also rewrites the oldest live variables, which keep their versions.
// Then nothing needs the entries before the oldest variable, and the leader truncates them:
//
//	position     1      2      3      4
//	entry        a=1    b=1    a=2    b=2       the live values are at 3 and 4
//	append c=1   →  position 5: c=1, a=2        a is rewritten
//	truncate     →  the log begins at 4
//
// So the work of cleaning is spread over the changes, and nobody ever waits for it.
package state
