// Package election finds the leading master, and lets masters elect one through ZooKeeper.
//
// Programs that look for the master (agents, frameworks, commands) use a Detector. Masters that run
// with ZooKeeper use a Contender. Masters without ZooKeeper elect their leader through the
// replicated log instead, and use this package only to read addresses.
//
// A flag such as --master names the masters in one of these forms:
//
//	host[:port]                          the only master
//	host[:port],host[:port]              several masters, to be tried one after the other
//	zk://[user:pass@]host[:port],…/path  the one that leads according to ZooKeeper
//	file:///path                         a file that contains one of the forms above
//
// The default port is 5050, for ZooKeeper 2181. A "master@" in front, as in Mesos's process IDs, is
// accepted and ignored.
//
// # What is in ZooKeeper
//
// The znodes are those of Mesos, so that programs made for Mesos find mezzo's leader, and vice
// versa:
//
//	/path/json.info_0000000007     a master that contends: its MasterInfo in JSON; ephemeral
//	/path/json.info_0000000009     the next one
//	/path/log_replicas/0000000003  a replica of the log: its address; ephemeral
//
// The master with the lowest number leads. If its record can't be read, no leader is known: the
// next master sees the lower number and does not lead either. With user:pass, only that user can
// change what this package creates, and everybody can read it.
//
// # Why two masters never lead at the same time
//
//  1. Each candidacy has its own ZooKeeper session. When the session ends, its znode disappears, and
//     the master needs a new session and a new znode to contend again.
//  2. A leader stops by its own clock two thirds of the session timeout after it sent the last request
//     that a majority of the servers has answered. The servers wait for the whole timeout, but may
//     start counting up to a quarter of the timeout too early, because they learn of each other's
//     requests with a delay. With a timeout of 12 s, the leader stops 8 s after the request, and
//     another one can be elected after 9 s at the earliest.
//  3. A leader that cannot be sure of its term treats it as ended.
//
// A process that resumes after a long pause can still act before its timers fire. Checking the
// term's deadline (Term.Until) before each action narrows that window. Closing it requires fencing
// that does not depend on clocks, such as the ballots of the replicated log.
package election
