// Package hostchange changes settings of the machine, and notes their earlier values, so that `mezzo admin cleanup` can restore them.
//
//	hostchange.Host.Write("/proc/sys/fs/aio-max-nr", "1048576")
//	hostchange.Host.SetProperties(ctx, "system.slice", "MemoryMin=134217728")
//
// A setting is a file, and lasts until the next boot. So do the notes, which are in /run. Restore leaves a setting alone if
// someone else has changed it since. A note that can't be written does not prevent the change, which a reboot undoes.
package hostchange

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// Notes is a directory with one note for each changed file.
type Notes string

// Host has the notes of this machine. Containers do not see the directory.
const Host Notes = "/run/mezzo/changes"

// UnitSettings is the directory in which `systemctl set-property --runtime` stores each property as a drop-in.
const UnitSettings = "/run/systemd/system.control"

// Change is the note about one file. A nil value means that the file does not exist.
type Change struct {
	Path    string  `json:"path"`
	Network uint64  `json:"network,omitempty"` // the network namespace of a file below /proc/sys/net
	Before  *string `json:"before"`
	After   *string `json:"after"`
	Pending bool    `json:"pending,omitempty"` // the change has begun, and After is not known yet
}

// Write writes a value to a file of the kernel, below /proc/sys or /sys, unless the file has that value. The file must accept
// its own content as a value. Write never creates it.
func (n Notes) Write(path, value string) error {
	if same(read(path), &value) {
		return nil
	}
	return n.Track(func() error { return overwrite(path, value) }, path)
}

// SetProperties sets properties of a systemd unit, each as "NAME=VALUE", until the next boot.
func (n Notes) SetProperties(ctx context.Context, unit string, properties ...string) error {
	var dropIns []string
	for _, p := range properties {
		name, _, _ := strings.Cut(p, "=")
		dropIns = append(dropIns, filepath.Join(UnitSettings, unit+".d", "50-"+name+".conf"))
	}
	return n.Track(func() error {
		out, err := exec.CommandContext(ctx, "systemctl", append([]string{"set-property", "--runtime", unit}, properties...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("set %s on %s: %w: %s: %w", strings.Join(properties, " "), unit, err, strings.TrimSpace(string(out)), errs.Unavailable)
		}
		return nil
	}, dropIns...)
}

// Track calls change, which may write or create the given files, and returns its error.
func (n Notes) Track(change func() error, paths ...string) error {
	var changes []Change
	for _, path := range paths {
		c, ours := n.Lookup(path)
		if !ours {
			c.Before = read(path)
		}
		c.Pending = true
		n.save(c) // first, so that a crash can't make our value look like the operator's
		changes = append(changes, c)
	}
	err := change()
	for _, c := range changes {
		c.After, c.Pending = read(c.Path), false
		if same(c.Before, c.After) {
			n.Forget(c.Path)
		} else {
			n.save(c)
		}
	}
	return err
}

// Lookup returns the note about a file. ours reports whether mezzo has changed the file, and nobody else has since.
func (n Notes) Lookup(path string) (c Change, ours bool) {
	c = Change{Path: path, Network: networkOf(path)}
	data, err := os.ReadFile(n.file(c))
	if err != nil || json.Unmarshal(data, &c) != nil {
		return c, false
	}
	return c, c.Pending || same(read(path), c.After)
}

// Forget removes the note about a file, so that Restore leaves the file as it is.
func (n Notes) Forget(path string) {
	_ = os.Remove(n.file(Change{Path: path, Network: networkOf(path)})) // there may be none
}

// Restore gives each file that still has mezzo's value its earlier one, and returns these changes. It keeps the notes of the
// files that it can't write, and those of other network namespaces. systemd sees restored drop-ins after its next reload.
func (n Notes) Restore() (restored []Change, all error) {
	files, _ := filepath.Glob(filepath.Join(string(n), "*.json")) // the pattern is valid
	for _, file := range files {
		var c Change
		data, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(data, &c)
		}
		if err != nil || c.Network != networkOf(c.Path) {
			all = errors.Join(all, err)
			continue
		}
		if _, ours := n.Lookup(c.Path); ours {
			if err := c.undo(); err != nil {
				all = errors.Join(all, err)
				continue
			}
			restored = append(restored, c)
		}
		n.Forget(c.Path)
	}
	_ = os.Remove(string(n)) // fails if notes remain
	return restored, all
}

func (c Change) undo() error {
	if c.Before != nil {
		return overwrite(c.Path, *c.Before)
	}
	if err := os.Remove(c.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if dir := filepath.Dir(c.Path); strings.HasPrefix(dir, UnitSettings+"/") {
		_, _ = os.Remove(dir), os.Remove(UnitSettings) // each fails unless it is empty
	}
	return nil
}

func (n Notes) file(c Change) string {
	return filepath.Join(string(n), fmt.Sprintf("%s-%.8x.json", filepath.Base(c.Path), sha256.Sum256(fmt.Append(nil, c.Path, c.Network))))
}

func (n Notes) save(c Change) {
	data, _ := json.Marshal(c) // it has only strings and numbers
	if os.MkdirAll(filepath.Dir(string(n)), 0o711) == nil && os.MkdirAll(string(n), 0o700) == nil {
		_ = atomicfile.WriteUnsynced(n.file(c), data, 0o600) // see the package comment
	}
}

// read returns the content of a file, or nil if it can't be read.
func read(path string) *string {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	text := string(data)
	return &text
}

// same compares two values, but not their white space: the kernel prints lists with tabs.
func same(a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return strings.Join(strings.Fields(*a), " ") == strings.Join(strings.Fields(*b), " ")
}

func overwrite(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
