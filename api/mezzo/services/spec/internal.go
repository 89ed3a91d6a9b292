package spec

import "slices"

// IsInternal reports whether the task knows a network as internal, from its own project or from another.
func (t *Task) IsInternal(network string) bool {
	return slices.Contains(t.InternalNetworks, network) || slices.Contains(t.InternalElsewhere, network)
}

// Confined reports whether the task is in internal networks only, and so reaches nothing outside them.
func (t *Task) Confined() bool {
	isOrdinary := func(n Network) bool { return !t.IsInternal(n.Name) }
	return len(t.Networks) > 0 && len(t.CNI) == 0 && !slices.ContainsFunc(t.Networks, isOrdinary)
}
