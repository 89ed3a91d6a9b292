package containerizer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/containerizer"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.
// Its run method runs a Spec to completion and returns the output.

// TestSwappedSource checks that a container gets the volume source that was validated, even if the
// source or its parent directory is replaced with a symlink to a hidden directory before the mount.
// The swap happens in Spec.PopulateSandbox, which Launch calls between the validation and the mount.
func TestSwappedSource(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	secret := filepath.Join(b.dir, "state", "secret") // in Config.StateDir, which is hidden from containers
	writeFile(t, filepath.Join(secret, "sub", "file"), "secret")
	writeFile(t, filepath.Join(secret, "file"), "secret")
	for _, tt := range []struct {
		name, source, replaced string // relative to the sandbox or, if host is set, to another directory
		host, noImage          bool
	}{
		{name: "sandbox", source: "data", replaced: "data"},
		{name: "sandbox, parent replaced", source: "data/sub", replaced: "data"},
		{name: "sandbox, host files", source: "data", replaced: "data", noImage: true},
		{name: "host", source: "data", replaced: "data", host: true},
		{name: "host, parent replaced", source: "data/sub", replaced: "data", host: true},
		{name: "host, a file", source: "data/file", replaced: "data", host: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			target := "/volume"
			if tt.noImage {
				target = "/mnt" // without an image, the target must exist on the host
			}
			// The volume is a directory or a single file, so exactly one of these paths is readable.
			s := b.spec(t, "cat "+target+"/file "+target+" 2>/dev/null; true")
			if tt.noImage {
				s.Image = ""
			}
			base := s.Sandbox
			if tt.host {
				base = t.TempDir()
			}
			source := filepath.Join(base, tt.source)
			if tt.source != "data/file" {
				writeFile(t, filepath.Join(source, "file"), "mine")
			} else {
				writeFile(t, source, "mine")
			}
			s.Mounts = []containerizer.Mount{{Source: source, Target: target}}
			swapped := false
			s.PopulateSandbox = func(context.Context, containerizer.SandboxUser) error {
				swapped = true
				replaced := filepath.Join(base, tt.replaced)
				return errors.Join(os.Rename(replaced, replaced+".away"), os.Symlink(secret, replaced))
			}
			if _, stdout, stderr := b.run(t, s); stdout != "mine" || !swapped {
				t.Errorf("the container reads %q, %q", stdout, stderr)
			}
			if _, err := os.Stat(b.StagingDirOf(s.ID)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("volumes are still bound: %v", err)
			}
		})
	}
}

// TestSwappedTarget checks that a symlink planted in the path of a mount target can't make Launch
// create mount points elsewhere on the host. It uses containers without an image.
func TestSwappedTarget(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	outside, volume := t.TempDir(), t.TempDir()
	writeFile(t, filepath.Join(volume, "file"), "mine")
	for _, source := range []string{volume, volume + "/file"} {
		// Without a symlink, Launch creates the mount point in the sandbox.
		s := b.spec(t, "cat data/sub/made/file data/sub/made; true")
		s.Image = ""
		s.Mounts = []containerizer.Mount{{Source: source, Target: s.Sandbox + "/data/sub/made"}}
		if _, stdout, _ := b.run(t, s); stdout != "mine" {
			t.Errorf("%s: without a link the container reads %q", source, stdout)
		}

		// Plant the symlink from Spec.PopulateSandbox, which runs after the validation and before the mount.
		s = b.spec(t, "true")
		s.Image = ""
		s.Mounts = []containerizer.Mount{{Source: source, Target: s.Sandbox + "/data/sub/made"}}
		s.PopulateSandbox = func(context.Context, containerizer.SandboxUser) error {
			if err := os.Symlink(outside, s.Sandbox+"/data"); !errors.Is(err, os.ErrExist) { // see launchWhileMountsChange
				return err
			}
			return nil
		}
		if _, err := b.Launch(t.Context(), s); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "leads out of") {
			t.Errorf("%s: launch: %v", source, err)
		}
		if err := b.Destroy(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
		if made, err := os.ReadDir(outside); err != nil || len(made) > 0 {
			t.Errorf("%s: created %v on the host, %v", source, made, err)
		}
	}
}

// TestSandboxBelowVolume checks nested mounts in a container without an image. A subdirectory of the
// sandbox is mounted over an ancestor of the sandbox (usually /tmp), and further volumes are mounted
// inside that mount and inside the sandbox. The sandbox and all volumes must be visible at their
// paths.
func TestSandboxBelowVolume(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	ancestor := "/" + strings.Split(b.dir, "/")[1] // usually /tmp
	volume := t.TempDir()
	writeFile(t, filepath.Join(volume, "file"), "mine")
	// The script reads the volume through both of its mounts and lists the ancestor. Of its
	// two writes, only the one to "data" must fail.
	s := b.spec(t, "pwd; cat data/file "+ancestor+"/other/file; ls "+ancestor+"; touch data/new "+ancestor+"/new 2>&1 | grep -o Read-only")
	s.Image = ""
	writeFile(t, filepath.Join(s.Sandbox, "covers", "marker"), "")
	s.Mounts = []containerizer.Mount{
		{Source: volume, Target: s.Sandbox + "/data", ReadOnly: true},
		{Source: volume, Target: ancestor + "/other"},
		{Source: s.Sandbox + "/covers", Target: ancestor},
	}
	// The ancestor must contain the next component of the path to the sandbox, the mount
	// point "other", and the file from "covers".
	names := []string{strings.Split(b.dir, "/")[2], "other", "marker"}
	slices.Sort(names)
	want := fmt.Sprintf("%s\nminemine%s\nRead-only\n", s.Sandbox, strings.Join(names, "\n"))
	if _, stdout, stderr := b.run(t, s); stdout != want {
		t.Errorf("got %q, %q; want %q", stdout, stderr, want)
	}
}

// TestSourceEscapesSandbox checks that Launch rejects a mount source that escapes from the sandbox
// through a symlink, such as one left by an earlier run, and does not chown the symlink's target.
func TestSourceEscapesSandbox(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	outside := t.TempDir()
	writeFile(t, filepath.Join(outside, "sub", "file"), "")
	for source, wantText := range map[string]string{
		"link": "leads out of the sandbox", "link/sub": "leads out of the sandbox", "loop": "too many levels",
	} {
		s := b.spec(t, "true")
		s.User = "app" // Launch chowns sources in the sandbox to this user
		if err := errors.Join(os.Symlink(outside, s.Sandbox+"/link"), os.Symlink("loop", s.Sandbox+"/loop")); err != nil {
			t.Fatal(err)
		}
		s.Mounts = []containerizer.Mount{{Source: filepath.Join(s.Sandbox, source), Target: "/mnt"}}
		_, err := b.Launch(t.Context(), s)
		if err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: got %v, want an error with %q", source, err, wantText)
		}
		if source != "loop" && !errors.Is(err, errs.Invalid) { // the error for a symlink loop has no class
			t.Errorf("%s: got %v, want errs.Invalid", source, err)
		}
	}
	for _, at := range []string{outside, outside + "/sub"} {
		st, err := os.Stat(at)
		if err != nil || st.Sys().(*syscall.Stat_t).Uid != 0 {
			t.Errorf("%s is no longer owned by root: %+v, %v", at, st, err)
		}
	}
}

// TestStagedMountsLeftBehind checks the cleanup after an agent was killed during a launch, while a
// volume was still bind-mounted in the container's temporary staging directory. Launch and Destroy
// must remove such mounts without deleting the volume's files or unmounting its submounts.
func TestStagedMountsLeftBehind(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	volume := t.TempDir()
	writeFile(t, filepath.Join(volume, "sub", "file"), "mine")
	if err := syscall.Mount("tmpfs", volume+"/sub", "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(volume+"/sub", syscall.MNT_DETACH) })
	// The file reads "below" as long as the tmpfs is mounted, and "mine" if it was unmounted.
	writeFile(t, filepath.Join(volume, "sub", "file"), "below")
	s := b.spec(t, "cat /mnt/sub/file")
	s.Mounts = []containerizer.Mount{{Source: volume, Target: "/mnt"}}
	if b.runtime.DropsSubmounts() {
		s.Tenant = "" // see TestSubmounts
	}

	// Leftovers before a Launch.
	if err := b.LeaveStagedMounts(s.ID, volume, volume); err != nil {
		t.Fatal(err)
	}
	if _, stdout, stderr := b.run(t, s); stdout != "below" {
		t.Errorf("the container reads %q, %q", stdout, stderr)
	}

	// Leftovers before a Destroy.
	if err := b.LeaveStagedMounts(s.ID, volume); err != nil {
		t.Fatal(err)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(b.StagingDirOf(s.ID)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("volumes are still bound: %v", err)
	}
	if text, err := os.ReadFile(volume + "/sub/file"); err != nil || string(text) != "below" {
		t.Errorf("the volume has %q, %v", text, err)
	}
}

// writeFile writes text to path, creating parent directories as needed.
func writeFile(t testing.TB, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}
