package tarball

// Cost is what unpacked files take on a disk.
type Cost struct {
	Bytes int64
	Files int64 // inodes
}

// Plus returns the sum of c and d.
func (c Cost) Plus(d Cost) Cost { return Cost{c.Bytes + d.Bytes, c.Files + d.Files} }
