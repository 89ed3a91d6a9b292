package containerizer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/ociruntime"
)

// This file makes crun build the same container as runc. It runs after speccheck, so it must never give a
// container more than its spec does.

// adaptToCrun returns a copy of the container's final spec for the runtime r. The mount sources must be staged.
func adaptToCrun(r ociruntime.Runtime, ctr createRequest) (*specs.Spec, error) {
	spec := *ctr.final
	spec.Mounts = slices.Clone(spec.Mounts)
	if score := spec.Process.OOMScoreAdj; r.IgnoresZeroOOMScore() && score != nil && *score == 0 {
		process := *spec.Process
		process.OOMScoreAdj = new(1) // otherwise the container would inherit the shim's protection from the OOM killer
		spec.Process = &process
	}
	table := mountTable(sync.OnceValues(func() ([]*mountinfo.Info, error) { return mountinfo.GetMounts(nil) }))
	if err := ctr.staging.keepRestrictions(spec.Mounts, table); err != nil || ctr.users == nil {
		return &spec, err
	}
	if r.DropsSubmounts() {
		if err := ctr.staging.refuseSubmounts(ctr.sources, table); err != nil {
			return nil, err
		}
	}
	return &spec, ctr.staging.share(spec.Mounts, ctr.users)
}

// restrictingOptions are the options of a mount that limit what a container can do with its files.
var restrictingOptions = []string{"ro", "nosuid", "nodev", "noexec"}

// keepRestrictions adds the restrictions of its source to each bind mount that names none. runc leaves such a mount as
// it is. crun remounts it with exactly the given options, which would make a read-only volume writable.
func (d stagingDir) keepRestrictions(mounts []specs.Mount, table mountTable) error {
	for i, m := range mounts {
		if m.Type != "bind" || slices.ContainsFunc(m.Options, isRestriction) {
			continue
		}
		options, err := d.restrictionsOf(m.Source, table)
		if err != nil {
			return err
		}
		mounts[i].Options = slices.Concat(m.Options, options)
	}
	return nil
}

func isRestriction(option string) bool { return slices.Contains(restrictingOptions, option) }

// mountTable returns the host's mounts. There are several for each container, so an ordinary launch does not read them.
type mountTable func() ([]*mountinfo.Info, error)

// restrictionsOf returns the restricting options of the mount at path. statfs(2) has them, but waits for a file server
// that hangs. So it is used only for block devices and for /sys.
func (d stagingDir) restrictionsOf(path string, table mountTable) ([]string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_NO_AUTOMOUNT|unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID, &st); err != nil {
		return nil, fmt.Errorf("mount %q: %w", path, err)
	}
	if st.Dev_major != 0 || path == d.sys() {
		return lockedMountOptions(path)
	}
	all, err := table()
	if err != nil {
		return nil, fmt.Errorf("read the host's mounts: %w", err)
	}
	at := slices.IndexFunc(all, func(info *mountinfo.Info) bool { return uint64(info.ID) == st.Mnt_id })
	if at < 0 {
		return nil, fmt.Errorf("mount %q: %w", path, errMountVanished)
	}
	return slices.DeleteFunc(strings.Split(all[at].Options, ","), func(option string) bool { return !isRestriction(option) }), nil
}

// refuseSubmounts returns an error if one of the staged sources has another mount below it.
func (d stagingDir) refuseSubmounts(all sources, table mountTable) error {
	for i, source := range all {
		dir := d.mountPoint(i)
		// The first call with MNT_EXPIRE unmounts nothing. It fails with EAGAIN only if the mount is unused, and has none below it.
		if errors.Is(unix.Unmount(dir, unix.MNT_EXPIRE|unix.UMOUNT_NOFOLLOW), unix.EAGAIN) {
			continue
		}
		mounts, err := table()
		if err != nil {
			return fmt.Errorf("read the host's mounts: %w", err)
		}
		if slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool { return isBelow(m.Mountpoint, dir) }) {
			return invalid("%q has mounts below it, which crun before 1.9 leaves out in a user namespace: "+
				"upgrade crun on the agent, or run the agent with --oci_runtime=runc", source.Source)
		}
	}
	return nil
}

// share lets the root of a container in a user namespace reach the sources of its bind mounts. A crun that was built
// without open_tree(2) opens them only after it has become that user.
//
// share stages the remaining files, such as /etc/hosts, and lets only the host group of that user enter d. No account
// of the host is in that group, and no container sees d.
func (d stagingDir) share(mounts []specs.Mount, u *userMapping) error {
	for i, m := range mounts {
		if m.Type != "bind" || within(m.Source, string(d)) {
			continue
		}
		if st, err := os.Stat(m.Source); err != nil || st.IsDir() {
			continue // a device's directory, which the operator chose
		}
		name := fmt.Sprint("shared", i)
		tree, err := cloneDir(m.Source, unix.MountAttr{}, nil)
		if err != nil {
			return err
		}
		if err := errors.Join(d.attach(tree, name), tree.Close()); err != nil {
			return fmt.Errorf("bind %q: %w", m.Source, err)
		}
		mounts[i].Source = filepath.Join(string(d), name)
	}
	return errors.Join(os.Chown(string(d), 0, int(u.hostID(0))), os.Chmod(string(d), 0o710), os.Chmod(filepath.Dir(string(d)), 0o711))
}
