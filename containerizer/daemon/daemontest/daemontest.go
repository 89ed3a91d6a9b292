// Package daemontest starts a private containerd for a test.
package daemontest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/daemon"
	"mezzo/internal/testenv"
)

// Server is a private containerd of a test, with a connection to it.
type Server struct {
	*daemon.Daemon
	cfg daemon.Config // kept so that Revive can restart the same containerd
}

// Start runs a private containerd until the end of the test, and then kills all its containers.
// MEZZO_TEST_CONTAINERD names a binary to use instead of the containerd in PATH. If containerd can't
// run on this machine, the test is skipped, or fails if MEZZO_TEST_REQUIRED is set.
func Start(t testing.TB) *Server {
	t.Helper()
	return StartIn(t, t.TempDir())
}

// StartIn is like Start, with containerd's files below dir.
func StartIn(t testing.TB, dir string) *Server {
	t.Helper()
	testenv.NeedRoot(t, "starts containerd")
	binary := os.Getenv("MEZZO_TEST_CONTAINERD")
	if binary == "" {
		binary = "containerd"
	}
	testenv.NeedProgram(t, binary, "runc")
	s := &Server{cfg: daemon.Config{
		Address: daemon.Private, Dir: filepath.Join(dir, "containerd"), Binary: binary,
	}}
	s.Daemon = s.connect(t)
	t.Cleanup(func() { s.stop(t) })
	return s
}

// connect returns a new connection to the private containerd, which it starts if it is not running.
func (s *Server) connect(t testing.TB) *daemon.Daemon {
	t.Helper()
	d, err := daemon.Connect(t.Context(), s.cfg, Log(t))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Crash kills containerd. Tasks continue.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	if err := s.Kill(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Revive starts containerd again, as an init system would after a crash. The client reconnects.
func (s *Server) Revive(t testing.TB) {
	t.Helper()
	// Connecting starts containerd. The new connection itself is not needed.
	if err := s.connect(t).Close(); err != nil {
		t.Error(err)
	}
	// If the watchdog has pinged meanwhile, the client's calls fail until its backoff ends.
	testenv.Until(t, "the client has reconnected", func() bool {
		_, err := s.Client().Server(t.Context())
		return err == nil
	})
}

// Log returns a logger that writes to the test's output.
func Log(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// stop removes all containers, stops containerd and deletes its directory under /run.
func (s *Server) stop(t testing.TB) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := Sweep(ctx, s.Client()); err != nil {
		t.Error(err)
	}
	if err := s.Stop(ctx); err != nil {
		t.Errorf("stop containerd: %v", err)
	}
	s.Close()
	unmountBelow(t, filepath.Dir(s.Address()))
	if err := os.RemoveAll(filepath.Dir(s.Address())); err != nil {
		t.Error(err)
	}
}

// Sweep kills and removes all containers of all namespaces. It reports only failures to list them.
func Sweep(ctx context.Context, c *containerd.Client) error {
	spaces, err := c.NamespaceService().List(ctx)
	if err != nil {
		return fmt.Errorf("list namespaces: %w", err)
	}
	var listErrs error
	for _, ns := range spaces {
		ctx := namespaces.WithNamespace(ctx, ns)
		containers, err := c.Containers(ctx)
		if err != nil {
			listErrs = errors.Join(listErrs, fmt.Errorf("list containers: %w", err))
		}
		for _, ctr := range containers {
			if task, err := ctr.Task(ctx, nil); err == nil {
				task.Kill(ctx, syscall.SIGKILL, containerd.WithKillAll)
				task.Delete(ctx, containerd.WithProcessKill)
			}
			ctr.Delete(ctx, containerd.WithSnapshotCleanup)
		}
	}
	return listErrs
}

// unmountBelow unmounts everything in dir, so that removing dir deletes nothing else.
func unmountBelow(t testing.TB, dir string) {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		t.Fatalf("list mounts: %v", err)
	}
	for i := len(mounts) - 1; i >= 0; i-- {
		if p := mounts[i].Mountpoint; strings.HasPrefix(p, dir+"/") {
			if err := unix.Unmount(p, unix.MNT_DETACH); err != nil {
				t.Fatalf("unmount %s: %v", p, err)
			}
		}
	}
}
