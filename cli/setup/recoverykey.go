package setup

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"mezzo/api/mezzo/repository"
	"mezzo/internal/atomicfile"
)

const recoveryKeyName = "recovery.key"

// RecoveryKeyFile is where Init writes the recovery key of a new cluster.
const RecoveryKeyFile = ConfigDir + "/" + recoveryKeyName

// createRecoveryKey generates the key of a new cluster. It writes one copy for root, and one into the master's new identity, from
// which the master takes the key when it first leads. So the key exists also if this run starts no daemon.
func (r *run) createRecoveryKey(identityDir string) error {
	random := make([]byte, repository.KeyBytes)
	_, _ = rand.Read(random) // never fails (package crypto/rand)
	text, file := []byte(hex.EncodeToString(random)+"\n"), filepath.Join(r.ConfigDir, recoveryKeyName)
	err := makeDir(r.ConfigDir, 0o755)
	if err == nil {
		err = r.setKeyAside(file)
	}
	if err == nil {
		err = atomicfile.Write(file, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the recovery key: %w", err)
	}
	r.result.RecoveryKey = file
	r.changed("wrote the recovery key to %s", file)
	return atomicfile.Write(filepath.Join(identityDir, repository.FirstKeyFile), text, 0o600)
}

// setKeyAside renames the key of an earlier cluster, which may be all that opens that cluster's backups.
func (r *run) setKeyAside(file string) error {
	old, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	aside := file + "." + repository.Fingerprint(strings.TrimSpace(string(old)))
	if err := os.Rename(file, aside); err != nil {
		return err
	}
	r.changed("moved the recovery key of an earlier cluster to %s", aside)
	return nil
}
