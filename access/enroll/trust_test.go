package enroll

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/api/errs"
)

// TestTrustIsSavedLater checks that a revocation takes effect even if it can't be saved, and that the
// next update saves it, together with the sealed authority (a master's copy of the authority, with
// its keys encrypted).
func TestTrustIsSavedLater(t *testing.T) {
	cfg := Config{Dir: t.TempDir()}
	m, err := Bootstrap(cfg, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	// A directory in place of the file makes saving fail.
	obstacle := filepath.Join(cfg.Dir, trustFile)
	if err := errors.Join(os.Remove(obstacle), os.Mkdir(obstacle, 0o700)); err != nil {
		t.Fatal(err)
	}
	trust := m.Identity().Trust()
	trust.Revoked = []string{"stolen"}
	if err := m.updateTrust(trust, []byte("sealed")); err == nil {
		t.Fatal("updateTrust succeeded, although the file can't be saved")
	}
	if got := m.Identity().Trust(); !got.Equal(trust) {
		t.Fatalf("the revocations in effect are %q, want %q", got.Revoked, trust.Revoked)
	}
	// This update passes no sealed authority (nil), so the machine must have kept the earlier one.
	if err := errors.Join(os.Remove(obstacle), m.updateTrust(trust, nil)); err != nil {
		t.Fatal(err)
	}
	if restarted, err := Open(t.Context(), cfg); err != nil || !restarted.Identity().Trust().Equal(trust) {
		t.Errorf("the revocation did not survive a restart: %v", err)
	}
	if text, err := os.ReadFile(filepath.Join(cfg.Dir, sealedFile)); string(text) != "sealed" {
		t.Errorf("the sealed authority was not saved: %v", err)
	}
}

// TestTrustWithoutTokenKeys checks that a machine keeps its token keys if a master sends none.
// These keys verify login tokens, and a new cluster has exactly one.
func TestTrustWithoutTokenKeys(t *testing.T) {
	m, err := Bootstrap(Config{Dir: t.TempDir()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	trust := m.Identity().Trust()
	trust.TokenKeys = nil
	if err := m.updateTrust(trust, nil); !errors.Is(err, errs.Invalid) || len(m.TokenKeys()) != 1 {
		t.Errorf("got %v and %d keys, want errs.Invalid and one key", err, len(m.TokenKeys()))
	}
}
