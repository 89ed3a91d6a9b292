package volume

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/launch"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/reasons"
	"mezzo/containerizer"
)

// seeded is a volume that the bundle "one" has filled. The file sub/conf of each bundle has its name, and so has a second file.
// The file db is the same in all bundles.
type seeded struct {
	Named
	t        *testing.T
	mounters []Mounter
	earlier  []string // the value of Plan.Refill
	required bool     // the value of Plan.RefillRequired
	gone     string   // a bundle that can't be fetched
	// edit, if not nil, changes the files of the bundle "edited", which are otherwise those of "one".
	edit func(dir string) error
}

func writeBundle(dir, name string) error {
	if err := os.MkdirAll(filepath.Join(dir, "sub"), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, name+"\xff"), nil, 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "db"), []byte("seed"), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "sub/conf"), []byte(name), 0o644)
}

func newSeeded(t *testing.T) *seeded {
	v := &seeded{Named: openStore(t.TempDir()).Named(workdir.Owner{}, "conf"), t: t, earlier: []string{}}
	must(t, os.MkdirAll(v.Data(), 0o755))
	a, seeds, m := v.attach("first", "one")
	defer a.Close()
	must(t, seeds.Refill(t.Context(), m, true, v.unpack))
	must(t, v.unpack(t.Context(), "one", func(files string) error { return seeds.Filling(t.Context(), m, files) }))
	must(t, writeBundle(v.Data(), "one"))
	if got := seeds.Stale(); got != "[]" {
		t.Errorf("the first launch reports %s", got)
	}
	return v
}

func (v *seeded) unpack(_ context.Context, bundle string, use func(string) error) error {
	if bundle == v.gone {
		return errs.NotFound
	}
	dir := v.t.TempDir()
	if bundle == "edited" {
		must(v.t, errors.Join(writeBundle(dir, "one"), v.edit(dir)))
	} else {
		must(v.t, writeBundle(dir, bundle))
	}
	return use(dir)
}

func (v *seeded) attach(id ids.ContainerID, bundle string) (*Attachment, *Seeds, containerizer.Mount) {
	m := containerizer.Mount{Source: v.Data(), Target: "/etc/app", Seed: bundle}
	p := &launch.Plan{NamedDir: filepath.Dir(v.Dir), NamedVolumes: []string{"conf"}, Refill: v.earlier, RefillRequired: v.required}
	p.Spec.Mounts = []containerizer.Mount{m}
	a, err := v.store.Attach(v.t.Context(), Request{Container: id, Plan: p})
	must(v.t, err)
	mounters := func(context.Context, string) ([]Mounter, error) {
		return append([]Mounter{{Container: id}}, v.mounters...), nil
	}
	seeds, err := a.Seeds(v.t.Context(), mounters, func() {})
	must(v.t, err)
	return a, seeds, m
}

// launch starts a task with a bundle. It must report a reason, and find the files of the bundle want.
func (v *seeded) launch(bundle string, reason reasons.Code, want string) {
	v.t.Helper()
	a, seeds, m := v.attach("next", bundle)
	defer a.Close()
	must(v.t, seeds.Refill(v.t.Context(), m, false, v.unpack))
	var got reasons.Code
	for _, stale := range labels.DecodeStale(seeds.Stale()) {
		got = stale.Reason
	}
	found, _ := filepath.Glob(v.path("???*"))
	var names []string
	for _, path := range found {
		if name, isBundle := strings.CutSuffix(filepath.Base(path), "\xff"); isBundle {
			names = append(names, name)
		}
	}
	if got != reason || strings.Join(names, " ") != want {
		v.t.Errorf("%s: got %q and the files of %q, want %q and %q", bundle, got, names, reason, want)
	}
	if left, _ := filepath.Glob(filepath.Join(v.Dir, stagingPrefix+"*")); len(left) > 0 {
		v.t.Errorf("%s has left %v", bundle, left)
	}
}

func (v *seeded) path(name string) string { return filepath.Join(v.Data(), name) }

// write creates or replaces a file with its directories.
func (v *seeded) write(name, content string) {
	must(v.t, errors.Join(os.MkdirAll(filepath.Dir(v.path(name)), 0o755), os.WriteFile(v.path(name), []byte(content), 0o644)))
}

// has checks the content of a file. "" stands for a missing one.
func (v *seeded) has(name, want string) {
	v.t.Helper()
	if got, _ := os.ReadFile(v.path(name)); string(got) != want {
		v.t.Errorf("%s has %q, want %q", name, got, want)
	}
}

func TestRefillMergesBesideChangesOfTasks(t *testing.T) {
	v := newSeeded(t)
	v.write("sub/__pycache__/conf.pyc", "compiled")
	v.write("db", "rows")
	must(t, errors.Join(unix.Mkfifo(v.path("pipe"), 0o644), os.Chmod(v.path("sub/conf"), 0o600)))
	for _, bundle := range []string{"two", "one"} {
		before, err := os.Stat(v.path("sub/conf"))
		must(t, err)
		v.launch(bundle, "", bundle)
		v.has("sub/conf", bundle)
		v.has("db", "rows")
		v.has("sub/__pycache__/conf.pyc", "compiled")
		// Python would keep using its cache for a file with the same size, and the same time in seconds.
		if after, err := os.Stat(v.path("sub/conf")); err != nil || after.ModTime().Sub(before.ModTime()) < time.Second || after.Mode() != 0o600 {
			t.Errorf("the file was %+v, and is %+v, %v", before, after, err)
		}
	}
	must(t, os.RemoveAll(v.path("sub")))
	v.launch("two", "", "two")
	v.has("sub/conf", "two")
}

func TestRefillChangesNothingAfterConflict(t *testing.T) {
	for name, change := range map[string]func(v *seeded) error{
		"same size":    func(v *seeded) error { return os.WriteFile(v.path("sub/conf"), []byte("ONE"), 0) },
		"huge":         func(v *seeded) error { return os.Truncate(v.path("sub/conf"), 1<<40) },
		"attribute":    func(v *seeded) error { return unix.Setxattr(v.path("sub/conf"), "user.rows", []byte("1"), 0) },
		"removed file": func(v *seeded) error { return os.WriteFile(v.path("one\xff"), []byte("rows"), 0) },
		"journal":      func(v *seeded) error { return os.WriteFile(v.path("sub/conf-wal"), []byte("rows"), 0o644) },
		"linked parent": func(v *seeded) error {
			return errors.Join(os.Rename(v.path("sub"), v.path("moved")), os.Symlink("moved", v.path("sub")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newSeeded(t)
			if err := change(v); errors.Is(err, unix.ENOTSUP) {
				return
			} else if err != nil {
				t.Fatal(err)
			}
			v.launch("two", reasons.VolumeWritten, "one")
			v.launch("two", reasons.VolumeWritten, "one")
			v.launch("one", "", "one")
		})
	}
}

// TestRefillAfterConflict follows the next steps that the message of a conflict names.
func TestRefillAfterConflict(t *testing.T) {
	editDB := func(dir string) error { return os.WriteFile(dir+"/db", []byte("mine"), 0) }
	removeDB := func(dir string) error { return os.Remove(dir + "/db") }
	v := newSeeded(t)
	v.write("db", "rows")
	v.edit = removeDB
	v.launch("edited", reasons.VolumeWritten, "one")
	v.edit = editDB
	v.launch("edited", reasons.VolumeWritten, "one")
	v.edit = removeDB
	v.launch("edited", "", "one")
	v.has("db", "rows")

	v = newSeeded(t)
	v.write("db", "rows")
	v.edit, v.required = editDB, true
	a, seeds, m := v.attach("job", "edited")
	stale, _ := errors.AsType[*labels.StaleError](seeds.Refill(t.Context(), m, false, v.unpack))
	a.Close()
	if want := `[{"target":"/etc/app","reason":"volume_written","conflicts":1,"files":["db"]}]`; stale == nil || stale.Label != want {
		t.Errorf("a launch that requires the edits fails with %#v", stale)
	}
	must(t, os.Remove(v.path("db")))
	v.launch("edited", "", "one")
	v.has("db", "mine")
}

func TestRefillChangesTypesAndModes(t *testing.T) {
	v := newSeeded(t)
	v.edit = func(dir string) error {
		return errors.Join(os.RemoveAll(dir+"/sub"), os.Symlink("db/rows", dir+"/sub"), os.Remove(dir+"/db"), os.Mkdir(dir+"/db", 0o755),
			os.WriteFile(dir+"/db/rows", []byte("rows"), 0o644), os.Chmod(dir+"/one\xff", 0o755))
	}
	v.write("sub/data", "rows")
	v.launch("edited", reasons.VolumeWritten, "one")
	must(t, os.Remove(v.path("sub/data")))
	v.launch("edited", "", "one")
	v.has("sub", "rows")
	if info, err := os.Stat(v.path("one\xff")); err != nil || info.Mode() != 0o755 {
		t.Errorf("got %v, %v", info, err)
	}
	v.launch("one", "", "one")
	v.has("sub/conf", "one")
	v.has("db", "seed")
}

func TestRefillKeepsOwnersAndMountPoints(t *testing.T) {
	v := newSeeded(t)
	v.gone = "one"
	must(t, os.MkdirAll(v.path("cache/empty"), 0o700))
	must(t, os.WriteFile(v.path("sub/first.key"), nil, 0o644))
	must(t, os.Chmod(v.Data(), 0o770))
	owner := os.Getuid()
	if owner == 0 {
		owner = 999
		must(t, os.Chown(v.Data(), owner, owner))
	}
	before, err := stateOf(v.Dir)
	must(t, err)
	v.launch("two", "", "two")
	v.launch("three", "", "three")
	for name, mode := range map[string]fs.FileMode{".": 0o770, "cache/empty": 0o700, "sub/first.key": 0o644} {
		if info, err := os.Lstat(v.path(name)); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s: got %v, %v", name, info, err)
		}
	}
	if info, err := os.Lstat(v.path("three\xff")); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != owner {
		t.Errorf("a new file does not belong to %d: %v", owner, err)
	}
	if after, err := stateOf(v.Dir); err != nil || after != before {
		t.Errorf("the copy was %v, and is %v, %v", before, after, err)
	}
}

func TestRefillNeedsOrderAndSoleUse(t *testing.T) {
	v := newSeeded(t)
	v.earlier = nil
	v.launch("two", "", "one")
	v.earlier, v.mounters = []string{}, []Mounter{{Container: "other"}}
	v.launch("two", reasons.VolumeInUse, "one")

	// A launch that has yet to look at the volume is no obstacle, unlike one that has.
	other, seeds, m := v.attach("other", "two")
	defer other.Close()
	v.launch("two", "", "two")
	must(t, seeds.Refill(t.Context(), m, false, v.unpack))
	v.launch("three", reasons.VolumeInUse, "two")
}

// TestRefillWithoutRecord has the volume as a move or a restore leaves it.
func TestRefillWithoutRecord(t *testing.T) {
	v := newSeeded(t)
	forget := func() { must(t, os.Remove(filepath.Join(v.Dir, seedFile))) }
	v.write("db", "rows")
	forget()
	v.launch("two", "", "one") // outside of a rollout
	v.earlier, v.gone = []string{"two", "zero", "one"}, "zero"
	v.launch("three", "", "three")
	v.has("db", "rows")

	forget()
	v.earlier = []string{"three"}
	v.launch("three", "", "three")

	forget()
	v.earlier = []string{labels.NoBundle}
	v.launch("three", reasons.VolumeWritten, "three")
	v.has("db", "rows")
}

// TestRefillAfterCrash has a volume in which a merge from "one" to "two" has removed one file, and may have replaced another.
func TestRefillAfterCrash(t *testing.T) {
	for _, has := range []string{"one", "two"} {
		for _, next := range []string{"one", "two", "three"} {
			v := newSeeded(t)
			var record seedRecord
			must(t, read(filepath.Join(v.Dir, seedFile), &record))
			must(t, v.unpack(t.Context(), "two", func(dir string) (err error) {
				record.Bundle = ""
				record.Pending, _, err = manifestOf(t.Context(), dir)
				return err
			}))
			must(t, errors.Join(write(filepath.Join(v.Dir, seedFile), record), os.Remove(v.path("one\xff"))))
			v.write("sub/conf", has)
			v.launch(next, "", next)
			v.has("sub/conf", next)
		}
	}
}

// TestRefillKeepsJournalFromOtherDatabase has a program on the user's machine that has changed only the journal so far.
func TestRefillKeepsJournalFromOtherDatabase(t *testing.T) {
	for _, database := range []string{"db", "unbundled"} {
		v := newSeeded(t)
		v.edit = func(dir string) error {
			return os.WriteFile(filepath.Join(dir, database+"-wal"), []byte("mine"), 0o644)
		}
		v.launch("edited", "", "one")
		v.has(database+"-wal", "mine")
		v.launch("one", "", "one")

		v.write(database, "rows")
		v.launch("edited", reasons.VolumeWritten, "one")
		v.has(database+"-wal", "")

		must(t, os.Remove(v.path(database))) // as the message says
		v.launch("edited", "", "one")
		v.has(database+"-wal", "mine")
		v.has("db", "seed")
	}
}
