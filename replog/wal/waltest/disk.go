package waltest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"

	"mezzo/api/errs"
	"mezzo/replog/wal"
)

const sectorBytes = 512

// Op is an operation on a disk.
type Op string

// The operations that a Disk counts and can fail.
const (
	Create   Op = "create"
	Open     Op = "open"
	Rename   Op = "rename"
	Remove   Op = "remove"
	List     Op = "list"
	SyncDir  Op = "syncdir"
	Read     Op = "read"
	Write    Op = "write"
	Allocate Op = "allocate"
	Datasync Op = "datasync"
)

// Disk is an in-memory wal.FS. It tracks which data has been synced, so that tests can simulate a
// power failure (Crash) or a killed process (Clone), and it can inject errors (SetFault).
type Disk struct {
	mu       sync.Mutex
	names    map[string]*inode // the directory, as a process sees it
	durable  map[string]*inode // the directory, as it was at the last SyncDir
	pending  []change          // the changes that lead from durable to names
	locked   bool              // a caller of Lock has not released the disk yet
	ops      int               // number of operations since SetFault
	fault    func(n int, op Op, name string) error
	capacity int64 // in bytes; 0 means unlimited
}

// change is a creation, rename or removal since the last SyncDir.
type change struct {
	from, to string // the names before and after; "" for none
	node     *inode
}

// inode is the content of a file, independent of its name.
type inode struct {
	data    []byte  // as a process sees it
	synced  []byte  // as it was at the last Datasync
	writes  []write // the writes since the last Datasync
	resized bool    // the length has changed since the last Datasync
}

type write struct {
	offset int64
	data   []byte
}

var (
	_ wal.FS   = (*Disk)(nil)
	_ wal.File = (*file)(nil)
)

// New returns an empty disk.
func New() *Disk {
	return &Disk{names: map[string]*inode{}, durable: map[string]*inode{}}
}

// SetFault makes the disk call f before each further operation; n counts these from 1. If f returns
// an error, the operation fails with that error. A failed write stores the first half of its data, a
// failed Datasync leaves the unsynced writes unsynced for good, and other failed operations have no
// effect. f must not use the disk.
func (d *Disk) SetFault(f func(n int, op Op, name string) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault, d.ops = f, 0
}

// SetCapacity limits the size of all files together, in bytes. 0 removes the limit.
func (d *Disk) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// Ops returns the number of operations since SetFault.
func (d *Disk) Ops() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ops
}

// Used returns the size of all files together, in bytes.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used()
}

func (d *Disk) used() int64 {
	var n int64
	for _, f := range d.names {
		n += int64(len(f.data))
	}
	return n
}

// op counts an operation and returns its injected error. The caller holds mu.
func (d *Disk) op(op Op, name string) error {
	d.ops++
	if d.fault == nil {
		return nil
	}
	if err := d.fault(d.ops, op, name); err != nil {
		return &fs.PathError{Op: string(op), Path: name, Err: err}
	}
	return nil
}

// Crash returns a copy of the disk as a power failure might leave it: with all synced data and a
// random part of the rest. d is not modified.
func (d *Disk) Crash(rng *rand.Rand) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := maps.Clone(d.durable)
	for _, c := range d.pending {
		if rng.IntN(2) == 0 {
			c.apply(names)
		}
	}
	out := New()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		data := names[name].crash(rng)
		out.names[name] = &inode{data: data, synced: slices.Clone(data)}
	}
	out.durable = maps.Clone(out.names)
	return out
}

// Clone returns a copy of the disk as a killed process would leave it. All writes are visible, but
// those that were not synced are not durable in the copy either.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	copies := map[*inode]*inode{} // each inode is copied once, because names, durable and pending share them
	copyOf := func(n *inode) *inode {
		if copies[n] == nil {
			copies[n] = &inode{slices.Clone(n.data), slices.Clone(n.synced), slices.Clone(n.writes), n.resized}
		}
		return copies[n]
	}
	out := New()
	for name, n := range d.names {
		out.names[name] = copyOf(n)
	}
	for name, n := range d.durable {
		out.durable[name] = copyOf(n)
	}
	for _, c := range d.pending {
		out.pending = append(out.pending, change{c.from, c.to, copyOf(c.node)})
	}
	return out
}

// apply performs the change on a directory. Crash skips random changes, so the old name of a rename
// may be missing or refer to another file; it is then left alone.
func (c change) apply(names map[string]*inode) {
	if c.from != "" && (c.to == "" || names[c.from] == c.node) {
		delete(names, c.from)
	}
	if c.to != "" {
		names[c.to] = c.node
	}
}

// crash returns the file's content after a power failure.
func (n *inode) crash(rng *rand.Rand) []byte {
	out := slices.Clone(n.synced)
	if n.resized && rng.IntN(2) == 0 {
		out = resize(out, int64(len(n.data)))
	}
	// One of four modes decides which unsynced data survives: all of it (0), none, everything up to a
	// random point, or a random choice of sectors, some of them cut short.
	const keepNone, keepPrefix, keepRandom = 1, 2, 3
	mode := rng.IntN(4)
	for _, w := range n.writes {
		// Decide for each sector of the write how many of its leading bytes survive.
		for pos := 0; pos < len(w.data); {
			end := min(len(w.data), pos+sectorBytes-int((w.offset+int64(pos))%sectorBytes))
			keep := end - pos
			switch {
			case mode == keepNone, mode == keepRandom && rng.IntN(2) == 0:
				keep = 0
			case mode == keepPrefix && rng.IntN(8) == 0:
				mode, keep = keepNone, rng.IntN(keep+1) // the prefix ends in this sector
			case mode == keepRandom && rng.IntN(8) == 0:
				keep = rng.IntN(keep + 1)
			}
			if start := w.offset + int64(pos); start < int64(len(out)) {
				copy(out[start:], w.data[pos:pos+keep])
			}
			pos = end
		}
	}
	return out
}

func resize(b []byte, size int64) []byte {
	if size <= int64(len(b)) {
		return b[:size]
	}
	return append(b, make([]byte, size-int64(len(b)))...)
}

// Lock implements wal.FS.
func (d *Disk) Lock() (io.Closer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.locked {
		return nil, fmt.Errorf("disk is already locked: %w", errs.Conflict)
	}
	d.locked = true
	return unlock{d}, nil
}

type unlock struct{ d *Disk }

func (u unlock) Close() error {
	u.d.mu.Lock()
	defer u.d.mu.Unlock()
	u.d.locked = false
	return nil
}

// List implements wal.FS.
func (d *Disk) List() (map[string]int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.op(List, ""); err != nil {
		return nil, err
	}
	out := map[string]int64{}
	for name, n := range d.names {
		out[name] = int64(len(n.data))
	}
	return out, nil
}

// Create implements wal.FS.
func (d *Disk) Create(name string, size int64) (wal.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.op(Create, name); err != nil {
		return nil, err
	}
	n := &inode{}
	d.names[name] = n
	d.pending = append(d.pending, change{to: name, node: n})
	err := d.op(Allocate, name)
	if err == nil && d.capacity > 0 && d.used()+size > d.capacity {
		err = &fs.PathError{Op: string(Allocate), Path: name, Err: syscall.ENOSPC}
	}
	if err != nil {
		return nil, errors.Join(err, d.change(Remove, name, ""))
	}
	n.data, n.resized = resize(n.data, size), true
	return &file{d, n, name, true}, nil
}

// Open implements wal.FS.
func (d *Disk) Open(name string, write bool) (wal.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.op(Open, name); err != nil {
		return nil, err
	}
	n, ok := d.names[name]
	if !ok {
		return nil, &fs.PathError{Op: string(Open), Path: name, Err: fs.ErrNotExist}
	}
	return &file{d, n, name, write}, nil
}

// Rename implements wal.FS.
func (d *Disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.change(Rename, from, to)
}

// Remove implements wal.FS.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.change(Remove, name, "")
}

// change renames a file, or removes it if to is "". The caller holds mu.
func (d *Disk) change(op Op, from, to string) error {
	if err := d.op(op, from); err != nil {
		return err
	}
	n, ok := d.names[from]
	if !ok {
		return &fs.PathError{Op: string(op), Path: from, Err: fs.ErrNotExist}
	}
	c := change{from, to, n}
	c.apply(d.names)
	d.pending = append(d.pending, c)
	return nil
}

// SyncDir implements wal.FS.
func (d *Disk) SyncDir() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.op(SyncDir, ""); err != nil {
		return err
	}
	d.durable, d.pending = maps.Clone(d.names), nil
	return nil
}

// Bytes returns a copy of a file's content.
func (d *Disk) Bytes(name string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.names[name].data)
}

// SetBytes replaces a file's content durably. It creates the file if necessary.
func (d *Disk) SetBytes(name string, data []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &inode{data: slices.Clone(data), synced: slices.Clone(data)}
	d.names[name], d.durable[name] = n, n
}

// FlipBit changes one bit of a file durably.
func (d *Disk) FlipBit(name string, bit int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.names[name]
	n.data[bit/8] ^= 1 << (bit % 8)
	n.synced[bit/8] ^= 1 << (bit % 8)
}

type file struct {
	d        *Disk
	n        *inode
	name     string
	writable bool
}

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.op(Read, f.name); err != nil {
		return 0, err
	}
	n := 0
	if offset < int64(len(f.n.data)) {
		n = copy(p, f.n.data[offset:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	err := f.d.op(Write, f.name)
	if err == nil && !f.writable {
		err = &fs.PathError{Op: string(Write), Path: f.name, Err: syscall.EBADF}
	}
	if err != nil {
		p = p[:len(p)/2] // a failed write still stores its first half
	}
	if end := offset + int64(len(p)); end > int64(len(f.n.data)) {
		f.n.data, f.n.resized = resize(f.n.data, end), true
	}
	copy(f.n.data[offset:], p)
	f.n.writes = append(f.n.writes, write{offset, slices.Clone(p)})
	return len(p), err
}

func (f *file) Datasync() error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.op(Datasync, f.name); err != nil {
		// As in Linux, a failed sync marks the dirty pages clean, so no later sync writes them.
		f.n.writes = nil
		return err
	}
	f.n.synced = resize(slices.Clone(f.n.synced), int64(len(f.n.data)))
	for _, w := range f.n.writes {
		copy(f.n.synced[w.offset:], w.data)
	}
	f.n.writes, f.n.resized = nil, false
	return nil
}

func (f *file) Close() error { return nil }
