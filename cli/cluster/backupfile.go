package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/repository"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/lockedfile"
)

const openHelp = `--passphrase-file names the file with the recovery key, unless the backup was taken with another flag.
If FILE is a directory with scheduled backups, the command uses the newest one.`

// chooseBackup returns path, or the newest scheduled backup in it if it is a directory.
func chooseBackup(d cmdutil.Deps, path string) (string, error) {
	if info, err := os.Stat(path); path == "-" || err != nil || !info.IsDir() {
		return path, nil // opening the file reports the error
	}
	files, err := os.ReadDir(path)
	if err != nil {
		return "", err
	}
	for _, f := range slices.Backward(files) {
		stamp, _, _ := strings.Cut(f.Name(), "-")
		taken, err := time.Parse(repository.BackupTime, stamp)
		if err != nil || !strings.HasSuffix(strings.TrimSuffix(f.Name(), ".f"), ".backup") {
			continue
		}
		file := filepath.Join(path, f.Name())
		if taken.After(d.Now().Add(time.Minute)) {
			return "", failure.Conflict.Errorf("%s is dated in the future, so it is not clear which backup is the newest: "+
				"correct this machine's clock, or name a file", file)
		}
		fmt.Fprintf(d.Stderr, "mezzo: using %s\n", file)
		return file, nil
	}
	return "", failure.NotFound.Errorf("%s has no scheduled backup: look on the other machines, or name a file", path)
}

// openBackup returns the decrypted content of a backup.
func openBackup(d cmdutil.Deps, lock *lockedfile.Lock, file string) (io.ReadCloser, error) {
	f, err := lock.Open(d, file)
	if errors.Is(err, lockedfile.ErrEncrypted) {
		err = fmt.Errorf("%w; by default, the passphrase is the recovery key", err)
	}
	return f, err
}
