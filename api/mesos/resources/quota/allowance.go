package quota

import "mezzo/api/mesos/resources"

// Allowance is how much more a role may be allocated without exceeding a limit or using the headroom
// held back for other roles' guarantees. To build an offer, the allocator calls Measure once, and
// then Left and Use for each resource. A resource is identified by its dimension: the index of its
// name, such as "cpus", in Ledger.Names.
type Allowance struct {
	// unreserved is how much of the free, unreserved resources the role may have while all
	// other guarantees stay satisfiable.
	unreserved resources.Amounts
	// underLimits holds the amount remaining under the limit of each role along the path. For
	// "eng/web", index 0 is eng and index 1 is eng/web. The amount is Unlimited where there is no
	// limit, and negative where a limit is exceeded.
	underLimits []resources.Amounts
}

// Measure computes the allowance of the account's role, overwriting the previous one. free is the
// cluster's free, unreserved resources.
//
// Normally the role may have its own part of the headroom, plus whatever is free beyond all
// headroom. With guaranteedOnly it gets only the former, except in resources for which it can claim
// no headroom.
func (a *Allowance) Measure(l *Ledger, acc *Account, free resources.Amounts, guaranteedOnly bool) {
	a.unreserved = a.unreserved[:0]
	for d := range l.Names {
		// claimable is the headroom that this role may use. spare is what is free beyond all
		// headroom, which any role may use.
		claimable, spare := acc.claimableHeadroom(d), max(0, free.At(d)-l.root.unsatisfied.At(d)) // the root stands for all roles
		if guaranteedOnly && claimable > 0 {
			spare = 0
		}
		a.unreserved = append(a.unreserved, claimable.Add(spare))
	}
	// Compute what remains under the limits of the role and each of its ancestors.
	for len(a.underLimits) < acc.depth {
		a.underLimits = append(a.underLimits, nil)
	}
	a.underLimits = a.underLimits[:acc.depth]
	for ancestor := acc; ancestor.parent != nil; ancestor = ancestor.parent {
		remaining := a.underLimits[ancestor.depth-1][:0]
		for d := range l.Names {
			x := resources.Unlimited
			if d < len(ancestor.limit) && ancestor.limit[d] != noLimit {
				x = ancestor.limit[d] - ancestor.consumed.At(d)
			}
			remaining = append(remaining, x)
		}
		a.underLimits[ancestor.depth-1] = remaining
	}
}

// Left returns the remaining allowance in dimension d, which is negative if a limit is exceeded.
// depth is the depth of the role that the resources are reserved to: 1 for "eng", 2 for "eng/web",
// and 0 for unreserved resources.
//
// A reservation counts as consumed by its role and that role's ancestors even while it is free, so
// only the limits of deeper roles restrict its allocation.
func (a *Allowance) Left(d, depth int) resources.Scalar {
	x := resources.Unlimited
	if depth == 0 {
		x = a.unreserved.At(d)
	}
	for _, v := range a.underLimits[depth:] {
		if d < len(v) {
			x = min(x, v[d])
		}
	}
	return x
}

// Use deducts x from the allowance. d and depth are as for Left.
func (a *Allowance) Use(d, depth int, x resources.Scalar) {
	if depth == 0 {
		a.unreserved[d] -= x
	}
	for _, v := range a.underLimits[depth:] {
		v[d] -= x
	}
}
