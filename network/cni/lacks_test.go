package cni

import (
	"os"
	"path/filepath"
	"testing"
)

// TestLacks checks that a typo in a network's file does not make the network count as absent. Tasks that ask for mesos-bridge would
// then silently join another network.
func TestLacks(t *testing.T) {
	for file, want := range map[string]bool{
		`{"cniVersion": "1.0.0", "name": "other", "type": "bridge"}`: true,
		`{"cniVersion": "1.0.0", "name": "site", "type": "bridge"}`:  false,
		`{"cniVersion": "1.0.0", "name": "site" "type": "bridge"}`:   false,
	} {
		n := &Networks{cfg: Config{ConfigDir: t.TempDir()}}
		if err := os.WriteFile(filepath.Join(n.cfg.ConfigDir, "network.conf"), []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := n.Lacks("site"); got != want {
			t.Errorf("with %s, Lacks is %t", file, got)
		}
	}
}
