package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// This file has the one way in which the kernel comes to match the plan, whether it is empty, left by an earlier agent, or damaged:
// read a layer of objects, compare it with the plan, and fix the differences. See docs/design/network.md#repair.

// difference is an object that the kernel lacks, has in another form than the plan, or should not have.
type difference struct {
	what string // for the log, such as "the route to 10.42.2.0/24 is missing"
	fix  func() error
	// ofTask is set if the difference concerns a single task. A task may be able to prevent the fix, so Load does not fail for it.
	ofTask bool
}

// layer compares one kind of object with the plan. It changes nothing in the kernel.
type layer func() ([]difference, error)

// outcome is the result of converge.
type outcome struct {
	fixed           []string
	err, errOfTasks error
}

// converge fixes the layers in order, and reads each again until it matches.
func converge(layers ...layer) (o outcome) {
	// A new device needs one round to exist, and one for its settings. The last round only reads.
	const rounds = 4
	for _, compare := range layers {
		failures := map[string]error{}
		for round := 1; round <= rounds; round++ {
			differences, err := compare()
			o.err = errors.Join(o.err, err)
			if err != nil || len(differences) == 0 {
				break
			}
			for _, d := range differences {
				if round == rounds {
					o.fail(d, cmp.Or(failures[d.what], errors.New("the repair does not last")))
					continue
				}
				failures[d.what] = d.fix()
				if failures[d.what] == nil {
					o.fixed = append(o.fixed, d.what)
				}
			}
		}
	}
	slices.Sort(o.fixed)
	o.fixed = slices.Compact(o.fixed)
	return o
}

// fail keeps the first error of each kind, because the later ones mostly follow from it.
func (o *outcome) fail(d difference, err error) {
	err = fmt.Errorf("%s: %w", d.what, err)
	if d.ofTask {
		o.errOfTasks = cmp.Or(o.errOfTasks, err)
	} else {
		o.err = cmp.Or(o.err, err)
	}
}

// layers returns all layers but the table. A fix may delete objects of later layers, as a new MAC address deletes the neighbours.
// isUnreachable reports whether a peer's machine does not answer through the tunnel.
func (h *Host) layers(isUnreachable func(netip.Addr) bool) []layer {
	all := []layer{h.compareTunnel, h.compareTasks, h.compareSettings, h.compareAddresses, h.compareNeighbours}
	if h.wireGuard == nil {
		return append(all, h.compareFDB, h.compareRoutes)
	}
	return append(all, h.compareRoutes, func() ([]difference, error) {
		differences, err := h.compareWireGuard(isUnreachable)
		isUnreachable = func(netip.Addr) bool { return false } // after the fix, a peer may at once answer from another address
		return differences, err
	})
}

// MayDiffer reports whether the kernel has announced a change since the last Repair, or that Repair has failed. It is cheap.
// The kernel does not announce changes of WireGuard's peers and of some sysctls.
func (h *Host) MayDiffer() bool {
	return h.unsettled || h.announced.isReadable() || h.HasUrgentChange() || h.underlay.hasArrived()
}

// HasUrgentChange reports whether another program has changed our table, or what the machine forwards.
func (h *Host) HasUrgentChange() bool { return h.tableHasChanged() || h.settings.noticed.Load() }

// tableHasChanged needs no comparison: Load and Apply write exactly the plan, and the kernel announces every transaction of others.
func (h *Host) tableHasChanged() bool { return h.watch.noticed.Load() && !h.owned }

// Repair compares the kernel with the plan, and fixes the differences. It leaves alone what is right, and what belongs to other
// programs. It returns a sentence for each difference. If needsLoad is true, the table is among them, and the caller must call Load.
//
// unreachable has the machines that don't answer through the tunnel. The error names what Repair can't or may not fix.
func (h *Host) Repair(unreachable []netip.Addr) (differences []string, needsLoad bool, err error) {
	h.announced.drain()
	h.settings.noticed.Store(false)
	o := converge(h.layers(func(machine netip.Addr) bool { return slices.Contains(unreachable, machine) })...)
	err = cmp.Or(o.err, o.errOfTasks)
	h.unsettled = err != nil
	for what, differs := range map[string]bool{
		"another program has changed the nftables table": h.tableHasChanged(),
		"IP forwarding has changed":                      h.forwarding.isOutdated(),
		"the tunnel's network interface has come up":     h.underlay.hasArrived(),
	} {
		if differs {
			o.fixed, needsLoad = append(o.fixed, what), true
		}
	}
	if err == nil && !needsLoad { // a device that does not forward would look like a rule
		err = h.checkRules()
	}
	return o.fixed, needsLoad, err
}

// entry is an object of a layer that has at most one object for each key.
type entry[V comparable] struct {
	value       V
	put, remove func() error // the plan's entries have put, and the kernel's have remove
	ofTask      bool
}

// compareEntries returns the differences between the plan's entries and the kernel's. The keys describe the entries.
func compareEntries[V comparable](plan, kernel map[string]entry[V]) (all []difference) {
	for name, want := range plan {
		if have, exists := kernel[name]; !exists {
			all = append(all, difference{name + " is missing", want.put, want.ofTask})
		} else if have.value != want.value {
			all = append(all, difference{name + " has changed", want.put, want.ofTask})
		}
	}
	for name, have := range kernel {
		if _, wanted := plan[name]; !wanted {
			all = append(all, difference{what: name + " is not in the plan", fix: have.remove})
		}
	}
	return all
}
