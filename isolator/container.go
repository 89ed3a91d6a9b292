package isolator

import "mezzo/api/ids"

// AllCapabilities, in a list of capabilities, stands for all of them.
const AllCapabilities = "ALL"

// Container describes a container to the isolators.
//
// The containerizer keeps it as JSON with the container, for the next agent process: names of fields
// in JSON must not change.
type Container struct {
	ID     ids.ContainerID
	Limits Limits

	// Capabilities are added to the default set. Names are the kernel's, such as "CAP_NET_ADMIN", or
	// AllCapabilities.
	Capabilities []string
	// Dropped are capabilities that the container does not get: they are removed from the default set, or
	// from the full set if Capabilities has AllCapabilities. AllCapabilities here removes the default set.
	Dropped []string `json:",omitempty"`

	// Seccomp is the name of the filter of system calls; empty: the machine's default.
	Seccomp string `json:",omitempty"`
	// Unconfined removes the filter of system calls.
	Unconfined bool `json:",omitempty"`
	// Privileged removes everything that protects the host from root in the container.
	Privileged bool `json:",omitempty"`

	// Group is the task group that the container belongs to; nil if it is in none.
	Group *Group `json:",omitempty"`
	// Within is the container that this one is nested in; empty if it is in none. The limits of that one
	// hold for both together, and it must exist as long as this one. A container in a Group has no Within.
	Within ids.ContainerID `json:",omitempty"`
}

// Group is several containers with a common limit: the sum of their limits and of Own. It exists from its
// first member's Prepare to its last member's Cleanup.
type Group struct {
	ID  ids.ContainerID // the group's ID, which no container may have
	Own Limits          // added to the sum of the members' limits; 0 adds nothing
	// Uncounted is set for a member whose limits are not part of the sum: it uses what the other members
	// have.
	Uncounted bool `json:"Guest,omitempty"`
}
