// Package ensemble joins several masters into one cluster. It elects the leader and gives it access
// to the registry, the state that survives a failover.
//
// The election and the registry rely on the replicated log, of which each master has a replica. A
// master becomes the leader by winning a term (a period of leadership) of the log. If ZooKeeper is
// configured, masters first hold an election there, as in Mesos, and only the winner goes on to
// contend for the log:
//
//	Contend ──▶ term of ZooKeeper (if configured) ──▶ term of the log ──▶ write access to the registry
//
// The master stops leading as soon as it loses any of the three.
//
// Other programs, such as frameworks, can also store variables in the log. Ensemble.Variables serves
// them over gRPC, subject to the permissions in the --state_access file.
package ensemble
