package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/test/e2e/cluster"
)

// workspace holds the directories that this command works in: the checkout, and the cache outside
// it. The subcommands are implemented as its methods.
type workspace struct {
	root  string    // root directory of the checkout
	cache string    // directory of the guest images and of their templates (snapshots of booted guests)
	id    string    // identifies the checkout in names of namespaces and machines
	state string    // directory with one subdirectory for each node of this checkout
	start time.Time // when this program started; log prints the elapsed time
}

// openWorkspace determines the directories for the current checkout. It does not create them.
func openWorkspace() (*workspace, error) {
	root, err := cluster.Root()
	if err != nil {
		return nil, err
	}
	cache := os.Getenv("MEZZO_VM_CACHE")
	if cache == "" {
		user, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("%w; set MEZZO_VM_CACHE", err)
		}
		cache = filepath.Join(user, "mezzo", "vm")
	}
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(root)))[:8]
	w := &workspace{root: root, cache: cache, id: id, state: filepath.Join(cache, "run-"+id), start: time.Now()}
	// The path of a unix socket is limited to 107 bytes. Check that of a node's serial console.
	if longest := filepath.Join(w.state, "n100", "serial"); len(longest) > 107 {
		return nil, fmt.Errorf("path %s is too long for a socket; set MEZZO_VM_CACHE to a shorter one", longest)
	}
	return w, nil
}

// log reports the progress of a slow step.
func (w *workspace) log(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "vm: %6.1fs %s\n", time.Since(w.start).Seconds(), fmt.Sprintf(format, args...))
}

// lock takes an exclusive file lock on path, waiting if another run of this program holds it. It
// fails if the user is not root.
func (w *workspace) lock(ctx context.Context, path string) (unlock func(), err error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("must run as root to create network namespaces and the image; otherwise use Vagrant")
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	logged := false
	err = poll(ctx, time.Hour, func() error {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err != nil && !logged {
			logged = true
			w.log("waiting for another run")
		}
		return err
	})
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { f.Close() }, nil
}

// image is the directory in which build-image.sh stored the files for booting a guest and logging in to it.
type image struct {
	kind *kind
	dir  string
	qemu string // the program that runs the guest: the image's own QEMU, or the host's
}

func (i image) disk() string   { return filepath.Join(i.dir, "disk.raw") }
func (i image) kernel() string { return filepath.Join(i.dir, "vmlinuz") }
func (i image) initrd() string { return filepath.Join(i.dir, "initrd") }
func (i image) key() string    { return filepath.Join(i.dir, "key") }

// image returns the image of a kind of machine, building it if it is not cached.
func (w *workspace) image(ctx context.Context, k *kind) (image, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(w.root, "test/e2e/vm/build-image.sh"), k.name)
	cmd.Env = append(os.Environ(), "MEZZO_VM_CACHE="+w.cache)
	cmd.Stderr = os.Stderr
	// The whole process group is killed, because the shell would wait for its children.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	out, err := cmd.Output()
	if err != nil {
		return image{}, fmt.Errorf("build image: %w", err)
	}
	// The script prints the image's directory.
	img := image{kind: k, dir: strings.TrimSpace(string(out)), qemu: qemu}
	if own, err := exec.LookPath(filepath.Join(img.dir, "qemu")); err == nil {
		img.qemu = own
	}
	return img, nil
}

// command runs a command on the host. If it fails, the error includes its output.
func command(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
