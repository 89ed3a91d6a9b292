// Package fair decides which member of a team goes next: the one whose jobs hold the least. A Ledger knows what each member holds,
// and a Forecast extends that rule to all waiting jobs. See docs/design/jobs.md#fair-shares-within-a-team.
//
//mezzo:pure package
package fair

import (
	"cmp"
	"maps"
	"strings"

	"mezzo/api/mesos/resources"
)

// RevocablePrefix begins the names of borrowed resources.
const RevocablePrefix = "revocable "

// Member is a user who competes for one kind of capacity. Reservations and borrowed capacity are shared separately, so that
// borrowing never costs a user a reservation.
type Member struct {
	User    string
	Borrows bool
}

// Rank orders the members: the lowest goes next.
type Rank struct {
	Share float64 // the dominant share of what the member holds, from 0 to about 1
	Turn  uint64  // breaks ties: it is higher for a member whose latest task has ended later, and 0 if none has ended
}

// Compare returns a negative number if r goes before other, and 0 if neither does.
func (r Rank) Compare(other Rank) int {
	return cmp.Or(cmp.Compare(r.Share, other.Share), cmp.Compare(r.Turn, other.Turn))
}

// Share returns the largest fraction that held has of any resource in total. A borrowed resource counts like the regular one.
func Share(held, total resources.Quantities) (share float64) {
	for _, q := range held {
		if all := total.Get(strings.TrimPrefix(q.Name, RevocablePrefix)); all > 0 {
			share = max(share, float64(q.Amount)/float64(all))
		}
	}
	return share
}

// Ledger sums the resources of each member's tasks. The zero value is empty. It is not stored, because the tasks are.
type Ledger struct {
	accounts map[Member]account
	ends     uint64 // counts the calls of End
}

type account struct {
	held resources.Quantities
	turn uint64 // see Rank
}

// Add counts resources that a task of m has got.
func (l *Ledger) Add(m Member, needs resources.Quantities) {
	if l.accounts == nil {
		l.accounts = map[Member]account{}
	}
	a := l.accounts[m]
	a.held = a.held.Add(needs)
	l.accounts[m] = a
}

// Remove undoes Add.
func (l *Ledger) Remove(m Member, needs resources.Quantities) {
	a := l.accounts[m]
	a.held = a.held.Minus(needs)
	l.accounts[m] = a
}

// End is Remove for a task that has ended. m then loses all ties, so members who hold the same take turns, even at a single slot.
func (l *Ledger) End(m Member, needs resources.Quantities) {
	l.ends++
	l.accounts[m] = account{l.accounts[m].held.Minus(needs), l.ends}
}

// Held returns the resources of m's tasks. The caller must not change them.
func (l *Ledger) Held(m Member) resources.Quantities { return l.accounts[m].held }

// Rank returns the rank of m in a cluster with the resources total.
func (l *Ledger) Rank(m Member, total resources.Quantities) Rank {
	a := l.accounts[m]
	return Rank{Share(a.held, total), a.turn}
}

// ForgetIdle forgets the members who hold nothing. Call it only while no job waits, because they lose their turns.
func (l *Ledger) ForgetIdle() {
	maps.DeleteFunc(l.accounts, func(_ Member, a account) bool { return len(a.held) == 0 })
}
