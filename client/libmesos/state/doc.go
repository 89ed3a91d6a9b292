// Package state implements the storage behind Mesos's Java State API. A variable is a named value
// with compare-and-swap semantics: a write succeeds only if it is based on the latest version.
// There are three backends:
//
//	ZooKeeper  znodes in Mesos's format, so frameworks find their earlier variables
//	LevelDB    a directory, in the same format
//	Log        a replicated log among the framework's own processes
//
// This package is a shell: it does I/O and uses the clock.
package state
