package containerizer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"mezzo/internal/pristine"
)

// claimVolumes gives the container's user the volumes with Chown set that no task has changed yet. It then
// fills those with a Seed, and creates the missing subdirectories that mounts name in the agent's own volumes.
func claimVolumes(ctx context.Context, s *Spec, acct account, seeds bundleStore) error {
	for _, m := range s.Mounts {
		if !m.Chown || m.ReadOnly {
			continue
		}
		isNew, err := pristine.Is(m.Source)
		if isNew {
			err = os.Lchown(m.Source, int(acct.UID), int(acct.GID))
		}
		if err != nil {
			return fmt.Errorf("give the volume at %q to the container's user: %w", m.Target, err)
		}
	}
	if err := seeds.seedAll(ctx, s, acct); err != nil {
		return err
	}
	for _, m := range s.Mounts {
		// A read-only mount must not change a volume, unless the container could do that through another mount.
		writes := func(other Mount) bool { return other.Source == m.Source && other.isWritableVolume() }
		if m.Subpath == "" || !slices.ContainsFunc(s.Mounts, writes) {
			continue
		}
		root, err := os.OpenRoot(m.Source)
		if err != nil {
			return err
		}
		if err := errors.Join(mkdirAllFor(root, m.Subpath, acct), root.Close()); err != nil {
			return invalid("create %q in the volume for %q: %v", m.Subpath, m.Target, err)
		}
	}
	return nil
}

// isWritableVolume reports whether the agent may create files in the source of m for the container. It
// never does so in a host path, where the container's user might lack the permission.
func (m Mount) isWritableVolume() bool { return (m.Persistent || m.CreateSource) && !m.ReadOnly }

// mkdirAllFor creates the directory name and its parents for a user. Those that exist keep their owner.
func mkdirAllFor(root *os.Root, name string, acct account) error {
	dir := ""
	for part := range strings.SplitSeq(name, "/") {
		dir = path.Join(dir, part)
		err := root.Mkdir(dir, pristine.Mode)
		if err == nil {
			err = root.Lchown(dir, int(acct.UID), int(acct.GID))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// ownerOf returns the owner that the source of m should have in a container that runs as acct.
func ownerOf(m Mount, acct account) account {
	acct.UID = *cmp.Or(m.Access.UID, &acct.UID)
	acct.GID = *cmp.Or(m.Access.GID, &acct.GID)
	return acct
}

// chmodSecret gives a secret file its mode. Without one, all users of the container may read the file if it has another
// owner, or if the container starts as root: its entry point may drop to another user, and can't hand over a read-only
// file. Only the container sees the file.
func chmodSecret(f source, acct account) error {
	switch {
	case !f.Secret:
		return nil
	case f.Access.Mode != nil:
		return os.Chmod(f.procPath(), fs.FileMode(*f.Access.Mode).Perm())
	case acct.UID == 0 || f.Access.UID != nil || f.Access.GID != nil:
		return os.Chmod(f.procPath(), 0o444)
	}
	return nil
}

// shareOutput lets all users of a container open /dev/stdout and /dev/stderr. pid is its first process,
// which still waits for its start. The pipes have no name, so only the processes that inherit them, and
// those that may trace these, can reach them. A terminal is in the container's own /dev/pts.
func shareOutput(pid uint32) error {
	for fd := 1; fd <= 2; fd++ {
		if err := os.Chmod(fmt.Sprintf("/proc/%d/fd/%d", pid, fd), 0o666); err != nil {
			return fmt.Errorf("open the output to all users of the container: %w", err)
		}
	}
	return nil
}
