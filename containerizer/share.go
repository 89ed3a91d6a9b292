package containerizer

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"strconv"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/shares"
	"mezzo/api/wire/grant"
	"mezzo/containerizer/sharemount"
	"mezzo/containerizer/speccheck"
)

// A share is on the host only during the launch, like a secret. The container then has the only mount, which ends with it.
// So the agent has nothing to recover, and never touches a mount whose server may have died.

// sharesDir returns the directory in which a container's shares are mounted during its launch.
func (c *Config) sharesDir(id ids.ContainerID) stagingDir { return c.stagingDir(id) + "-shares" }

// mountShares mounts the shares among the mounts of s in its sharesDir. It returns a copy of s whose mounts have these as their sources.
//
// Errors: errs.Forbidden, before it has sent anything to that server.
func (c *Containerizer) mountShares(ctx context.Context, s *Spec) (*Spec, error) {
	if !slices.ContainsFunc(s.Mounts, func(m Mount) bool { return m.Share != nil }) {
		return s, nil
	}
	mounted := *s
	mounted.Mounts = slices.Clone(s.Mounts)
	// A container without a user namespace can be root on a shared path, so such a path must expose no more than its name says.
	check := func(f *os.File) error { return c.checkExposure(s.Terms.Grant, grant.Paths, "mounts", f) }
	d := c.cfg.sharesDir(s.ID)
	err := d.prepare()
	for i := range mounted.Mounts {
		m := &mounted.Mounts[i]
		if m.Share == nil || err != nil {
			continue
		}
		share := *m.Share
		// The agent opens only the path that an admin has named. The task's Unix user opens the rest; see descendAs.
		if outer := s.Terms.Grant.EnclosingPath(share.Name(), shares.Root(s.Terms.SharedPaths, share.Path)); outer != "" {
			share.Path, share.Subpath = outer, path.Join(share.Path[len(outer)+1:], share.Subpath)
		}
		if err = cmp.Or(speccheck.Share(s.Terms.Grant, share), c.checkRootOnShare(s, m)); err != nil {
			break
		}
		m.Source, m.Subpath = d.mountPoint(i), share.Subpath
		err = s.await(ctx, func() error {
			tree, err := c.shares.Open(ctx, s.Principal, share, s.Terms.SharedPaths, check)
			if err != nil {
				return err
			}
			defer tree.Close()
			return d.attachAs(tree.File, strconv.Itoa(i), tree.IsDir)
		})
	}
	if err != nil {
		return nil, errors.Join(err, d.release())
	}
	return &mounted, nil
}

// checkRootOnShare returns an errs.Forbidden if m would let a container write to a shared path as the host's root, although its
// account is not equal to root. It could leave a setuid program for every machine that mounts the storage. Without an image,
// package speccheck refuses the same users.
func (c *Containerizer) checkRootOnShare(s *Spec, m *Mount) error {
	g := s.Terms.Grant
	if m.ReadOnly || m.Share.Server != "" || s.Image == "" || c.mapsUsers(s) || c.needsUnixUser(s) ||
		slices.ContainsFunc([]string{grant.Paths, grant.Capabilities, grant.Privileged}, g.Allows) {
		return nil
	}
	return g.CheckHostAdvising(grant.Root, "without a user namespace, it could write to "+m.Share.Name()+" as root",
		"mount the path read-only, or let an admin give the account a Unix user with `mezzo user set`")
}

// shareNames returns the names of the shares that s mounts.
func (s *Spec) shareNames() (names []string) {
	for _, m := range s.Mounts {
		if m.Share != nil {
			names = append(names, m.Share.Name())
		}
	}
	return names
}

// hostPaths returns the paths of the host that s mounts. An operator may have mounted a file server there, so opening them can hang.
func (c *Containerizer) hostPaths(s *Spec) (paths []string) {
	given := c.givenFiles(s, nil)
	for _, m := range s.Mounts {
		if m.Source != "" && m.Bundle == "" && given.OfHost(m.described()) {
			paths = append(paths, m.Source)
		}
	}
	return paths
}

// onShares runs a step of a launch that touches the sources of its mounts; see sharemount.Do. A server can fall silent at any
// time, so each such step needs it. The caller must free the value, also after an error.
func onShares[T any](
	ctx context.Context, s *Spec, l *sharemount.Launch, length sharemount.Length, step func(context.Context) (T, error), undo func(T),
) (value T, err error) {
	if l.IsPlain() {
		return step(ctx)
	}
	err = s.await(ctx, func() (err error) {
		value, err = sharemount.Do(ctx, l, length, step, undo)
		return err
	})
	return value, err
}
