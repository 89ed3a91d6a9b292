// Package volumes tests snapshots, restores and moves of volumes on the usual small cluster: three machines, each a master
// and an agent, closed (test/harness/netns). A client writes rows all the time, and the tests look for each one that it saw committed.
// persistent_test.go tests the persistent volumes of Mesos's API.
//
//	make test-all              the short stories, one with PostgreSQL
//	make test-long             also a real S3 server, and crashes at each step
//	make bench BENCH=volumes   pauses, downtimes and bytes sent, on ext4, XFS and btrfs
package volumes
