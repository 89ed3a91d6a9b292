package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mezzo/internal/atomicfile"
)

// An agent must return to the containerd that has its tasks, even if that one is down when the agent starts. Another
// containerd would know none of them, and the agent would report them as gone. So Config.Dir records the choice.

// lastUsed returns the containerd that was last used with this directory: its socket, Private, or "" if there was none.
func (p paths) lastUsed() (string, error) {
	socket, err := os.ReadFile(p.external)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(p.config); err == nil {
			return Private, nil
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("find out which containerd has this agent's tasks: %w", err)
	}
	return string(socket), nil
}

// remember makes lastUsed return d's containerd. It writes only if that is a change, so it works on a full disk.
func (p paths) remember(d *Daemon) error {
	choice := Private
	if !d.private {
		choice, _ = filepath.Abs(d.address) // it fails only without a current directory, where the connection would have failed
	}
	if last, err := p.lastUsed(); err != nil || last == choice {
		return err
	}
	if d.private {
		return atomicfile.Remove(p.external)
	}
	if err := p.makeDir(); err != nil {
		return err
	}
	return atomicfile.Write(p.external, []byte(choice), 0o600)
}
