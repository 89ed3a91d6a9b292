package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer/input"
	"mezzo/images/bundles"
)

// This file gives a container its Spec.Directory. See package input.

// overlayDir returns the staging directory in which a container's overlay is put together. Only root can enter it.
func (c *Config) overlayDir(id ids.ContainerID) stagingDir { return c.stagingDir(id) + "-overlay" }

// sandboxTarget returns the path at which a container sees its sandbox.
func (s *Spec) sandboxTarget() string {
	if s.Image == "" {
		return s.Sandbox
	}
	return SandboxPath
}

// withSandbox returns opened with the sandbox among them, if addDirectory will need that.
func withSandbox(s *Spec, opened sources) (sources, error) {
	if s.Directory == "" || opened.sandboxIndex() >= 0 {
		return opened, nil
	}
	f, err := openSource(s.Sandbox, s.Sandbox)
	if err != nil {
		return opened, err
	}
	return append(opened, sandboxSource(f, s.sandboxTarget())), nil
}

// addDirectory replaces the sandbox in opened with an overlay over s.Directory, which bundleStore.mount has fetched. If an overlay
// would not look like a copy, or if this machine can't mount one, addDirectory copies the files.
func (c *Containerizer) addDirectory(ctx context.Context, s *Spec, acct account, opened sources) error {
	if s.Directory == "" {
		return nil
	}
	dir, err := c.bundles.PinDirectory(ctx, string(s.ID), s.Principal, s.Directory, acct.UID, acct.GID)
	if err != nil {
		return fmt.Errorf("the uploaded directory: %w", err)
	}
	u := input.Upload{Layers: dir.Layers, Owner: s.Principal, Sandbox: s.Sandbox, UID: acct.UID, GID: acct.GID}
	if !needsCopy(s, dir, u) {
		if mounted, err := c.replaceSandbox(ctx, s, u, &opened[opened.sandboxIndex()]); err != nil {
			return fmt.Errorf("mount the uploaded directory: %w", err)
		} else if mounted {
			return nil
		}
	}
	if err := c.inputs.Copy(ctx, string(s.ID), u); err != nil {
		return fmt.Errorf("copy the uploaded directory into the sandbox: %w", err)
	}
	return nil
}

// needsCopy reports whether a program could tell an overlay from a copy. It could if a directory can't be renamed, or if another
// mount reaches the uploaded files through the sandbox on the host.
func needsCopy(s *Spec, dir bundles.Directory, u input.Upload) bool {
	return dir.LongestDir > input.MaxDirBytes || s.Siblings != "" || slices.ContainsFunc(s.Mounts, func(m Mount) bool {
		below, isInside := strings.CutPrefix(m.Source, s.Sandbox+"/")
		top, _, _ := strings.Cut(below, "/")
		return m.Source == s.Sandbox || isInside && u.Has(top)
	})
}

// replaceSandbox makes the overlay of u the source of a container's sandbox. It reports whether this machine could mount the overlay.
func (c *Containerizer) replaceSandbox(ctx context.Context, s *Spec, u input.Upload, sandbox *source) (mounted bool, err error) {
	work, err := c.inputs.Prepare(ctx, string(s.ID), u)
	if err != nil {
		return false, err
	}
	if err := c.writable(s.Sandbox, work); err != nil {
		return false, err
	}
	staging := c.cfg.overlayDir(s.ID)
	defer c.releaseStaged(s.ID, staging)
	tree, err := staging.mountOverlay(u, work, sandbox.users)
	if err != nil {
		c.log.Warn("cannot mount the uploaded directory as an overlay; copying it, which is slower", "container_id", s.ID, "err", err)
		return false, nil
	}
	sandbox.Close() // O_PATH: nothing was written
	sandbox.File, sandbox.isTree = tree, true
	return true, c.inputs.Add(string(s.ID), u, tree, s.sandboxTarget())
}

// mountOverlay returns a detached mount of the overlay of u, for a container with these users, which may be nil. The caller must
// release d.
//
// An overlay can't be idmapped, but its directories can. So the files have the same owners on disk as without an overlay.
func (d stagingDir) mountOverlay(u input.Upload, work string, users *userMapping) (*os.File, error) {
	if err := d.prepare(); err != nil {
		return nil, err
	}
	// On one mount, all files also have the device number of the overlay; see SandboxDevice.
	dirs, err := bindTogether(append([]string{u.Sandbox, work}, u.Layers...), d.mountPoint(0), users)
	if err != nil {
		return nil, err
	}
	u.Sandbox, work, u.Layers = dirs[0], dirs[1], dirs[2:]
	u.UID, u.GID = users.hostID(u.UID), users.hostGID(u.GID)
	target := d.mountPoint(1)
	if err := os.MkdirAll(target, 0o700); err != nil {
		return nil, err
	}
	if err := input.Mount(target, u, work); err != nil {
		return nil, err
	}
	return cloneDir(target, unix.MountAttr{}, nil)
}

// bindTogether is like bindDir for the common parent of some directories. It returns their paths below target.
// It fails unless all are on one mount.
func bindTogether(dirs []string, target string, u *userMapping) (bound []string, err error) {
	resolved := make([]string, len(dirs))
	for i, dir := range dirs {
		if resolved[i], err = filepath.EvalSymlinks(dir); err != nil {
			return nil, err
		}
	}
	parent := commonParent(resolved)
	for _, dir := range resolved {
		if !onSameMount(parent, dir) {
			return nil, fmt.Errorf("%q is on another mount than %q", dir, parent)
		}
		bound = append(bound, filepath.Join(target, strings.TrimPrefix(dir, parent)))
	}
	return bound, bindDir(parent, target, unix.MountAttr{}, u)
}

// settleDirectory leaves the results of a container that has ended in its sandbox, and reports whether they are complete.
func (c *Containerizer) settleDirectory(id ids.ContainerID) (isComplete bool) {
	err := c.inputs.Settle(string(id))
	if err != nil {
		c.log.Warn("cannot separate a task's results from its uploaded files", "container_id", id, "err", err)
	}
	return err == nil
}

// removeDirectory removes the overlay of a container that has ended. A failure must not keep the container from being removed.
func (c *Containerizer) removeDirectory(id ids.ContainerID) {
	c.settleDirectory(id)
	if err := errors.Join(c.cfg.overlayDir(id).release(), c.inputs.Remove(string(id))); err != nil {
		c.log.Warn("cannot remove the overlay of an uploaded directory", "container_id", id, "err", err)
	}
}

// SandboxDevice returns the device number that a running container of the Containerizer with this Config.StateDir sees for the
// files in its sandbox. ok is false if that is the host's.
func SandboxDevice(stateDir string, id ids.ContainerID) (device uint64, ok bool) {
	return (&input.Store{Dir: filepath.Join(stateDir, inputsDir)}).Device(string(id))
}
