// Package store holds the cluster's logins and rules (package directory), and spreads them to all
// machines.
//
//	mezzo user, mezzo acl ─▶ API ─▶ Store of the leader ─▶ replicated log ─▶ Stores of the followers
//	--credentials, --acls ─────────▶    │
//	                                    └─ the View, on each agent's link ─▶ Mirror of the agent
//
// Each machine saves a copy in its identity directory, so that it enforces the same rules after a restart
// without a leader. A machine without a copy accepts no login until it has one.
//
// More paths of a master serve other machines:
//
//	POST /access/files      a follower reports its files to the leader, and gets the sealed State
//	POST /access/state      a follower asks the leader for a newer State, before it lets a client log in
//	POST /access/groups     a follower reports the changed groups of a person who signs on, and gets the sealed State
//	POST /access/password   an agent asks any master whether a secret is right
//	POST /access/change     an agent asks the leader whether a caller may change a team's volume
package store
