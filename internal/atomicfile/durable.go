package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/renameio/v2"
)

// Write replaces the file at path, and returns once the change would survive a loss of power. The
// umask applies to perm. Concurrent writes to one path may fail, but never mix their contents.
func Write(path string, data []byte, perm fs.FileMode) error {
	dir := filepath.Dir(path)
	removeLeftovers(dir, filepath.Base(path)) // first, because a full disk may need their space
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(dir), renameio.WithPermissions(perm))
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.CloseAtomicallyReplace()
	}
	if err != nil {
		return errors.Join(err, f.Cleanup())
	}
	return SyncDir(dir)
}

// minRandomDigits tells renameio's random 63-bit numbers from the number or date in the name of a
// user's backup.
const minRandomDigits = 10

// removeLeftovers removes the temporary files of earlier writes, which renameio calls ".NAME" plus a
// random number. Failures are ignored, because leftovers don't hinder a write.
func removeLeftovers(dir, name string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		number, ok := strings.CutPrefix(e.Name(), "."+name)
		if ok && len(number) >= minRandomDigits && strings.Trim(number, "0123456789") == "" {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// Symlink makes path a symlink to target, as durably as Write.
func Symlink(target, path string) error {
	err := replacePath(path, func(root *os.Root, temp string) error { return root.Symlink(target, temp) })
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the creation, renaming and removal of a directory's entries durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
