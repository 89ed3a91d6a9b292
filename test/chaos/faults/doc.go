// Package faults injects faults into a closed cluster of several hosts (test/harness/netns) while it has
// work, and checks the promises of docs/operation/faults.md: the cluster recovers, no task runs twice, nothing
// acknowledged is lost, and nothing is left behind.
//
//	make test-all                     a short selection
//	make faults                       all faults, and three random mixes
//	make faults FAULT=leader          the faults whose names match
//	make faults FAULT=mix SEEDS=1 FIRST=7   one random mix again
//	make upgrade                      an upgrade from the latest release, and the refusal of a rollback
//
// TestFaults has separate hosts for masters and agents, and two frameworks. TestApplication has three machines that
// are each a master and an agent, under a Compose application, and reports what the application's users see.
// TestBadReleases has the same machines, and deploys releases that must not end a site. `make test-long` runs it.
//
// The tests print how long each recovery took. They don't fail because of these times, which
// depend on the machine.
package faults
