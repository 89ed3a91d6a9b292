package tarball

import "mezzo/api/ledger"

// Cost is what unpacked files take on a disk.
type Cost struct {
	Bytes int64
	Files int64 // inodes
}

// Plus returns the sum of c and d.
func (c Cost) Plus(d Cost) Cost { return Cost{c.Bytes + d.Bytes, c.Files + d.Files} }

// Minus returns the difference of c and d.
func (c Cost) Minus(d Cost) Cost { return Cost{c.Bytes - d.Bytes, c.Files - d.Files} }

// FitsShare reports whether a tenant that has held on a disk may add c. It applies the rule of package ledger to what the
// tenant could have: held and free together. So other data on the disk makes each share smaller, but never zero.
func (c Cost) FitsShare(held, free Cost) bool {
	return c.Bytes <= ledger.Room(held.Bytes, free.Bytes, held.Bytes+free.Bytes) &&
		c.Files <= ledger.Room(held.Files, free.Files, held.Files+free.Files)
}
