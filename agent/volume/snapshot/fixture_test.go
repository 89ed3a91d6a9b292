package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/kopia/kopia/repo/blob"
	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
)

func TestMain(m *testing.M) {
	quietTime = 30 * time.Millisecond
	useCheapKeys()
	os.Exit(m.Run())
}

// memory is a storage whose requests a test can watch and fail.
type memory struct {
	blob.DefaultProviderImplementation
	*blobs
	before func(op string, id blob.ID, length int) error // may be nil
}

type blobs struct {
	mu    sync.Mutex
	data  map[blob.ID][]byte
	times map[blob.ID]time.Time
}

func newMemory() memory {
	return memory{blobs: &blobs{data: map[blob.ID][]byte{}, times: map[blob.ID]time.Time{}}}
}

func (m memory) with(before func(string, blob.ID, int) error) memory {
	m.before = before
	return m
}

func (m memory) clone() memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return memory{blobs: &blobs{data: maps.Clone(m.data), times: maps.Clone(m.times)}}
}

func (m memory) do(op string, id blob.ID, length int, f func() error) error {
	if m.before != nil {
		if err := m.before(op, id, length); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return f()
}

func (m memory) ConnectionInfo() blob.ConnectionInfo { return blob.ConnectionInfo{} }
func (m memory) DisplayName() string                 { return "memory" }

func (m memory) GetBlob(_ context.Context, id blob.ID, offset, length int64, out blob.OutputBuffer) error {
	return m.do("get", id, int(length), func() error {
		data, ok := m.data[id]
		if length < 0 {
			length = int64(len(data))
		}
		switch {
		case !ok:
			return blob.ErrBlobNotFound
		case offset+length > int64(len(data)):
			return blob.ErrInvalidRange
		}
		out.Reset()
		_, err := out.Write(data[offset : offset+length])
		return err
	})
}

func (m memory) GetMetadata(_ context.Context, id blob.ID) (found blob.Metadata, err error) {
	err = m.do("stat", id, 0, func() error {
		if _, ok := m.data[id]; !ok {
			return blob.ErrBlobNotFound
		}
		found = blob.Metadata{BlobID: id, Length: int64(len(m.data[id])), Timestamp: m.times[id]}
		return nil
	})
	return found, err
}

func (m memory) PutBlob(_ context.Context, id blob.ID, data blob.Bytes, o blob.PutOptions) error {
	return m.do("put", id, data.Length(), func() error {
		var b bytes.Buffer
		_, err := data.WriteTo(&b)
		m.data[id], m.times[id] = b.Bytes(), time.Now()
		if o.GetModTime != nil {
			*o.GetModTime = m.times[id]
		}
		return err
	})
}

func (m memory) DeleteBlob(_ context.Context, id blob.ID) error {
	return m.do("delete", id, 0, func() error {
		delete(m.data, id)
		return nil
	})
}

func (m memory) ListBlobs(_ context.Context, prefix blob.ID, found func(blob.Metadata) error) error {
	var all []blob.Metadata
	err := m.do("list", prefix, 0, func() error {
		for id, data := range m.data {
			if strings.HasPrefix(string(id), string(prefix)) {
				all = append(all, blob.Metadata{BlobID: id, Length: int64(len(data)), Timestamp: m.times[id]})
			}
		}
		return nil
	})
	for _, one := range all {
		if err == nil {
			err = found(one)
		}
	}
	return err
}

// named returns the blobs with a prefix, the oldest first.
func (m memory) named(prefix string) []blob.ID {
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := slices.SortedFunc(maps.Keys(m.data), func(a, b blob.ID) int { return m.times[a].Compare(m.times[b]) })
	return slices.DeleteFunc(ids, func(id blob.ID) bool { return !strings.HasPrefix(string(id), prefix) })
}

func (m memory) size() (sum int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, data := range m.data {
		sum += len(data)
	}
	return sum
}

// fixture has a volume, a repository, and a place for a copy.
type fixture struct {
	testing.TB
	base, dir, copy string
	memory          memory
	repo            kopiarepo.Repository
	points          int
}

func newFixture(t testing.TB) *fixture { return newFixtureIn(t, t.TempDir()) }

func newFixtureIn(t testing.TB, base string) *fixture {
	f := &fixture{TB: t, base: base, dir: filepath.Join(base, "volume"), copy: filepath.Join(base, "copy")}
	f.use(newMemory())
	f.check(os.Mkdir(f.dir, 0o755))
	return f
}

func (f *fixture) use(m memory) {
	f.memory, f.repo = m, kopiarepo.Repository{Storage: m, Password: "the key"}
}

func (f *fixture) check(all ...error) {
	f.Helper()
	for _, err := range all {
		if err != nil {
			f.Fatal(err)
		}
	}
}

func (f *fixture) wantFailure(err error, want volumes.Failure) {
	f.Helper()
	if got := kopiarepo.FailureOf(err); got != want {
		f.Fatalf("got the failure %q, want %q: %v", got, want, err)
	}
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func noise(seed uint64, length int) []byte {
	data := make([]byte, length)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)}).Read(data)
	return data
}

func (f *fixture) write(name string, data []byte) {
	f.Helper()
	f.check(os.MkdirAll(filepath.Dir(f.path(name)), 0o755), os.WriteFile(f.path(name), data, 0o644))
}

func (f *fixture) patch(path string, offset int64, data []byte) {
	f.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	f.check(err)
	_, err = file.WriteAt(data, offset)
	f.check(err, file.Close())
}

// age lets the files become old enough for a stamp.
func age() { <-time.After(2 * quietTime) } // the passing of time is the condition

// frozen returns options whose freeze begins with before, and whose thaw ends with after. Both may be nil.
func (f *fixture) frozen(before, after func()) TakeOptions {
	call := func(step func()) {
		if step != nil {
			step()
		}
	}
	return TakeOptions{Consistency: volumes.Frozen, Freeze: func(context.Context) (func() error, error) {
		call(before)
		return func() error {
			call(after)
			return nil
		}, nil
	}}
}

var whileStopped = TakeOptions{Consistency: volumes.Stopped}

func (f *fixture) source() Source {
	return Source{Dir: f.dir, Repository: f.repo, StateDir: filepath.Join(f.base, "state")}
}

func (f *fixture) tryTake(o TakeOptions) (volumes.Snapshot, error) {
	f.points++
	if o.Point == "" {
		o.Point = fmt.Sprint("point-", f.points)
	}
	o.ScratchDir = filepath.Join(f.base, "scratch")
	all, err := Take(f.Context(), []Source{f.source()}, o)
	if err != nil {
		return volumes.Snapshot{}, err
	}
	return all[0], nil
}

func (f *fixture) take(o TakeOptions) volumes.Snapshot {
	f.Helper()
	s, err := f.tryTake(o)
	f.check(err)
	return s
}

func (f *fixture) tryFetch(id string) error {
	_, err := Fetch(f.Context(), f.repo, id, f.copy, FetchOptions{StateDir: filepath.Join(f.base, "copy-state")})
	return err
}

// wantCopy fetches a snapshot, and compares the result.
func (f *fixture) wantCopy(s volumes.Snapshot, want tree) {
	f.Helper()
	f.check(f.tryFetch(s.ID))
	if diff := cmp.Diff(want, f.look(f.copy)); diff != "" {
		f.Fatalf("the copy differs (-want +got):\n%s", diff)
	}
}

func (f *fixture) verify(id string) error {
	_, err := kopiarepo.Verify(f.Context(), f.repo, id, nil)
	return err
}

func (f *fixture) listed() (ids []string) {
	f.Helper()
	all, err := kopiarepo.List(f.Context(), f.repo)
	f.check(err)
	for _, s := range all {
		ids = append(ids, s.ID)
	}
	return ids
}

// tree is the naive model: what an application sees of each path. It shares no code with the package.
type tree map[string]seen

type seen struct {
	Mode       fs.FileMode
	UID, GID   uint32
	Modified   int64
	Content    string // a hash, or the target of a symlink
	SameAs     string // the first hard link
	Attributes string
}

func (f *fixture) look(dir string) tree {
	f.Helper()
	all, first := tree{}, map[uint64]string{}
	f.check(filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&(fs.ModeSocket|fs.ModeDevice) != 0 {
			return err
		}
		st, name := info.Sys().(*syscall.Stat_t), strings.TrimPrefix(path, dir)
		s := seen{Mode: info.Mode(), UID: st.Uid, GID: st.Gid, Modified: info.ModTime().UnixNano()}
		switch {
		case info.Mode().IsRegular():
			var data []byte
			data, err = os.ReadFile(path)
			s.Content, s.SameAs = fmt.Sprintf("%d bytes, %.8x", len(data), sha256.Sum256(data)), first[st.Ino]
			if s.SameAs == "" {
				first[st.Ino] = name
			}
		case info.Mode()&fs.ModeSymlink != 0:
			s.Content, err = os.Readlink(path)
		}
		buf := make([]byte, 4096)
		n, _ := unix.Llistxattr(path, buf)
		for _, key := range slices.Sorted(strings.SplitSeq(string(buf[:max(n, 0)]), "\x00")) {
			if n, err := unix.Lgetxattr(path, key, buf); err == nil && !strings.HasPrefix(key, "security.") {
				s.Attributes += fmt.Sprintf("%q=%q ", key, buf[:n])
			}
		}
		all[name] = s
		return err
	}))
	return all
}

// tracksWrites reports whether the volume is on a file system on which Take may skip files.
func (f *fixture) tracksWrites() bool {
	var st unix.Statfs_t
	f.check(unix.Statfs(f.dir, &st))
	return slices.Contains([]uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}, uint32(st.Type))
}

// mount returns the top of a new file system.
func mount(t testing.TB, kind string, megabytes int) string {
	t.Helper()
	testenv.NeedRoot(t, "mounts a file system")
	base := t.TempDir()
	script := "mkdir disk; mount -t tmpfs none disk"
	if kind != "tmpfs" {
		testenv.NeedProgram(t, "mkfs."+kind)
		script = fmt.Sprintf("mkdir disk; truncate -s %dM image; mkfs.%s -q image; mount -o loop image disk", megabytes, kind)
	}
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = base
	if out, err := cmd.CombinedOutput(); err != nil {
		testenv.Skip(t, fmt.Sprintf("can't mount %s: %v: %s", kind, err, out))
	}
	dir := filepath.Join(base, "disk")
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// ioBytes returns how much this process has read and written with system calls.
func ioBytes(t testing.TB) (read, written int64) {
	text, err := os.ReadFile("/proc/self/io")
	if err == nil {
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	}
	if err != nil {
		testenv.Skip(t, "the kernel does not count the bytes of a process")
	}
	return read, written
}
