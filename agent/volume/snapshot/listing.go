package snapshot

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
)

// listing is a file of records. It has no name until it is saved, so a crash leaves nothing behind.
type listing struct {
	file    *os.File
	saved   bool // whether an earlier call has written it; the other fields are then nil
	room    *room
	buffer  *bufio.Writer
	encoder *gob.Encoder // nil for a looking pass, which keeps only print
	print   fingerprint  // of the records that this call has added
}

// tempFile returns a file without a name.
func tempFile(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return f, err
	}
	if f, err = os.CreateTemp(dir, "listing"); err == nil { // such a file can't be saved
		_ = os.Remove(f.Name()) // otherwise save removes it
	}
	return f, err
}

func newListing(in *room) (*listing, error) {
	f, err := tempFile(in.dir)
	if err != nil {
		return nil, err
	}
	l := &listing{file: f, room: in}
	l.buffer = bufio.NewWriterSize(l, 256<<10)
	l.encoder = gob.NewEncoder(l.buffer)
	return l, nil
}

// Write implements io.Writer for l.buffer.
func (l *listing) Write(data []byte) (int, error) {
	if err := l.room.reserve(int64(len(data))); err != nil {
		return 0, err
	}
	return l.file.Write(data)
}

func (l *listing) add(r *kopiarepo.Record) error {
	l.print.add(r)
	if l.encoder != nil {
		return l.encoder.Encode(r)
	}
	if l.print.unsure.Load() {
		return errBusy
	}
	return nil
}

// end must follow the last add.
func (l *listing) end() error {
	if l.buffer == nil {
		return nil
	}
	return l.buffer.Flush()
}

func (l *listing) close() {
	if l != nil && l.file != nil {
		_ = l.file.Close() // it is only read from now on
	}
}

// cursor reads a listing.
type cursor struct {
	decoder *gob.Decoder      // nil at the end
	ahead   *kopiarepo.Record // read by find, and not passed yet
}

// read returns a cursor at the first record. A nil listing is empty.
func (l *listing) read() *cursor {
	if l == nil {
		return &cursor{}
	}
	return &cursor{decoder: gob.NewDecoder(bufio.NewReaderSize(io.NewSectionReader(l.file, 0, 1<<62), 256<<10))}
}

// each calls visit for each record.
func (l *listing) each(visit func(*kopiarepo.Record) error) error {
	for c := l.read(); ; {
		r := new(kopiarepo.Record)
		if err := c.decoder.Decode(r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := visit(r); err != nil {
			return err
		}
	}
}

// find returns the record for a path, or nil. Paths must come in order. An unreadable listing only costs time.
func (c *cursor) find(path string) *kopiarepo.Record {
	for c.decoder != nil && (c.ahead == nil || kopiarepo.ComparePaths(c.ahead.Path, path) < 0) {
		c.ahead = new(kopiarepo.Record)
		if c.decoder.Decode(c.ahead) != nil {
			c.decoder, c.ahead = nil, nil
		}
	}
	if c.ahead == nil || c.ahead.Path != path {
		return nil
	}
	return c.ahead
}

// statePrefix begins the name of each saved listing. Change it with the type kopiarepo.Record.
const statePrefix = "listing1-"

const bootIDPath = "/proc/sys/kernel/random/boot_id"

// statePath returns where the listing for a repository is saved. Hashes differ between repositories. A listing is valid
// only until the machine stops, because a power loss can keep a write and lose its ctime.
func statePath(dir string, hash func([]byte) kopiarepo.Key) (string, error) {
	boot, err := os.ReadFile(bootIDPath)
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, statePrefix+hash(boot).String()), os.MkdirAll(dir, 0o700)
}

// loadListing returns nil if there is no such listing.
func loadListing(path string) *listing {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	return &listing{file: f, saved: true}
}

// save gives a listing a name. Of the other saved listings, it keeps the newest, since a volume that moves has two repositories.
func (l *listing) save(path string) {
	// Without a saved listing, the next call only reads more.
	_ = os.Remove(path)
	others, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "listing*"))
	modified := func(name string) int64 {
		var st unix.Stat_t
		_ = unix.Stat(name, &st)
		return st.Mtim.Nano()
	}
	slices.SortFunc(others, func(a, b string) int { return cmp.Compare(modified(b), modified(a)) })
	for _, name := range others[min(1, len(others)):] {
		_ = os.Remove(name)
	}
	_ = unix.Linkat(unix.AT_FDCWD, "/proc/self/fd/"+strconv.Itoa(int(l.file.Fd())), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
}
