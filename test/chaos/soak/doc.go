// Package soak plays a month in the life of a cluster in half an hour, and then looks for leaks. docs/design/testing.md#the-soak-test has
// the reasons.
//
//	make soak                           an hour; DURATION=3h makes each part longer
//	make soak SEEDS=3                   three seeds in a row, from SEED
//	make soak ONLY=restore,power        only these actions and faults, each once
//	make soak ONLY=leaks DURATION=2h    only the search for leaks, which takes half of DURATION
//
// # The month
//
// Three closed machines are each a master and an agent. They begin on the last release, and are upgraded one after the other. Three teams
// use them with their own logins:
//
//	shop   a web application, and PostgreSQL with snapshots
//	infra  etcd with three members, and arrays
//	lab    Spark, gangs, and preemptible arrays that can only borrow
//
// Users ask for pages, and write rows and keys, through the published ports of all machines (users_test.go). In each round, somebody acts
// (actions_test.go), up to two faults overlap with that (faults_test.go), and arrays and a gang run (batch_test.go). The seed deals
// the actions and faults (plan_test.go). The month goes on until each kind has happened, however long that takes.
//
// Before the upgrade, the shop becomes a public site with short-lived certificates from Pebble. Half of its requests then go through the
// machines' reverse proxies (ingress_test.go).
//
// After a round the cluster must recover by itself. Then the judges in promises.go compare what the users have seen with the docs. The
// first breach ends the run, which prints the seed, the history, and what the users saw. The seed repeats the steps, but not the timing.
//
// To add an action, write a method of month and list it in actions. It calls month.allow for each outage that the docs allow.
//
// # Leaks
//
// The teams then take their applications down, because their data would grow like a leak. The same machines get rounds of short
// operations (load_test.go), with at most one fault. The cluster then recovers, the test checks its tasks and data, and measures every
// machine while it is calm. Memory, goroutines, descriptors and disk must stay flat.
//
// The agents have no cgroups, so only the limit on disk stops a hog. The soak shows that hogs leave nothing behind, and
// test/e2e shows that they don't harm their neighbours.
//
// A restart would hide a leak, so the faults differ from machine to machine:
//
//	the first   is frozen and cut off, but its processes live throughout
//	the second  its agent and its containerd are killed too; its master and its tasks must survive
//	the third   also loses its master and its power; it has the volume
//
// A new term of leadership would hide a leak too, because the leader then loads its state again. So there are two phases, which are judged
// apart. In the first, faults hit the leader, which shows what each term leaves behind. In the second, one term lasts throughout. In both,
// the first machine leads whenever the test measures, because a leader needs more than a follower.
//
// A history that fills up would look like a leak, so the search begins with full ones. Package test/bench/history fills those of
// the masters, which takes some minutes. Before the second phase it fills the leader's event log and the results of jobs again.
// Flags lower the agents' limits, so that their histories are full after the warm-up. A heap may then rise by only 1 MiB.
// Results expire after an hour, which can hide a leak in a longer phase.
//
// # Aging
//
//	make aging             400 days, in about a quarter of an hour
//	make aging DAYS=1000
//
// TestAging (aging_test.go) is a run of its own. Three secured machines run a site, PostgreSQL with snapshots, a nightly job, arrays and
// backups of the masters, and nobody acts as an operator. All clocks of all mezzo processes leap forward by five days at a time (see
// netns.Network.PassTime). After each leap, everything must work, every certificate must be valid, the schedules must have run, and old
// snapshots, results and sandboxes must be gone. For the first 60 % of the time, the machines restart in turn, and one is off for 20 days.
// Each directory of the daemons must level off over the whole run, and the heaps and goroutines over the rest of the time. A verdict
// on the heaps needs 250 days.
//
// Each leap outlasts the leader's lease, and so ends its term. What grows only within a term is left to the search for leaks.
// The replicated log stays below the 64 MiB from which it is cleaned, so its index still grows a little; replog/state tests that limit.
// The agents' heaps still rise by about 10 KiB in each leap. Most of that is the end of the log (at most 256 KiB), and days of usage
// that no leader has collected in its short term (at most a year).
// The site's certificate comes from the cluster itself, because Pebble has the machine's clock.
package soak
