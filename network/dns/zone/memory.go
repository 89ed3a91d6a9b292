package zone

// A port of a task has a few bytes in the view, and makes up to eight records in each of the task's networks. So the masters'
// limits on the view don't bound the indexes, and a Zone bounds them for each account.
const (
	// maxAccountBytes has room for about 100,000 ordinary tasks. Further tasks and services get no names until there is room.
	maxAccountBytes = 512 << 20
	// Estimates for a record without its texts, and for the map of a name.
	recordBytes, nameBytes = 192, 448
)

// account is the estimated memory of one account's indexes.
type account struct {
	bytes int // only the account's lookups and For use it; they take turns

	// Lookups don't use these, so Apply may change them at any time.
	indexes int
	dropped []*int // the sizes of dropped indexes that bytes still includes
}

// settle subtracts the sizes of the dropped indexes from a.bytes.
func (a *account) settle() {
	for _, size := range a.dropped {
		a.bytes -= *size
	}
	a.dropped = nil
}

// charge adds to the memory of x, or subtracts from it.
func (x *index) charge(bytes int) {
	*x.bytes += bytes
	x.account.bytes += bytes
}

func (r record) size() int { return recordBytes + len(r.name) + len(r.target.Host) + len(r.pointer) }
