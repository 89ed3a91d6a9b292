package containerizer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
	table, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, fmt.Errorf("read the host's mounts: %w", err)
	}
	if err := keepRestrictions(spec.Mounts, table); err != nil || ctr.users == nil {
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
func keepRestrictions(mounts []specs.Mount, table []*mountinfo.Info) error {
	isRestriction := func(option string) bool { return slices.Contains(restrictingOptions, option) }
	for i, m := range mounts {
		if m.Type != "bind" || slices.ContainsFunc(m.Options, isRestriction) {
			continue
		}
		var st unix.Statx_t
		const flags = unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC // unlike statfs, don't wait for a file server
		if err := unix.Statx(unix.AT_FDCWD, m.Source, flags, unix.STATX_MNT_ID, &st); err != nil {
			return fmt.Errorf("mount %q: %w", m.Source, err)
		}
		at := slices.IndexFunc(table, func(info *mountinfo.Info) bool { return uint64(info.ID) == st.Mnt_id })
		if at < 0 {
			return fmt.Errorf("mount %q: %w", m.Source, errMountVanished)
		}
		for option := range strings.SplitSeq(table[at].Options, ",") {
			if isRestriction(option) {
				mounts[i].Options = append(slices.Clip(mounts[i].Options), option)
			}
		}
	}
	return nil
}

// refuseSubmounts returns an error if one of the staged sources has another mount below it.
func (d stagingDir) refuseSubmounts(all sources, table []*mountinfo.Info) error {
	for i, source := range all {
		dir := d.mountPoint(i)
		if slices.ContainsFunc(table, func(m *mountinfo.Info) bool { return isBelow(m.Mountpoint, dir) }) {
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
