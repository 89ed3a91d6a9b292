package containerizer

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"mezzo/containerizer/ociruntime"
)

// TestUserNamespacesAreKept starts an agent whose runtime is too old for user namespaces.
func TestUserNamespacesAreKept(t *testing.T) {
	cfg := Config{StateDir: t.TempDir(), UserNamespaces: UsersAuto, Runtime: ociruntime.Runtime{Name: ociruntime.Runc, Version: "1.0.3"}}
	log := slog.New(slog.DiscardHandler)
	if table, err := openHostIDs(cfg, log); table != nil || err != nil {
		t.Fatalf("an agent that has never used them got %v, %v", table, err)
	}
	if err := os.WriteFile(filepath.Join(cfg.StateDir, "hostids"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openHostIDs(cfg, log); err == nil {
		t.Error("an agent that has used them starts without them")
	}
	cfg.UserNamespaces = UsersOff
	if _, err := openHostIDs(cfg, log); err != nil {
		t.Errorf("with off: %v", err)
	}
}
