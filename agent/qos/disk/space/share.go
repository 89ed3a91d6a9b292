package space

// A disk that is short takes the whole agent from all tenants. So the policy stops a tenant earlier, by the rule of package
// ledger: a tenant must leave others a quarter of the sum of the free space and its borrowers' use. On a large disk that would waste
// too much, so the rule applies only to the last shareBelow units, which are 4 GiB.

import (
	"time"
)

const shareBelow = 32

// Plus returns the sum of u and v.
func (u Use) Plus(v Use) Use { return Use{u.Bytes + v.Bytes, u.Files + v.Files} }

// Minus returns the difference of u and v.
func (u Use) Minus(v Use) Use { return Use{u.Bytes - v.Bytes, u.Files - v.Files} }

// shareFloor returns how much of the shared space a tenant that holds an amount must leave to others. The tenant's own writes
// don't change the result, so many small writes get no more than one large one.
func shareFloor(held, shared, unit int64) int64 { return min(shareBelow*unit, (held+shared)/4) }

// exceedsShare reports whether the containers of a tenant that holds an amount must not take more of the shared space.
func exceedsShare(held, shared, unit int64) bool {
	shared = max(0, shared)
	return held > shortBelow*unit && shared < shareFloor(held, shared, unit)
}

// judgeShares finds the tenants that have used up their share, and returns what each holds. Such a tenant needs a third more free
// space before it can go on.
func (p *Policy) judgeShares(all []*account, idle map[string]Use, shared, unit Use) map[string]Use {
	held := make(map[string]Use)
	for tenant, use := range idle {
		held[tenant] = use
	}
	for _, a := range all {
		if a.Tenant != "" && a.borrows() {
			held[a.Tenant] = held[a.Tenant].Plus(Use{max(0, a.Used.Bytes-a.Reserved), a.Used.Files})
		}
	}
	for tenant, b := range p.budgets { // the kernel also counts hidden files, and the sandboxes of ended tasks
		held[tenant] = held[tenant].Max(b.held)
	}
	before := p.overShare
	p.overShare = make(map[string]bool)
	for tenant, use := range held {
		free := shared
		if before[tenant] {
			free = Use{free.Bytes / 4 * 3, free.Files / 4 * 3}
		}
		if exceedsShare(use.Bytes, free.Bytes, unit.Bytes) || exceedsShare(use.Files, free.Files, unit.Files) {
			p.overShare[tenant] = true
		}
	}
	return held
}

// pauseNewlyOverShare pauses the borrowers of each tenant that has just used up its share, and reports whether it paused any. A
// borrower may be creating files so fast that it would take the last inodes during its measurement. MaxPause does not apply, because
// the tenant's own files decide how long the measurement takes.
func (p *Policy) pauseNewlyOverShare(now time.Time, all []*account, wasOverShare map[string]bool) (found bool) {
	for _, a := range all {
		if p.overShare[a.Tenant] && !wasOverShare[a.Tenant] && a.borrows() {
			a.pausedAt, found = now, true
		}
	}
	return found
}

// freezeBeyondShare freezes the borrowers of tenants that have used up their share. Those of one tenant may together grow by
// another unit, so one that only writes its log keeps running.
func (p *Policy) freezeBeyondShare(all []*account, unit Use) {
	byTenant := make(map[string][]*account)
	for _, a := range all {
		if p.overShare[a.Tenant] {
			byTenant[a.Tenant] = append(byTenant[a.Tenant], a)
		}
	}
	for _, own := range byTenant {
		freezeAbove(own, unit.Bytes, (*account).grownBytes)
		freezeAbove(own, max(unit.Files, minAllowanceFiles), (*account).grownFiles)
	}
}

// needsShareMeasurement reports whether so much has been written that a tenant may have used up its share.
func (p *Policy) needsShareMeasurement(room, shared, unit Use) bool {
	return shared.Bytes < shareBelow*unit.Bytes && p.mark.Bytes-room.Bytes > unit.Bytes ||
		shared.Files < shareBelow*unit.Files && p.mark.Files-room.Files > unit.Files
}
