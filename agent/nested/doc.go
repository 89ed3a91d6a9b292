// Package nested manages the life cycle of the containers that callers launch through the agent's
// operator API. Such a container is either standalone, or nested in the container of a task, an
// executor, a task group or another call. The package is pure: mezzo/agent/core reports events to a
// Tree, and performs the effects that the Tree returns.
//
//	Add ──▶ Launched ──▶ Exited ──▶ children gone ──▶ Destroyed ──▶ Remove ──▶ forgotten
//	 └────▶ LaunchFailed ──▶ forgotten
//
// When a container's parent ends, the container is destroyed and forgotten without waiting for
// Remove.
//
// # Invariants, verified by Check
//
//  1. A container is destroyed only after all containers nested in it.
//  2. Every call gets one Answer, unless its caller hung up.
//
// Callers choose the IDs of their containers, so an ID is unique only within its parent. The
// function Name derives a name from it that is unique on the agent.
package nested
