package core

import (
	"slices"

	"mezzo/allocator"
	"mezzo/master/registry"
)

// Records returns every record that the registry should contain for the current state. Tests compare
// the result with the records that the Store effects actually wrote.
func (c *Core) Records() []registry.Change {
	all := slices.Concat(c.roster.Records(), c.policy.Records(), c.schedule.Records(), c.frameworks.Records(), c.routes.Records())
	// The record of format features exists only while some are in use.
	if set := registry.Features(c.saved.Features()); set.Value != nil {
		all = append(all, set)
	}
	for i := range all {
		all[i] = c.saved.WithUnknown(all[i]) // Keep the fields that a newer release wrote.
	}
	return all
}

// AllocatorOf returns the allocator of a core, for reading.
func AllocatorOf(c *Core) *allocator.Allocator { return c.alloc }
