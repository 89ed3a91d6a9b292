// Package standby is a second process that answers the DNS queries of an agent's tasks while the agent does not: when it
// is stopped, frozen or being upgraded.
//
// Both processes have the same two sockets. At rest the standby holds no names and reads no query. When a query
// arrives, it asks the agent for a sign of life, at most four times a second. If none comes, it loads the agent's Files
// and serves, until the agent answers again.
//
//	task ── query ─▶ sockets ◀── agent ── writes ─▶ Files
//	                    ▲          ▲ link             │
//	                    └───── standby ◀──── reads ───┘
//
// The agent's next process takes the sockets from the standby, so no query is lost, and replaces it with one of its
// own release. A standby without an agent exits once the machine has no task in the cluster network.
//
// Package sidecar starts the standby. It runs as the user nobody, without capabilities, and can read no file of the agent
// except Files.
package standby
