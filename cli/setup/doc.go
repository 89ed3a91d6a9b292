// Package setup makes a machine part of a cluster: it is `mezzo init` and `mezzo join`.
//
// For the master and then for the agent, it does three things:
//
//  1. It gets a certificate, unless the daemon has one. No join token stays on the machine.
//  2. It writes the daemon's drop-in, /etc/mezzo/KIND.conf.d/50-cluster.conf.
//  3. It enables and starts the daemon's systemd unit, and waits until the daemon is in the cluster.
//
// Each step compares what the machine has with what it needs, and keeps no state of its own. So a repeat changes
// nothing, and a run that was killed is completed by the next. All checks that need no other machine come before the
// first change. Nothing here deletes data. See docs/design/machines.md#joining-a-cluster.
package setup
