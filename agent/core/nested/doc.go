// Package nested manages the life cycle of the containers that callers launch through the agent's
// operator API. Such a container is either standalone, or nested in the container of a task, an
// executor or a task group, or in another container launched this way.
//
// The package is pure: mezzo/agent/core reports events to a Tree, and performs the effects that the
// Tree returns. The capitalized steps of a container's life are methods of Tree:
//
//	Add ──▶ Launched ──▶ Exited ──▶ children gone ──▶ Destroyed ──▶ Remove ──▶ forgotten
//	 └────▶ LaunchFailed ──▶ forgotten
//
// A destroyed container keeps its sandbox and its entry in the Tree until a caller removes it; then
// it is "forgotten". When a container's parent ends, the container is destroyed and forgotten without
// waiting for Remove.
//
// # Invariants, verified by Check
//
//  1. A container is destroyed only after all containers nested in it.
//  2. Every API call gets one Answer effect, unless its caller hung up.
//
// Callers choose the IDs of their containers, so an ID is unique only within its parent. The
// function Name derives a name that is unique on the agent from the ID and those of its parents.
//
//mezzo:pure package
package nested
