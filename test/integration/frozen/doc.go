// Package frozen tests that this release opens what every earlier release has stored.
//
// testdata has a set of files for each release, which that release's own program has written. A set is never changed or removed.
//
//	set.json        the release, the time at which its cluster was switched off, and some IDs
//	master.tar.gz   the master's work_dir: its log, its keys and the uploads
//	h1.tar.gz       the work_dir of an agent with volumes and ended tasks
//	h2.tar.gz       the work_dir of an agent with a repository of snapshots
//	masters.backup  an encrypted backup
//	export.tar.gz   an exported volume
//	home.tar.gz     the logins of three users, and a project's directory
//
// TestWrite makes a set. TestSets starts today's daemons on each set, and compares what users then see with what TestWrite has put
// in. The hosts' clocks begin at the set's time, so its certificates and histories never expire. The keys in a set protect nothing else.
//
// To add the set of a release, run this as root:
//
//	MEZZO_BIN=/path/of/that/mezzo go test ./test/integration/frozen -run TestWrite -write
//
// When a release stores something new, add it to both tests, under set.since.
package frozen
