package containerizer

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/pkg/cap"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/hostids"
)

// A container with an image runs in a user namespace: root in it is an ordinary user of the host. Which one
// depends on its tenant (see package hostids).
//
// On disk nothing changes: the files of the image, the sandbox and the volumes belong to the IDs that the
// container knows, 0 for its root. The container gets them through mounts that map these IDs. So tenants can
// share images, and a volume can be used later by a task with other users, or with the host's.

// Values of Config.UserNamespaces.
const (
	UsersAuto     = "auto"     // use user namespaces if the machine and the container's volumes support them
	UsersRequired = "required" // containers with an image don't start without a user namespace
	UsersOff      = "off"
)

// users maps the users of a container in a user namespace to those of the host. A nil *users stands for
// the host's users.
type users struct {
	first     uint32   // ID on the host of the container's root; followed by those of the others
	namespace *os.File // a user namespace with this mapping, for mounts
	// sysctls are the container's kernel parameters that the agent sets instead of the runtime.
	sysctls map[string]string
}

// newUsers returns the users whose IDs on the host start at first.
func newUsers(first uint32) (*users, error) {
	mapping := fmt.Sprintf("0:%d:%d", first, hostids.Size)
	namespace, err := mount.GetUsernsFD(mapping, mapping)
	if err != nil {
		return nil, fmt.Errorf("create a user namespace (does sysctl user.max_user_namespaces allow any?): %w", err)
	}
	return &users{first: first, namespace: namespace, sysctls: make(map[string]string)}, nil
}

func (u *users) close() {
	if u != nil {
		u.namespace.Close() // nothing was written
	}
}

// host returns the ID on the host of a user or group of the container.
func (u *users) host(id uint32) uint32 {
	if u == nil {
		return id
	}
	return u.first + id
}

// mapMount makes the files of a mount belong to u.
func (u *users) mapMount(attr *unix.MountAttr) {
	if u != nil {
		attr.Attr_set |= unix.MOUNT_ATTR_IDMAP
		attr.Userns_fd = uint64(u.namespace.Fd())
	}
}

// mapUsers returns the users of a container, nil if it has the host's. It adds the sandbox to the opened
// sources if that has to be mapped too.
func (c *Containerizer) mapUsers(s *Spec, acct account, root rootfs, opened sources) (*users, sources, error) {
	image, hasImage := root.(snapshot)
	if c.hostIDs == nil || !hasImage || s.Tenant == "" {
		return nil, opened, nil
	}
	for _, id := range append([]uint32{acct.UID, acct.GID}, acct.AdditionalGids...) {
		if id >= hostids.Size {
			return nil, opened, invalid("user or group %d: in containers with an image, IDs are below %d: choose another one", id, hostids.Size)
		}
	}
	first, err := c.hostIDs.First(s.Tenant)
	if err != nil {
		return nil, opened, err
	}
	u, err := newUsers(first)
	if err != nil {
		return nil, opened, err
	}
	sandbox, err := openSource(s.Sandbox, s.Sandbox)
	if err != nil {
		u.close()
		return nil, opened, err
	}
	mapped := append(slices.Clone(opened), source{File: sandbox, Mount: Mount{Source: s.Sandbox, Target: SandboxPath}, in: -1})
	err = u.try(image, mapped)
	if err == nil {
		return u, mapped, nil
	}
	u.close()
	sandbox.Close() // O_PATH: nothing was written
	if c.cfg.UserNamespaces == UsersRequired {
		return nil, opened, invalid("%v, and the agent runs with --user_namespaces=required", err)
	}
	c.log.Warn("root in this container is root of the machine", "container_id", s.ID, "err", err)
	return nil, opened, nil
}

// try makes all files of a container belong to u. It returns an error, and changes nothing, if one of their
// file systems can't do that.
func (u *users) try(image snapshot, all sources) error {
	const reason = "%s can't be used in a user namespace: its file system does not support idmapped mounts: %w"
	if _, err := mapImage(image, func(layer string) (string, error) {
		tree, err := cloneDir(layer, unix.MountAttr{}, u)
		if err == nil {
			tree.Close() // it was only a trial
		}
		return layer, err
	}); err != nil {
		return fmt.Errorf(reason, "the image", err)
	}
	for i := range all {
		all[i].users = u
		tree, err := all[i].clone()
		if err != nil {
			return fmt.Errorf(reason, all[i].Source, err)
		}
		tree.Close() // it was only a trial
	}
	return nil
}

// inPlace maps capabilities that have no effect in a user namespace to the rlimits that permit the same
// thing.
//
// Source: capabilities(7), mlock(2), setpriority(2), sched(7).
var inPlace = map[string][]specs.POSIXRlimit{
	"CAP_IPC_LOCK": {{Type: "RLIMIT_MEMLOCK", Soft: unix.RLIM_INFINITY, Hard: unix.RLIM_INFINITY}},
	"CAP_SYS_NICE": {{Type: "RLIMIT_NICE", Soft: 40, Hard: 40}, {Type: "RLIMIT_RTPRIO", Soft: 99, Hard: 99}},
}

// raise adds the rlimits that stand in for capabilities (see inPlace), unless the container has such a
// limit already.
func raise(p *specs.Process, capabilities []string) {
	for _, c := range capabilities {
		for _, l := range inPlace[c] {
			if !slices.ContainsFunc(p.Rlimits, func(has specs.POSIXRlimit) bool { return has.Type == l.Type }) {
				p.Rlimits = append(p.Rlimits, l)
			}
		}
	}
}

// enter puts a container into a user namespace. It must come after everything that adds mounts.
func (u *users) enter(o *specs.Spec, s *Spec, from pins) error {
	if u == nil {
		return nil
	}
	if own, err := cap.Current(); err != nil {
		return err
	} else if slices.Contains(own, "CAP_SYS_RESOURCE") { // else the agent can't raise limits
		raise(o.Process, s.Capabilities)
	}
	o.Linux.Namespaces = append(o.Linux.Namespaces, specs.LinuxNamespace{Type: specs.UserNamespace})
	o.Linux.UIDMappings = []specs.LinuxIDMapping{{HostID: u.first, Size: hostids.Size}}
	o.Linux.GIDMappings = slices.Clone(o.Linux.UIDMappings)
	maps.DeleteFunc(o.Linux.Sysctl, func(name, value string) bool {
		if ofIPC.MatchString(name) {
			u.sysctls[name] = value
		}
		return ofIPC.MatchString(name)
	})
	ownNetwork := slices.ContainsFunc(o.Linux.Namespaces, func(n specs.LinuxNamespace) bool { return n.Type == specs.NetworkNamespace })
	for i, m := range o.Mounts {
		switch {
		case m.Type == "sysfs" && !ownNetwork:
			// It shows the network's devices, so only the owner of the network may mount it.
			o.Mounts[i] = bindAsIs(from.sys(), m.Destination)
		case m.Type == "bind" && !within(m.Source, string(from)):
			kept, err := keptOptions(m.Source)
			if err != nil {
				return err
			}
			o.Mounts[i].Options = append(slices.Clone(m.Options), kept...)
		}
	}
	return nil
}

// keptOptions returns the options of the file system at a path that can't be removed in a user namespace. A
// mount there would fail without them.
func keptOptions(path string) (options []string, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return nil, fmt.Errorf("mount %q: %w", path, err)
	}
	for _, o := range []struct {
		flag int64
		name string
	}{{unix.ST_RDONLY, "ro"}, {unix.ST_NOSUID, "nosuid"}, {unix.ST_NODEV, "nodev"}, {unix.ST_NOEXEC, "noexec"}} {
		if st.Flags&o.flag != 0 {
			options = append(options, o.name)
		}
	}
	return options, nil
}

// adopt finishes the setup of a process that waits for its start, with the steps that the runtime can't do
// in a user namespace. It sets kernel parameters, and makes the process's user the owner of its output:
// many images open /dev/stdout by name.
func (u *users) adopt(pid uint32, p *specs.Process) error {
	for fd := 1; fd <= 2 && !p.Terminal; fd++ {
		pipe := fmt.Sprintf("/proc/%d/fd/%d", pid, fd)
		if err := os.Chown(pipe, int(u.host(p.User.UID)), int(u.host(p.User.GID))); err != nil {
			return fmt.Errorf("give the output to the container's user: %w", err)
		}
	}
	return setIPC(pid, u.first, u.sysctls)
}
