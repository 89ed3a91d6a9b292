package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"google.golang.org/protobuf/types/known/anypb"

	"mezzo/api/errs"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

// A private containerd is one that Connect starts itself. Its socket is in newPaths(dir).run, below
// /run, so the tests have to remove that directory themselves.

func discardLogger() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// TestConnectErrors checks the errors that Connect returns when it can neither reach nor start a
// containerd.
func TestConnectErrors(t *testing.T) {
	dir := t.TempDir()
	plainFile := filepath.Join(dir, "file")
	if err := os.WriteFile(plainFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name     string
		cfg      Config
		want     error
		wantText string
	}{
		{"no socket", Config{Address: filepath.Join(dir, "no.sock")}, errs.NotFound, "no such socket"},
		{"not a socket", Config{Address: plainFile}, errs.Unavailable, "does not answer"},
		{"relative directory", Config{Dir: "x"}, errs.Invalid, "not an absolute path"},
		{"binary not installed", Config{
			Address: Private, Dir: dir, Binary: "no-such-containerd",
		}, errs.NotFound, "apt install containerd"},
		{"binary exits immediately", Config{Address: Private, Dir: dir, Binary: "/bin/false"}, errs.Unavailable, "exited during startup"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Cleanup(func() { os.RemoveAll(newPaths(dir).run) })
			_, err := Connect(context.Background(), tt.cfg, discardLogger())
			if !errors.Is(err, tt.want) || !strings.Contains(err.Error(), tt.wantText) {
				t.Errorf("got %v; want class %v and %q", err, tt.want, tt.wantText)
			}
		})
	}
}

// TestPrivate starts a private containerd, finds it again as a restarted agent
// would, and stops it through the second connection.
func TestPrivate(t *testing.T) {
	testenv.NeedContainerd(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	// The directory's path is longer than the 107 bytes that a socket's path may have.
	dir := filepath.Join(t.TempDir(), strings.Repeat("a-long-name/", 12))
	t.Cleanup(func() { os.RemoveAll(newPaths(dir).run) })
	first, err := Connect(ctx, Config{Address: Private, Dir: dir}, discardLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer first.Stop(ctx)
	if !first.Private() || first.Version() == "" {
		t.Errorf("got private %v, version %+v", first.Private(), first.Version())
	}
	// Hidden lists the directories that no container may see. They include those of the system's
	// containerd, which may run on the same machine.
	for _, want := range []string{dir, RunDir, "/run/containerd", "/var/lib/containerd"} {
		if !slices.Contains(first.Hidden(), want) {
			t.Errorf("the hidden directories %q lack %s", first.Hidden(), want)
		}
	}
	if err := first.Close(); err != nil {
		t.Error(err)
	}

	// Without an Address, Connect prefers the private containerd that has used dir before.
	second, err := Connect(ctx, Config{Dir: dir}, discardLogger())
	if err != nil {
		t.Fatal(err)
	}
	if second.proc != nil { // proc is set only if this Connect started the process
		t.Error("the second Connect started another containerd")
	}
	if err := second.Stop(ctx); err != nil {
		t.Error(err)
	}
	if err := second.Stop(ctx); err != nil {
		t.Errorf("second Stop: %v", err)
	}
	if err := second.Close(); err != nil {
		t.Error(err)
	}
	<-first.proc.done // the process that the first Connect started must have exited
}

// TestRemembersChoice checks that an agent without an Address does not leave the containerd that has its tasks.
func TestRemembersChoice(t *testing.T) {
	testenv.NeedContainerd(t)
	systemDir, dir := t.TempDir(), t.TempDir()
	t.Cleanup(func() { _ = errors.Join(os.RemoveAll(newPaths(systemDir).run), os.RemoveAll(newPaths(dir).run)) })
	var running []string
	connect := func(address, dir string) (*Daemon, error) {
		d, err := Connect(t.Context(), Config{Address: address, Dir: dir, Running: func() ([]string, error) { return running, nil }},
			discardLogger())
		if err == nil {
			t.Cleanup(func() { _ = errors.Join(d.Stop(context.Background()), d.Close()) })
		}
		return d, err
	}
	system, err := connect(Private, systemDir)
	if err != nil {
		t.Fatal(err)
	}
	// Another socket is refused unless its containerd has the tasks.
	if err := newPaths(dir).remember(&Daemon{address: "/run/old.sock"}); err != nil {
		t.Fatal(err)
	}
	running = []string{"c1"}
	if _, err := connect(system.Address(), dir); !errors.Is(err, errs.Conflict) {
		t.Errorf("with a task in another containerd: got %v, want errs.Conflict", err)
	}
	task := containers.Container{ID: "c1", Runtime: containers.RuntimeInfo{Name: "none"}, Spec: &anypb.Any{TypeUrl: "none"}}
	if _, err := system.Client().ContainerService().Create(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	if _, err := connect(system.Address(), dir); err != nil {
		t.Fatal(err)
	}
	running = nil
	if err := system.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := connect("", dir); err == nil || !strings.Contains(err.Error(), system.Address()) {
		t.Errorf("Connect returned %v, want an error that names the containerd that is down", err)
	}
	if _, err := Inspect(t.Context(), Config{Dir: dir}, false); err == nil || !strings.Contains(err.Error(), system.Address()) {
		t.Errorf("Inspect returned %v, want an error that names the containerd that is down", err)
	}
	for _, address := range []string{Private, ""} { // the operator's new choice is remembered too
		if d, err := connect(address, dir); err != nil || !d.Private() {
			t.Fatalf("with the address %q: got %v, want a private containerd", address, err)
		}
	}
}

// TestAutoRestart checks that with Config.AutoRestart, a private containerd is restarted after it is
// killed.
func TestAutoRestart(t *testing.T) {
	testenv.NeedContainerd(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	t.Cleanup(func() { os.RemoveAll(newPaths(dir).run) })
	d, err := Connect(ctx, Config{Address: Private, Dir: dir, AutoRestart: true}, discardLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	first, err := listenerPID(d.Address())
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Kill(ctx); err != nil {
		t.Error(err)
	}
	// The first call may still go to the containerd that was killed.
	for err = d.awaitReady(ctx); err != nil && ctx.Err() == nil; err = d.awaitReady(ctx) {
		_ = pause.For(ctx, 10*time.Millisecond)
	}
	if err != nil {
		t.Error(err)
	}
	if second, err := listenerPID(d.Address()); err != nil || second == first {
		t.Errorf("got pid %d, %v; want a pid other than %d", second, err, first)
	}
	if err := d.Stop(ctx); err != nil {
		t.Error(err)
	}
}

// TestCloseAndStopIfUnused checks that CloseAndStopIfUnused stops a private containerd only if no
// other process is connected to it and it has no containers.
func TestCloseAndStopIfUnused(t *testing.T) {
	testenv.NeedContainerd(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	t.Cleanup(func() { os.RemoveAll(newPaths(dir).run) })
	connect := func() *Daemon {
		t.Helper()
		d, err := Connect(ctx, Config{Address: Private, Dir: dir, AutoRestart: true}, discardLogger())
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	closeAndCheck := func(d *Daemon, why string, wantRunning bool) {
		t.Helper()
		if err := d.CloseAndStopIfUnused(ctx); err != nil {
			t.Errorf("%s: %v", why, err)
		}
		if err := probe(newPaths(dir).socket); (err == nil) != wantRunning {
			t.Errorf("%s: probe returned %v; want containerd running: %t", why, err, wantRunning)
		}
	}
	first, second := connect(), connect()
	closeAndCheck(first, "another user", true)
	// A container counts even if it is not in mezzo's namespace.
	inNamespace := namespaces.WithNamespace(ctx, "of-somebody")
	if _, err := second.Client().ContainerService().Create(inNamespace, containers.Container{
		ID: "c", Runtime: containers.RuntimeInfo{Name: "r"}, Spec: &anypb.Any{},
	}); err != nil {
		t.Fatal(err)
	}
	closeAndCheck(second, "a container", true)
	third := connect()
	if err := third.Client().ContainerService().Delete(inNamespace, "c"); err != nil {
		t.Fatal(err)
	}
	closeAndCheck(third, "no users or containers", false)

	// Every connected process holds usersLock in shared mode. Simulate one in the middle of
	// CloseAndStopIfUnused, which holds the lock exclusively until containerd has exited. An agent
	// that connects in the meantime must wait, and then start a new containerd.
	old := connect()
	if err := syscall.Flock(int(old.usersLock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	waiting, next := make(chan struct{}), make(chan *Daemon)
	go func() {
		close(waiting)
		next <- connect()
	}()
	<-waiting
	select {
	case <-next:
		t.Fatal("Connect returned a containerd that is about to be stopped")
	case <-time.After(5 * usersPoll): // long enough for Connect to return if it ignored the lock
	}
	if err := errors.Join(old.Stop(ctx), old.Close()); err != nil {
		t.Error(err)
	}
	d := <-next
	if err := d.awaitReady(ctx); err != nil || d.proc == nil {
		t.Errorf("containerd answers with %v; started again: %t", err, d.proc != nil)
	}
	closeAndCheck(d, "last user", false)
}

// TestKeepsContainerdWithTasks checks that a new Address does not make an agent leave the containerd that has its tasks.
func TestKeepsContainerdWithTasks(t *testing.T) {
	var running []string
	cfg := Config{Address: Private, Dir: t.TempDir(), Binary: "/nonexistent", Running: func() ([]string, error) { return running, nil }}
	for _, last := range []string{SystemAddress, "/run/other.sock"} {
		if last != SystemAddress { // which is assumed without a record
			if err := newPaths(cfg.Dir).remember(&Daemon{address: last}); err != nil {
				t.Fatal(err)
			}
		}
		running = []string{"c1"}
		_, err := Connect(t.Context(), cfg, discardLogger())
		if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "--containerd="+last) {
			t.Errorf("with a task in %s: got %v, want a refusal that names it", last, err)
		}
		running = nil
		if _, err := Connect(t.Context(), cfg, discardLogger()); !errors.Is(err, errs.NotFound) {
			t.Errorf("without tasks in %s: got %v, want an attempt to start the missing program", last, err)
		}
	}
	cfg.Running = func() ([]string, error) { return nil, errs.Corrupt }
	_, err := Connect(t.Context(), cfg, discardLogger())
	if !errors.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), "--containerd=/run/other.sock") {
		t.Errorf("with a damaged checkpoint: got %v, want a refusal that names the damage and the old containerd", err)
	}
}
