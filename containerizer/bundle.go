package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"mezzo/api/mezzo/uploads"
	"mezzo/containerizer/seed"
	"mezzo/images/bundles"
	"mezzo/internal/lanes"
	"mezzo/internal/tenantfs"
)

// bundlesDir is the directory in StateDir with the unpacked bundles.
const bundlesDir = "bundles"

// bundleStore gives containers their bundles.
type bundleStore struct {
	*bundles.Cache
	seeding *lanes.Lanes // Containerizer.seeding
}

// mount fetches the bundles of s, and returns a copy of s whose mounts have them as their sources.
// They stay until the container is removed. dirs are their directories. acct is the container's user.
func (b bundleStore) mount(ctx context.Context, s *Spec, acct account) (_ *Spec, dirs []string, err error) {
	resolved := *s
	resolved.Mounts = slices.Clone(s.Mounts)
	for i, m := range s.Mounts {
		if m.Bundle == "" {
			continue
		}
		dir, err := b.Pin(ctx, string(s.ID), s.Principal, m.Bundle)
		if err != nil {
			return nil, nil, fmt.Errorf("%s for %q: %w", uploads.Bundle{Digest: m.Bundle}, m.Target, err)
		}
		resolved.Mounts[i].Source = dir
		dirs = append(dirs, dir)
	}
	if s.Directory != "" {
		if _, err := b.PinDirectory(ctx, string(s.ID), s.Principal, s.Directory, acct.UID, acct.GID); err != nil {
			return nil, nil, fmt.Errorf("the uploaded directory: %w", err)
		}
	}
	return &resolved, dirs, nil
}

// seedAll fills the new volumes that have a Seed. The container's user must already own them.
func (b bundleStore) seedAll(ctx context.Context, s *Spec, acct account) error {
	for _, m := range s.Mounts {
		if m.Seed == "" {
			continue
		}
		if err := b.seedOne(ctx, s, m, acct); err != nil {
			return fmt.Errorf("fill the volume at %q from %s: %w", m.Target, m.Seed, err)
		}
	}
	return nil
}

// SeedKeeper remembers which bundle has filled a volume, and can bring it the edits of another one. Calls for one volume never overlap.
type SeedKeeper interface {
	// Refill is called first, before the container has mounted the volume. isNew is set if Filling will follow.
	Refill(ctx context.Context, m Mount, isNew bool, unpack Unpack) error
	// Filling is called before the files in a directory fill the empty volume.
	Filling(ctx context.Context, m Mount, files string) error
}

// Unpack calls use with a temporary directory that has the files of a bundle of the container's principal.
type Unpack func(ctx context.Context, reference string, use func(files string) error) error

// seedOne fills one volume, unless a task has used it. It fetches the bundle only if needed.
func (b bundleStore) seedOne(ctx context.Context, s *Spec, m Mount, acct account) error {
	unpack := func(ctx context.Context, reference string, use func(files string) error) error {
		return b.unpack(ctx, s.Principal, reference, acct, use)
	}
	release, err := b.seeding.Enter(ctx, m.Source)
	if err != nil {
		return err
	}
	defer release()
	volume, err := os.OpenRoot(m.Source)
	if err != nil {
		return err
	}
	defer volume.Close()
	if err := seed.Resume(volume); err != nil { // Its files may be of another bundle, so the keeper must see them.
		return err
	}
	isNew, err := seed.Wanted(volume, acct.UID, acct.GID)
	if err == nil && s.SeedKeeper != nil {
		err = s.SeedKeeper.Refill(ctx, m, isNew, unpack)
	}
	if err != nil || !isNew {
		return err
	}
	return unpack(ctx, m.Seed, func(files string) error {
		if s.SeedKeeper != nil {
			if err := s.SeedKeeper.Filling(ctx, m, files); err != nil {
				return err
			}
		}
		return seed.Fill(ctx, volume, files)
	})
}

// unpack is like Unpack. The files belong to the container's user.
func (b bundleStore) unpack(ctx context.Context, owner, reference string, acct account, use func(files string) error) error {
	ref, err := uploads.ParseBundle(reference)
	if err != nil {
		return err
	}
	return b.Copy(ctx, owner, ref.Digest, func(dir string) error {
		from, found := filepath.Join(dir, ref.Path), false
		err := tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
			path, err := e.Path()
			found = found || e.IsDir() && filepath.Join(dir, path) == from // so no symlink is on the way
			return errors.Join(err, e.Chown(int(acct.UID), int(acct.GID)))
		})
		if err != nil {
			return err
		}
		if !found {
			return invalid("the bundle has no directory %q", ref.Path)
		}
		return use(from)
	})
}

// BundleUse adds up the uploaded files of a principal on this agent, and its caches that no container mounts.
func (c *Containerizer) BundleUse(ctx context.Context, principal string) (tenantfs.Use, error) {
	use, err := c.bundles.DiskUse(ctx, principal)
	return use.Plus(c.caches.IdleUse(principal)), err
}
