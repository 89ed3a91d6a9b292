package containerizer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/shares"
	"mezzo/internal/testenv"
)

// silentShare returns a shared directory that can be mounted, but whose subdirectory "silent" answers nothing until release.
func silentShare(t *testing.T) (root string, release func()) {
	testenv.NeedRoot(t, "mounts file systems")
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		testenv.Skip(t, "needs /dev/fuse: "+err.Error())
	}
	device := os.NewFile(uintptr(fuse), "fuse")
	release = func() { _ = device.Close() }
	root = t.TempDir()
	silent := filepath.Join(root, "silent")
	t.Cleanup(func() {
		release()
		_ = unix.Unmount(root, unix.MNT_DETACH)
	})
	if err := errors.Join(unix.Mount("none", root, "tmpfs", 0, ""), unix.Mount("", root, "", unix.MS_PRIVATE, ""), os.Mkdir(silent, 0o755),
		unix.Mount("none", silent, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse))); err != nil {
		t.Fatal(err)
	}
	return root, release
}

// TestShareFallsSilent lets a server fall silent after the mount: while the agent opens a subpath, and while the runtime works.
func TestShareFallsSilent(t *testing.T) {
	for _, step := range []string{"open", "create"} {
		t.Run(step, func(t *testing.T) {
			root, release := silentShare(t)
			c, e := newFake(t)
			c.shares.Timeout = time.Second
			e.fail = func(call string) error {
				if _, err := os.Lstat(string(c.cfg.sharesDir("stuck"))); err == nil && call == "create" {
					_, err = os.Stat(root + "/silent/data")
					return err
				}
				return nil
			}
			launch := func(id ids.ContainerID, principal, subpath string) error {
				s := fakeSpec(t, id)
				s.Principal, s.Terms.SharedPaths = principal, root
				s.Mounts = []Mount{{Target: "/data", Share: &shares.Share{Path: root, Subpath: subpath}}}
				ended := make(chan error, 1)
				go func() {
					_, err := c.Launch(t.Context(), s)
					ended <- errors.Join(err, c.Destroy(t.Context(), id))
				}()
				testenv.Until(t, "the launch ends", func() bool { return len(ended) > 0 })
				return <-ended
			}
			err := launch("stuck", "shop", map[string]string{"open": "silent/data"}[step])
			if err == nil || !strings.Contains(err.Error(), root+": its server does not answer") {
				t.Fatalf("got %v", err)
			}
			if err := launch("again", "shop", ""); err == nil || !strings.Contains(err.Error(), "still waits") {
				t.Errorf("the same principal, which must not pile up threads: %v", err)
			}
			testenv.Until(t, "another principal launches", func() bool { return launch("other", "blog", "") == nil })
			release()
			testenv.Until(t, "the first principal launches", func() bool { return launch("later", "shop", "") == nil })
		})
	}
}

// TestHostPathFallsSilent checks the same for a path of the host, behind which an operator has mounted a file server.
func TestHostPathFallsSilent(t *testing.T) {
	root, _ := silentShare(t)
	c, _ := newFake(t)
	c.shares.Timeout = time.Second
	for i, want := range []string{"its server does not answer", "still waits"} {
		s := fakeSpec(t, ids.ContainerID(fmt.Sprint("c", i)))
		s.Mounts = []Mount{{Source: root + "/silent/data", Target: "/data"}}
		ended := make(chan error, 1)
		go func() {
			_, err := c.Launch(t.Context(), s)
			ended <- err
		}()
		testenv.Until(t, "the launch ends", func() bool { return len(ended) > 0 })
		if err := <-ended; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
