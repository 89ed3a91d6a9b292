package tenantfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

func must(t *testing.T, all ...error) {
	t.Helper()
	if err := errors.Join(all...); err != nil {
		t.Fatal(err)
	}
}

func newRoot(t *testing.T) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// limitDescriptors lets the process open few files until the test ends.
func limitDescriptors(t *testing.T) {
	var old unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &old))
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 64, Max: old.Max}))
	t.Cleanup(func() { must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &old)) })
}

// TestDeepTree checks each way to remove a tree that has more levels than the process has descriptors.
func TestDeepTree(t *testing.T) {
	root, outside := newRoot(t), newRoot(t)
	top, chain := filepath.Join(root.Name(), "top"), "top/"+strings.Repeat("directory/", 500)
	must(t, outside.WriteFile("victim", nil, 0o600))
	limitDescriptors(t)
	for name, remove := range map[string]func() error{
		"RemoveAll":   func() error { return RemoveAll(top) },
		"RemoveAllIn": func() error { return RemoveAllIn(root, "top") },
		"Empty":       func() error { return errors.Join(Empty(t.Context(), top), os.Remove(top)) },
	} {
		must(t, root.MkdirAll(chain+"a/b", 0o700), root.MkdirAll(chain+"c/d", 0o700), root.Symlink(outside.Name(), chain+"link"))
		if use, err := Size(top); err != nil || use.Files != 506 {
			t.Errorf("Size = %v, %v; want 506 files", use, err)
		}
		if err := remove(); err != nil || exists(top) || !exists(outside.Name()+"/victim") {
			t.Fatalf("%s: %v; the tree exists: %t", name, err, exists(top))
		}
	}
}

func TestRemoveAllStaysInItsTree(t *testing.T) {
	root, outside := newRoot(t), newRoot(t)
	must(t, outside.WriteFile("victim", nil, 0o600), root.Symlink(outside.Name(), "link"), root.WriteFile("file", nil, 0o600))
	for _, name := range []string{"link/victim", "../" + filepath.Base(outside.Name()), ".", "x/..", ""} {
		if RemoveAllIn(root, name) == nil {
			t.Errorf("RemoveAllIn accepts %q", name)
		}
	}
	if RemoveAll(root.Name()+"/.") == nil || Empty(t.Context(), root.Name()+"/link") == nil {
		t.Error("a dot was removed, or a symlink was emptied")
	}
	must(t, RemoveAll(root.Name()+"/link"), RemoveAll(root.Name()+"/missing/x"), RemoveAll(""), RemoveAllIn(root, "missing/x"))
	if exists(root.Name()+"/link") || !exists(root.Name()+"/file") || !exists(outside.Name()+"/victim") {
		t.Error("the wrong files were removed")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Empty(ctx, root.Name()); !errors.Is(err, context.Canceled) || !exists(root.Name()+"/file") {
		t.Errorf("Empty after its context has ended: %v", err)
	}
}

// TestMovedDirectory moves the directory that a walk is in, so that ".." leads out of the tree.
func TestMovedDirectory(t *testing.T) {
	root := newRoot(t)
	chain := "tree/" + strings.Repeat("d/", 2*maxOpenLevels)
	for _, name := range []string{"a", "b"} {
		must(t, root.MkdirAll(chain+name, 0o700), root.MkdirAll("outside/"+name, 0o700))
		must(t, root.WriteFile(chain+name+"/"+name, nil, 0o600), root.WriteFile("outside/"+name+"/victim", nil, 0o600))
	}
	moves := 0
	must(t, WalkIn(t.Context(), root, "tree", func(e *Entry) error {
		if e.Name == "victim" {
			t.Error("the walk has left its tree")
		} else if e.IsRegular() && moves == 0 {
			moves++
			return root.Rename(chain+e.Name, "outside/moved")
		}
		return nil
	}))
	if moves != 1 {
		t.Error("the walk found no file")
	}
}

func TestMountsAreNotEntered(t *testing.T) {
	testenv.NeedRoot(t, "mounts a directory")
	root := newRoot(t)
	tree := root.Name() + "/tree"
	must(t, root.MkdirAll("tree/secret-name", 0o700), root.WriteFile("tree/own", nil, 0o600))
	must(t, root.Mkdir("volume", 0o700), root.WriteFile("volume/data", nil, 0o600))
	must(t, unix.Mount(root.Name()+"/volume", tree+"/secret-name", "", unix.MS_BIND, "")) // it has the same device
	defer func() { must(t, unix.Unmount(tree+"/secret-name", unix.MNT_DETACH)) }()
	if use, err := Size(tree); err != nil || use.Files != 2 {
		t.Errorf("Size = %v, %v; want 2 files", use, err)
	}
	err := RemoveAll(tree)
	if !errors.Is(err, errs.Conflict) || strings.Contains(err.Error(), "secret-name") {
		t.Errorf("RemoveAll = %v; want a conflict without the name", err)
	}
	if !exists(root.Name()+"/volume/data") || exists(tree+"/own") {
		t.Error("the wrong files were removed")
	}
}

func TestCopy(t *testing.T) {
	from, to, then := newRoot(t), newRoot(t), time.Unix(1_000_000, 0)
	must(t, from.Mkdir("d", 0o700), from.WriteFile("d/f", []byte("data"), 0o600), from.Chmod("d/f", fs.ModeSetuid|0o751),
		from.Link("d/f", "hard"), from.Symlink("/etc/passwd", "soft"), unix.Mkfifo(from.Name()+"/pipe", 0o600),
		from.Chmod("d", fs.ModeSticky|0o777), from.Chtimes("d", then, then), from.Chtimes("d/f", then, then))
	hasAttribute := unix.Setxattr(from.Name()+"/d/f", "user.a", []byte("b"), 0) == nil
	must(t, Copy(t.Context(), from.Name(), to, "copy"))
	for name, mode := range map[string]fs.FileMode{"copy/d": fs.ModeDir | fs.ModeSticky | 0o777, "copy/d/f": 0o751} {
		if info, err := to.Lstat(name); err != nil || info.Mode() != mode || !info.ModTime().Equal(then) {
			t.Errorf("%s: %v, %v; want %v", name, info, err, mode)
		}
	}
	file, _ := to.Lstat("copy/d/f")
	hard, _ := to.Lstat("copy/hard")
	data, _ := to.ReadFile("copy/hard")
	target, _ := to.Readlink("copy/soft")
	if !os.SameFile(file, hard) || string(data) != "data" || target != "/etc/passwd" || exists(to.Name()+"/copy/pipe") {
		t.Errorf("the copy has the data %q and the link %q, or a pipe, or no hard link", data, target)
	}
	if n, err := unix.Getxattr(to.Name()+"/copy/d/f", "user.a", nil); hasAttribute && n != 1 {
		t.Errorf("the attribute is missing: %v", err)
	}
}

// TestExamine checks that an image is in no mount table while it is examined, and that its devices and programs don't work.
func TestExamine(t *testing.T) {
	testenv.NeedRoot(t, "mounts an overlay")
	root, scratch := newRoot(t), t.TempDir()
	dir := root.Name()
	must(t, root.Mkdir("lower", 0o755), root.Mkdir("upper", 0o755), root.WriteFile("lower/program", []byte("lower"), 0o755),
		root.WriteFile("upper/program", []byte("upper"), 0o755), unix.Mknod(dir+"/lower/zero", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 5))))
	for want, m := range map[string]mount.Mount{
		"lower": {Type: "bind", Source: dir + "/lower", Options: []string{"rw", "rbind"}},
		"upper": {Type: "overlay", Source: "overlay", Options: []string{
			"workdir=" + dir + "/work", "upperdir=" + dir + "/upper", "lowerdir=" + dir + "/lower",
		}},
	} {
		must(t, Examine(scratch, []mount.Mount{m}, func(image string) error {
			if got, err := os.ReadFile(image + "program"); string(got) != want {
				t.Errorf("read %q, %v; want %q", got, err, want)
			}
			_, err := os.Open(image + "zero")
			if !errors.Is(err, fs.ErrPermission) || unix.Access(image+"program", unix.X_OK) == nil || os.Remove(image+"program") == nil {
				t.Errorf("%s: a device can be opened (%v), a program can be run, or a file can be removed", m.Type, err)
			}
			if use, err := Size(image); err != nil || use.Files != 3 {
				t.Errorf("%s: Size = %v, %v; want 3 files", m.Type, use, err)
			}
			table, err := os.ReadFile("/proc/self/mountinfo")
			if left, _ := os.ReadDir(scratch); len(left) > 0 || strings.Contains(string(table), dir) {
				t.Errorf("%s: other processes can find the mount", m.Type)
			}
			return err
		}))
	}
}
