package snapshot

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kopia/kopia/repo/blob"
	"github.com/kopia/kopia/repo/object"
	kopia "github.com/kopia/kopia/snapshot"

	"mezzo/api/repository"
	"mezzo/api/volumes"
	repoclient "mezzo/client/repository"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

var (
	errUnreachable = fail(volumes.Unreachable, "no answer")
	errFull        = fail(volumes.Full, "no room")
)

// twoSnapshots returns a fixture with two snapshots that have a third of their data in common.
func twoSnapshots(t *testing.T) (f *fixture, old, newer volumes.Snapshot, oldTree, newTree tree) {
	f = newFixture(t)
	f.write("dir/common", noise(1, 300_000))
	f.write("changing", noise(2, 600_000))
	age()
	old, oldTree = f.take(whileStopped), f.look(f.dir)
	f.write("changing", noise(3, 600_000))
	age()
	return f, old, f.take(whileStopped), oldTree, f.look(f.dir)
}

func (f *fixture) allCalls(id string) []error {
	_, take := f.tryTake(f.frozen(func() { f.Error("the writers were frozen") }, nil))
	_, list := List(f.Context(), f.repo)
	return []error{take, list, f.tryFetch(id), f.verify(id), Prune(f.Context(), f.repo, []string{id})}
}

func TestFailures(t *testing.T) {
	f, _, s, _, want := twoSnapshots(t)
	good := f.memory
	before := maps.Clone(good.data)
	f.repo.Password = "another key"
	for _, err := range f.allCalls(s.ID) {
		f.wantFailure(err, volumes.WrongKey)
	}
	if !maps.EqualFunc(before, good.data, bytes.Equal) {
		t.Error("a call with the wrong key has changed the repository")
	}
	f.repo.FormerPasswords = []string{"the key"}
	f.wantCopy(s, want)
	f.wantFailure(f.verify("0123"), volumes.Missing)

	f.use(good.with(func(string, blob.ID, int) error { return errUnreachable }))
	for _, err := range f.allCalls(s.ID) {
		f.wantFailure(err, volumes.Unreachable)
	}
	f.use(good.with(func(op string, id blob.ID, _ int) error {
		if op == "get" && id[0] == 'p' {
			return errUnreachable
		}
		return nil
	}))
	f.wantFailure(f.verify(s.ID), volumes.Unreachable)

	f.use(good.clone())
	delete(f.memory.data, "kopia.repository")
	for _, err := range f.allCalls(s.ID) {
		f.wantFailure(err, volumes.Damaged)
	}
	f.use(newMemory())
	f.wantFailure(f.verify(s.ID), volumes.Missing)

	f.use(good)
	_, err := Fetch(t.Context(), f.repo, s.ID, t.TempDir(), FetchOptions{StateDir: t.TempDir(), MinFree: tenantfs.Use{Bytes: 1 << 60}})
	f.wantFailure(err, volumes.Full)
	f.dir += "-missing"
	_, err = f.tryTake(whileStopped)
	f.wantFailure(err, volumes.Missing)
}

func flip(m memory, id blob.ID, at int) {
	m.data[id] = bytes.Clone(m.data[id])
	m.data[id][at] ^= 1
}

// TestDamageHeals damages the packs that both snapshots need. The volume does not change, so the next Take would skip all files.
func TestDamageHeals(t *testing.T) {
	f, _, s, _, want := twoSnapshots(t)
	good := f.memory
	pack, directories := good.named("p")[0], good.named("q")[0]
	for name, c := range map[string]struct {
		damage func(memory)
		verify bool // whether only Verify can notice it
	}{
		"flipped bits": {func(m memory) {
			for at := 100; at < len(m.data[pack]); at += 50_000 {
				flip(m, pack, at)
			}
		}, true},
		"a damaged directory": {func(m memory) { m.data[directories] = make([]byte, len(m.data[directories])) }, true},
		"a short pack":        {func(m memory) { m.data[pack] = m.data[pack][:1000] }, false},
		"a missing pack":      {func(m memory) { delete(m.data, pack) }, false},
		"a missing index":     {func(m memory) { delete(m.data, m.named("n")[0]) }, false},
	} {
		t.Log(name)
		f.use(good.clone())
		c.damage(f.memory)
		f.check(os.RemoveAll(f.copy))
		damaged := f.memory
		f.use(damaged.clone())
		f.wantFailure(f.tryFetch(s.ID), volumes.Damaged)
		if c.verify {
			f.use(damaged)
		}
		f.wantFailure(f.verify(s.ID), volumes.Damaged)
		f.use(damaged)
		f.wantCopy(f.take(whileStopped), want)
		f.check(f.verify(s.ID))
	}
}

// TestCanceledReadIsRepeated checks that the cache keeps no failure. The first damage cancels all other reads of a Verify
// or a Fetch, which must then read the same blocks to mark the damage. Otherwise the next Take would use the damaged chunks.
func TestCanceledReadIsRepeated(t *testing.T) {
	f := newFixture(t)
	f.check(f.memory.PutBlob(t.Context(), "p1", repoclient.Bytes("data"), blob.PutOptions{}))
	failure := context.Canceled
	g := &guard{Storage: f.memory.with(func(string, blob.ID, int) error { return failure }), packs: map[blob.ID]int64{"p1": 4}}
	var out buffer
	if err := g.GetBlob(t.Context(), "p1", 0, 4, &out); !errors.Is(err, failure) {
		t.Fatalf("the first read: %v, want %v", err, failure)
	}
	failure = nil
	if err := g.GetBlob(t.Context(), "p1", 0, 4, &out); err != nil || out.String() != "data" {
		t.Errorf("the second read returns %q, %v", out.String(), err)
	}
}

func TestDamagedIndex(t *testing.T) {
	f, old, s, _, want := twoSnapshots(t)
	indexes := f.memory.named("n")
	flip(f.memory, indexes[0], 50)
	flip(f.memory, indexes[len(indexes)-1], 50)
	f.wantCopy(s, want)
	f.check(f.verify(old.ID), Prune(t.Context(), f.repo, []string{old.ID}), f.verify(s.ID))
}

// TestLostIndex removes the only blob that the index has after a Prune. The repository must not seem empty, whichever call
// comes first: the scheduler would erase it, and a Prune would delete its packs.
func TestLostIndex(t *testing.T) {
	f, old, s, _, want := twoSnapshots(t)
	f.check(Prune(t.Context(), f.repo, []string{old.ID}))
	lost := f.memory
	for _, id := range lost.named("n") {
		delete(lost.data, id)
	}
	for name, first := range map[string]func(){
		"List":  func() {},
		"Prune": func() { f.check(Prune(t.Context(), f.repo, nil)) },
		"Take":  func() { f.take(whileStopped) },
	} {
		f.use(lost.clone())
		if first(); !slices.Contains(f.listed(), s.ID) {
			t.Fatalf("the snapshot is gone after a %s", name)
		}
		f.wantCopy(s, want)
	}
}

// TestIncompleteRepository lists a repository that an operator is still copying. The scheduler would erase an empty one.
func TestIncompleteRepository(t *testing.T) {
	f, _, _, _, _ := twoSnapshots(t)
	for _, id := range f.memory.named("q") {
		delete(f.memory.data, id)
	}
	_, err := List(t.Context(), f.repo)
	f.wantFailure(err, volumes.Damaged)
}

func TestDamagedManifest(t *testing.T) {
	f, old, s, oldTree, _ := twoSnapshots(t)
	packs := f.memory.named("q")
	delete(f.memory.data, packs[len(packs)-1])
	f.wantFailure(f.verify(s.ID), volumes.Damaged)
	f.wantCopy(old, oldTree)
	size := f.memory.size()
	f.wantFailure(Prune(t.Context(), f.repo, nil), volumes.Damaged)
	if f.memory.size() < size {
		t.Error("Prune has deleted data that the unreadable snapshot may need")
	}
	f.check(Prune(t.Context(), f.repo, []string{s.ID}), f.verify(old.ID))
	if f.memory.size() > size-600_000 {
		t.Errorf("the repository has %d bytes, and had %d", f.memory.size(), size)
	}
}

// TestPruneKeepsUnreadableSnapshots checks that a snapshot with a temporarily missing blob survives a Prune of other snapshots,
// whether those are already deleted or also damaged.
func TestPruneKeepsUnreadableSnapshots(t *testing.T) {
	for _, kind := range []string{"q", "n"} { // the pack of a manifest, and its index
		t.Run(kind, func(t *testing.T) {
			f, old, s, _, want := twoSnapshots(t)
			f.check(Prune(t.Context(), f.repo, []string{old.ID}))
			takeAndLose := func() (volumes.Snapshot, blob.ID, []byte) {
				taken := f.take(whileStopped)
				all := f.memory.named(kind)
				id := all[len(all)-1]
				defer delete(f.memory.data, id)
				return taken, id, f.memory.data[id]
			}
			lost, _, _ := takeAndLose()
			f.write("changing", noise(4, 600_000))
			away, id, data := takeAndLose()
			_, _ = Prune(t.Context(), f.repo, []string{old.ID}), Prune(t.Context(), f.repo, []string{lost.ID})
			listed := f.listed()
			f.memory.data[id] = data
			f.wantCopy(away, f.look(f.dir))
			if !slices.Equal(listed, []string{s.ID, away.ID}) {
				t.Errorf("List has reported %v, so nobody can order the deletion of the unreadable snapshot", listed)
			}
			f.check(Prune(t.Context(), f.repo, []string{away.ID}))
			f.wantCopy(s, want)
		})
	}
}

// A kill -9 ends a Take right before its label. Later the snapshot's index is away during a Prune.
func TestPruneLabelsSnapshots(t *testing.T) {
	f, _, s, _, want := twoSnapshots(t)
	delete(f.memory.data, f.memory.named(repository.LabelPrefix + s.ID)[0])
	f.check(Prune(t.Context(), f.repo, nil))
	indexes := f.memory.named("n")
	id := indexes[len(indexes)-1]
	data := f.memory.data[id]
	delete(f.memory.data, id)
	f.wantFailure(Prune(t.Context(), f.repo, nil), volumes.Damaged)
	f.memory.data[id] = data
	f.wantCopy(s, want)
}

func TestReadBack(t *testing.T) {
	f := newFixture(t)
	f.write("file", noise(1, 100_000))
	good := f.memory
	f.use(good.with(func(op string, id blob.ID, _ int) error {
		if op == "get" && id[0] == 'p' {
			flip(good, id, 5000)
		}
		return nil
	}))
	_, err := f.tryTake(TakeOptions{Consistency: volumes.Stopped, ReadBack: true})
	f.wantFailure(err, volumes.Damaged)
	f.use(good)
	f.check(f.verify(f.take(whileStopped).ID))
}

func TestPruneFreesRoom(t *testing.T) {
	f, old, s, oldTree, newTree := twoSnapshots(t)
	f.check(Prune(t.Context(), f.repo, []string{old.ID, "unknown"}))
	if size := f.memory.size(); size > 950_000 || !slices.Equal(f.listed(), []string{s.ID}) || len(f.memory.named("n")) != 1 {
		t.Errorf("the repository has %d bytes for 900,000, in %v", size, f.memory.named(""))
	}
	f.wantCopy(s, newTree)

	// The deleted chunks come back within the same second.
	f.write("changing", noise(2, 600_000))
	f.check(f.tryFetch(f.take(whileStopped).ID))
	if got := f.look(f.copy)["/changing"].Content; got != oldTree["/changing"].Content {
		t.Errorf("got %s", got)
	}

	// The state says that no file has changed, but the repository no longer has them.
	age()
	f.take(whileStopped)
	f.check(Prune(t.Context(), f.repo, f.listed()))
	f.check(f.verify(f.take(whileStopped).ID))
}

func TestFullRepository(t *testing.T) {
	f, old, s, _, newTree := twoSnapshots(t)
	f.write("changing", noise(4, 600_000))
	third := f.take(whileStopped)
	good, capacity := f.memory, f.memory.size()
	f.use(good.with(func(op string, _ blob.ID, length int) error {
		if op == "put" && good.size()+length > capacity {
			return errFull
		}
		return nil
	}))
	f.write("more", noise(5, 100_000))
	_, err := f.tryTake(whileStopped)
	f.wantFailure(err, volumes.Full)
	f.check(Prune(t.Context(), f.repo, []string{third.ID}), f.verify(old.ID))
	f.wantCopy(s, newTree)
	f.check(os.Remove(f.path("changing")))
	f.check(f.verify(f.take(whileStopped).ID))
}

// TestPruneNeedsNoPack prunes in a store that refuses all packs, as an agent does when the team has used up its share.
func TestPruneNeedsNoPack(t *testing.T) {
	f, old, s, _, newTree := twoSnapshots(t)
	good, before := f.memory, f.memory.size()
	f.use(good.with(func(op string, id blob.ID, _ int) error {
		if op == "put" && (id[0] == 'p' || id[0] == 'q') {
			return errFull
		}
		return nil
	}))
	f.check(Prune(t.Context(), f.repo, []string{old.ID}))
	if left := f.listed(); len(left) != 1 {
		t.Errorf("%v are left, in %d of %d bytes", left, good.size(), before)
	}
	f.wantCopy(s, newTree)
}

// interrupt calls run for each of its changes to the repository, with a copy of the repository. Right before that
// change, it calls meanwhile, whose error fails this and all later requests.
func interrupt(f *fixture, run func(Repository) error, meanwhile func() error, check func(error)) {
	original := f.memory
	for n := int32(1); ; n++ {
		f.use(original.clone())
		var changes atomic.Int32
		once := sync.OnceValue(meanwhile)
		err := run(Repository{Password: f.repo.Password, Storage: f.memory.with(func(op string, _ blob.ID, _ int) error {
			if op == "put" || op == "delete" {
				changes.Add(1)
			}
			if changes.Load() >= n {
				return once()
			}
			return nil
		})})
		if changes.Load() < n {
			f.check(err)
			return
		}
		f.Logf("interrupted before change %d: %v", n, err)
		check(err)
	}
}

// TestInterruptions stops Take and Prune before each of their changes: for ever, as a crash does, or until another
// writer has done its work, as on a machine that was given up.
func TestInterruptions(t *testing.T) {
	testenv.Long(t)
	for _, crash := range []bool{true, false} {
		t.Run(map[bool]string{true: "crash", false: "late"}[crash]+" prune", func(t *testing.T) {
			f, old, s, _, _ := twoSnapshots(t)
			f.write("changing", noise(2, 600_000)) // the next Take needs the chunks that Prune deletes
			var next volumes.Snapshot
			interrupt(f, func(r Repository) error { return Prune(t.Context(), r, []string{old.ID}) }, func() (err error) {
				if crash {
					return errUnreachable
				}
				next, err = f.tryTake(whileStopped)
				return err
			}, func(error) {
				if crash {
					next = f.take(whileStopped)
				}
				f.check(f.verify(s.ID), f.verify(next.ID), Prune(t.Context(), f.repo, []string{old.ID}), f.verify(s.ID), f.verify(next.ID))
			})
		})
		t.Run(map[bool]string{true: "crash", false: "late"}[crash]+" take", func(t *testing.T) {
			f, old, s, _, _ := twoSnapshots(t)
			f.write("changing", noise(2, 600_000))
			f.write("new", noise(4, 200_000))
			var taken []volumes.Snapshot
			interrupt(f, func(r Repository) (err error) {
				taken, err = Take(t.Context(), []Source{{Dir: f.dir, Repository: r, StateDir: t.TempDir()}}, whileStopped)
				return err
			}, func() error {
				if crash {
					return errUnreachable
				}
				return Prune(t.Context(), f.repo, []string{old.ID})
			}, func(err error) {
				if err == nil {
					f.check(f.verify(taken[0].ID))
				}
				next := f.take(whileStopped)
				f.check(f.verify(next.ID), Prune(t.Context(), f.repo, nil), f.verify(s.ID), f.verify(next.ID))
			})
		})
	}
	t.Run("crash create", func(t *testing.T) {
		f := newFixture(t)
		interrupt(f, func(r Repository) error {
			_, err := Take(t.Context(), []Source{{Dir: f.dir, Repository: r, StateDir: t.TempDir()}}, whileStopped)
			return err
		}, func() error { return errUnreachable }, func(error) { f.check(f.verify(f.take(whileStopped).ID)) })
	})
}

// TestPruneDuringFetch moves chunks to another pack after Fetch has read the index.
func TestPruneDuringFetch(t *testing.T) {
	f, old, s, _, want := twoSnapshots(t)
	direct := f.repo
	prune := sync.OnceValue(func() error { return Prune(t.Context(), direct, []string{old.ID}) })
	f.use(f.memory.with(func(op string, id blob.ID, _ int) error {
		if op == "get" && id[0] == 'p' {
			return prune()
		}
		return nil
	}))
	f.wantCopy(s, want)
}

func TestInterruptedFetch(t *testing.T) {
	if testing.Short() {
		t.Skip("it opens the repository after each interruption, which is too slow with the race detector")
	}
	f, old, s, oldTree, newTree := twoSnapshots(t)
	good := f.memory
	f.wantCopy(old, oldTree)
	f.write("changing", noise(4, 3<<20))
	third := f.take(whileStopped)
	var reads atomic.Int32
	f.use(good.with(func(op string, id blob.ID, _ int) error {
		if op == "get" && id == good.named("p")[2] && reads.Add(1) > 1 {
			return errUnreachable
		}
		return nil
	}))
	f.wantFailure(f.tryFetch(third.ID), volumes.Unreachable)
	f.use(good)
	f.wantCopy(old, oldTree) // the state still says that the copy is this snapshot
	f.wantCopy(s, newTree)
}

// TestHostileRepository has snapshots that only somebody with the key can make.
func TestHostileRepository(t *testing.T) {
	f := newFixture(t)
	outside := filepath.Join(f.base, "outside")
	f.check(os.Mkdir(outside, 0o700))
	before := f.look(outside)
	u, err := newUploader(t.Context(), f.repo, false)
	f.check(err)
	defer u.close(t.Context())
	put := func(kind byte, text string) object.ID {
		k := u.hash(kind, []byte(text))
		f.check(u.put(t.Context(), k, []byte(text)))
		return object.DirectObjectID(k.id())
	}
	entry := func(name string, kind kopia.EntryType, text string) *kopia.DirEntry {
		return &kopia.DirEntry{Name: name, Type: kind, Permissions: 0o700, FileSize: int64(len(text)), ObjectID: put(dataChunk, text)}
	}
	dir := func(name string, entries ...*kopia.DirEntry) *kopia.DirEntry {
		d := u.newDir(&kopia.DirEntry{Name: name, Type: kopia.EntryTypeDirectory, Permissions: 0o700})
		for _, e := range entries {
			f.check(d.add(t.Context(), e))
		}
		e, err := d.end(t.Context())
		f.check(err)
		return e
	}
	file, link := entry("file", kopia.EntryTypeFile, "x"), entry("a", kopia.EntryTypeSymlink, outside)
	deep := dir("d")
	for range 2100 {
		deep = dir("d", deep)
	}
	long, endless := file.Clone(), file.Clone()
	long.FileSize = 1 << 40
	endless.ObjectID, err = object.ParseID(strings.Repeat("I", 50) + put(indexChunk, `{"entries":[]}`).String())
	f.check(err)
	for name, c := range map[string]struct {
		entries []*kopia.DirEntry
		extras  string
	}{
		"dots":                  {[]*kopia.DirEntry{dir("..", dir("outside", file))}, ""},
		"a slash":               {[]*kopia.DirEntry{link, entry("a/file", kopia.EntryTypeFile, "x")}, ""},
		"an escaped slash":      {[]*kopia.DirEntry{link, entry("a\uFFFD2ffile", kopia.EntryTypeFile, "x")}, ""},
		"a name twice":          {[]*kopia.DirEntry{link, dir("a", file)}, ""},
		"a pipe behind a link":  {[]*kopia.DirEntry{link}, `{"path":"a/pipe","fifo":{"mode":384}}`},
		"a pipe outside":        {nil, `{"path":"../outside/pipe","fifo":{"mode":384}}`},
		"capabilities":          {[]*kopia.DirEntry{file}, `{"path":"file","xattrs":{"security.capability":"AQAAAg=="}}`},
		"a long line":           {nil, strings.Repeat(" ", 3<<20) + "{}"},
		"a deep tree":           {[]*kopia.DirEntry{deep}, ""},
		"a wrong size":          {[]*kopia.DirEntry{long}, ""},
		"an index of an index…": {[]*kopia.DirEntry{endless}, ""},
	} {
		root := dir("", dir(dataName, c.entries...), entry(extrasName, kopia.EntryTypeFile, c.extras))
		s, err := u.putManifest(t.Context(), root, volumes.Snapshot{}, false)
		f.check(err)
		if err := f.tryFetch(s.ID); !errors.As(err, new(failure)) || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%s: got %.300v", name, err)
		}
	}
	if !maps.Equal(before, f.look(outside)) {
		t.Error("Fetch has written outside its directory")
	}
}
