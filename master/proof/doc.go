// Package proof decides what the masters of a closed cluster believe of an agent's report. It is pure.
//
// A new leader learns the running tasks from the agents, and a stolen agent could report tasks that use
// up a role's quota. So each launch comes with a proof: a MAC, under a key that only masters have, of
// the agent, the framework, its principal, the task or executor, and the resources. The agent saves
// the proofs and returns them in its Hello. The master computes the proof of each reported task again,
// and looks for it there.
//
// Some honest agents can't return a proof: they got the task while the cluster was open.
// The masters then keep the proof themselves, in the agent's attestation in the registry.
// An agent that they knew before it had an attestation is believed once, and that report becomes its attestation.
//
// The attestation also limits the reservations that an agent may report. See docs/design/security.md#trusting-machines.
//
//mezzo:pure package
package proof
