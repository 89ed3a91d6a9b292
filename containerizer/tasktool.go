package containerizer

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"mezzo/internal/tasktool"
)

// toolMu serializes installTool.
var toolMu sync.Mutex

// toolCopy returns the path of the agent's copy of its own binary. It exists only after a container has needed it. Recover
// removes it, so it is always of the running release.
func (c *Config) toolCopy() string { return filepath.Join(c.StateDir, tasktool.Name) }

func (d initDir) tool() string { return filepath.Join(string(d), tasktool.Name) }

// installTool makes tasktool.Path appear in the container of d, which sees it read-only. It is a hard link to toolCopy, so the
// container has no handle on a file that the host runs.
func (c *Config) installTool(d initDir) error {
	toolMu.Lock()
	defer toolMu.Unlock()
	_, err := os.Stat(c.toolCopy())
	if errors.Is(err, fs.ErrNotExist) {
		err = copyOwnBinary(c.toolCopy())
	}
	if err == nil {
		err = os.Link(c.toolCopy(), d.tool())
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("install the program for cp and port-forward: %w", classify(err))
	}
	return nil
}

// copyOwnBinary copies the running program to path. All users can run the copy.
func copyOwnBinary(path string) error {
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	// A process that the agent forked now would inherit the open file, and cause "text file busy".
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o500)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	if err := errors.Join(err, to.Chmod(0o555), to.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
