package main

import (
	"os"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
)

// TestAsUser checks that asUser runs a function with another user's file permissions and ownership,
// and that the caller keeps root's permissions.
func TestAsUser(t *testing.T) {
	testenv.NeedRoot(t, "acts as another user")
	// The other user must be able to traverse every parent of home, so t.TempDir won't do.
	dir, err := os.MkdirTemp("/var/tmp", "mezzo")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	home := filepath.Join(dir, "home")
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	u := &user.User{Uid: "1234", Gid: "1234", Username: "somebody"}
	create := func() error { return os.WriteFile(filepath.Join(home, "file"), nil, 0o600) }
	if err := asUser(u, create); err == nil {
		t.Error("the user could write to root's private directory")
	}
	// Once the user owns home, the write succeeds and the new file belongs to that user.
	if err := os.Chown(home, 1234, 1234); err != nil {
		t.Fatal(err)
	}
	if err := asUser(u, create); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(home, "file"))
	if err != nil {
		t.Fatal(err)
	}
	if s, ok := info.Sys().(*syscall.Stat_t); !ok || s.Uid != 1234 || s.Gid != 1234 {
		t.Errorf("the file belongs to %+v, want UID and GID 1234", info.Sys())
	}
	if err := os.Remove(filepath.Join(home, "file")); err != nil {
		t.Errorf("root has lost its permissions: %v", err)
	}
}
