package offer

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
)

// List is a set of outstanding offers, such as those of one framework. Its zero value is empty. Only the Tracker changes it.
type List struct {
	offers  map[ids.OfferID]*Offer
	regular int // only in the list of a framework; see HasRegular
}

func (l *List) add(o *Offer) {
	if l.offers == nil {
		l.offers = map[ids.OfferID]*Offer{}
	}
	l.offers[o.ID] = o
}

// Len returns the number of offers.
func (l *List) Len() int { return len(l.offers) }

// HasRegular reports whether an offer in the list of a framework has resources that are not revocable.
func (l *List) HasRegular() bool { return l.regular > 0 }

func (o *Offer) hasRegular() bool {
	for item := range o.Resources.All() {
		if !item.Revocable() {
			return true
		}
	}
	return false
}

// Get returns the offer with this id, or nil if it is not outstanding.
func (l *List) Get(id ids.OfferID) *Offer { return l.offers[id] }

// All returns the offers, in no particular order.
func (l *List) All() iter.Seq[*Offer] { return maps.Values(l.offers) }

// Sorted returns the offers, the oldest first.
func (l *List) Sorted() []*Offer {
	return slices.SortedFunc(l.All(), Compare)
}

// Compare orders offers by age, the oldest first.
func Compare(a, b *Offer) int { return cmp.Compare(a.number, b.number) }

// Oldest returns when the oldest offer was made, or zero if there is none.
func (l *List) Oldest() time.Time {
	var oldest time.Time
	for o := range l.All() {
		if oldest.IsZero() || o.CreatedAt.Before(oldest) {
			oldest = o.CreatedAt
		}
	}
	return oldest
}

// NewestWith returns the newest offer that contains any part of r, or nil if there is none. The core
// uses it to choose which offer to rescind when it needs r back. Shared resources are ignored,
// because they can be in several offers at once.
func (l *List) NewestWith(r resources.Resources) *Offer {
	if r.IsEmpty() {
		return nil
	}
	for _, o := range slices.Backward(l.Sorted()) {
		// Unallocated strips the allocation role, which r does not carry. The offer overlaps r if
		// subtracting r changes it.
		if part := o.Resources.NonShared().Unallocated(); !part.Minus(r).Equal(part) {
			return o
		}
	}
	return nil
}

// Find looks up the offers that an ACCEPT call names. There must be at least one, and they must be
// distinct, outstanding, on the same agent and for the same role.
//
// Errors: errs.Invalid.
func (l *List) Find(offerIDs []*v1.OfferID) ([]*Offer, error) {
	if len(offerIDs) == 0 {
		return nil, invalid("no offers specified")
	}
	var found []*Offer
	seen := map[ids.OfferID]bool{}
	for _, p := range offerIDs {
		id := ids.OfferID(p.GetValue())
		o := l.Get(id)
		switch {
		case o == nil:
			return nil, invalid("offer %s is not outstanding", id)
		case seen[id]:
			return nil, invalid("offer %s is named twice", id)
		case len(found) > 0 && o.Agent != found[0].Agent:
			return nil, invalid("offers %s and %s are for different agents", found[0].ID, id)
		case len(found) > 0 && o.Role != found[0].Role:
			return nil, invalid("offers %s and %s are for different roles", found[0].ID, id)
		}
		seen[id] = true
		found = append(found, o)
	}
	return found, nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}
