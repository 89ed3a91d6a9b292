// Package operation applies offer operations, from RESERVE to SHRINK_VOLUME, to the resources of an
// agent, and resends the status of each until it is acknowledged.
//
// Convert computes the agent's new resources, and Tracker.Add records the operation. Tracker.Due then
// returns it whenever its status must be sent to the master, until Tracker.Acknowledge is called.
//
// The agent, not the master, is the source of truth for its reservations;
// docs/design/allocation.md#reservations explains why. The package is pure: mezzo/agent/core owns the Tracker
// and the agent's resources, and arranges for statuses to be sent and saved.
//
//mezzo:pure package
package operation
