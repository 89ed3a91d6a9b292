package atomicfile

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Replace calls create to make a file or symlink called temp in root, and renames that to name. The
// result survives a crash of the process, but not of the machine. This is for launches, which must
// not wait for the disk, and therefore can't use renameio.
//
// Callers that may replace one name at the same time must each pass a different writer. If tenants
// can write to the directory, create must fail if temp exists.
func Replace(root *os.Root, name, writer string, create func(temp string) error) error {
	temp := tempName(name, writer)
	_ = root.Remove(temp) // a crash may have left it
	err := create(temp)
	if err == nil {
		err = root.Rename(temp, name)
	}
	if err != nil {
		_ = root.Remove(temp) // it may not exist
	}
	return err
}

// WriteUnsynced is Replace for a file with the given content and a single writer.
func WriteUnsynced(path string, data []byte, perm fs.FileMode) error {
	return replacePath(path, func(root *os.Root, temp string) error { return root.WriteFile(temp, data, perm) })
}

// Remove is like os.Remove, and also removes what an interrupted WriteUnsynced has left.
func Remove(path string) error {
	_ = os.Remove(tempName(path, "")) // it rarely exists
	return os.Remove(path)
}

func replacePath(path string, create func(root *os.Root, temp string) error) error {
	root, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer root.Close()
	if err := Replace(root, filepath.Base(path), "", func(temp string) error { return create(root, temp) }); err != nil {
		return fmt.Errorf("replace %s: %w", path, err)
	}
	return nil
}

// tempName returns a writer's temporary name for path. It is a hash, because the file's name may be
// too long to extend.
func tempName(path, writer string) string {
	dir, name := filepath.Split(path)
	sum := sha256.Sum256([]byte(name + "/" + writer))
	return fmt.Sprintf("%s.new-%x", dir, sum[:12])
}
