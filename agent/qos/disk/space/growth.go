package space

import (
	"cmp"
	"slices"
)

// The allowance is never lower than this, so that a few lines of output freeze nobody.
const (
	minAllowanceBytes = 512 << 10
	minAllowanceFiles = 50
)

// allowance returns how much the running borrowers may grow in total, counted from the start of the shortage. It equals the
// remaining shared space. If none remains, it is half of the daemons' room, halved again for each frozen container.
func (p *Policy) allowance(all []*account, shared, unit Use) Use {
	lent := unit.Bytes / 4
	for _, a := range all {
		if a.Frozen {
			lent /= 2
		}
	}
	return Use{max(shared.Bytes, lent, minAllowanceBytes), max(shared.Files, minAllowanceFiles)}
}

// hasShrunk is hasLostTrack for a disk that is short.
func (p *Policy) hasShrunk(room, allowance Use) bool {
	return p.shortBytes && p.mark.Bytes-room.Bytes > allowance.Bytes/4 || p.shortFiles && p.mark.Files-room.Files > allowance.Files/4
}

// freezeFastest freezes the borrowers that have grown most, until the others are within the allowance.
func (p *Policy) freezeFastest(all []*account, shared, unit Use) {
	allowance := p.allowance(all, shared, unit)
	if p.shortBytes {
		freezeAbove(all, allowance.Bytes, (*account).grownBytes)
	}
	if p.shortFiles {
		freezeAbove(all, allowance.Files, (*account).grownFiles)
	}
}

func (a *account) grownBytes() int64 { return a.Used.Bytes - max(a.base.Bytes, a.covered()) }
func (a *account) grownFiles() int64 { return a.Used.Files - a.base.Files }

func freezeAbove(all []*account, allowance int64, growth func(*account) int64) {
	growing := slices.DeleteFunc(slices.Clone(all), func(a *account) bool { return a.Frozen || !a.borrows() || growth(a) <= 0 })
	slices.SortStableFunc(growing, func(a, b *account) int { return cmp.Compare(growth(a), growth(b)) })
	var sum int64
	for _, a := range growing {
		sum += growth(a)
		a.Frozen = sum > allowance
	}
}
