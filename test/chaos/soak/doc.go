// Package soak looks for leaks. It keeps a closed cluster busy for a long time, injects random faults,
// and checks that memory, goroutines, descriptors and disk stay flat. `make soak` runs it.
//
// A run is a series of rounds. In each round, random operations overlap with at most one fault. The
// cluster then recovers, the test checks its tasks and data, and measures every host while it is calm.
//
// The agents have no cgroups, so only the limit on disk stops a hog. The soak shows that hogs leave nothing behind, and
// test/e2e shows that they don't harm their neighbours.
//
// A restart would hide a leak, so the faults differ from host to host:
//
//	m1, m2, a1  are frozen and cut off, but their processes live throughout
//	a2          its daemon and its containerd are killed too; its tasks must survive
//	m3, a3      they also lose power; a3 has the volume
//
// A new term of leadership would hide a leak too, because the leader then loads its state again. So a
// run has two phases, which are judged apart. In the first, faults hit the leader, which shows what
// each term leaves behind. In the second, one term lasts throughout. In both, m1 leads whenever the
// test measures, because a leader needs more than a follower.
//
// Caches with limits, such as ended tasks and their sandboxes, would take days to fill. The test lowers
// these limits with flags, so that the caches are full within minutes. No flag shortens the hour for which the
// leader remembers an ended `mezzo run`. At the default rate, that adds about 200 small records between two levels,
// which is within the tolerance of the heap. At ten times that rate, it can look like a leak.
package soak
