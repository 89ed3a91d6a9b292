// Package volume decides where a task of `mezzo run -v NAME:/path` may run, and when its persistent volumes
// are created.
//
// The worst outcome is a database that starts on a second, empty volume. So a volume is created only if no
// agent has it and no agent is known to be away. The task is launched with a later offer, and only if exactly
// one volume has the name then. If two first runs create it on different agents, at most one of them starts.
//
//mezzo:pure package
package volume
