package launch

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/agent/workdir"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/shares"
	"mezzo/containerizer"
	"mezzo/containerizer/dockerrun"
)

// addVolumes adds a mount to the plan for each volume of a ContainerInfo.
func (p *Plan) addVolumes(vs []*v1.Volume) error {
	for i, v := range vs {
		if isBundle(v) {
			if err := p.addBundle(v); err != nil {
				return fmt.Errorf("container.volumes[%d] at %q: %w", i, v.GetContainerPath(), err)
			}
			continue
		}
		m, err := p.volumeMount(v)
		if err != nil {
			return fmt.Errorf("container.volumes[%d] at %q: %w", i, v.GetContainerPath(), err)
		}
		if p.hasMountAt(m.Target) {
			return invalid("container.volumes[%d]: duplicate mount point %q", i, v.GetContainerPath())
		}
		p.Spec.Mounts = append(p.Spec.Mounts, m)
	}
	return nil
}

// volumeMount validates a volume and returns its mount. For a named volume or a directory in
// the group's sandbox, it records in p what must be created.
func (p *Plan) volumeMount(v *v1.Volume) (m containerizer.Mount, err error) {
	s := &p.Spec
	m.ReadOnly = v.GetMode() == v1.Volume_RO
	if m.Target, err = volumeTarget(s, v.GetContainerPath()); err != nil {
		return m, err
	}
	if src := v.GetSource(); src.GetType() == v1.Volume_Source_SECRET && v.HostPath == nil {
		m.Secret, m.ReadOnly = true, true
		m.Content, err = secretValue(src.GetSecret(), p.secrets)
		return m, err
	}
	if src := v.GetSource(); src.GetType() == v1.Volume_Source_SANDBOX_PATH &&
		src.GetSandboxPath().GetType() == v1.Volume_Source_SandboxPath_PARENT {
		return p.parentMount(m, src.GetSandboxPath().GetPath())
	}
	if src := v.GetSource(); src.GetType() == v1.Volume_Source_DOCKER_VOLUME && v.HostPath == nil && shares.IsVolume(src.GetDockerVolume()) {
		share, err := shares.Of(src.GetDockerVolume())
		m.Share = &share
		return m, err
	}
	if src := v.GetSource(); src.GetType() == v1.Volume_Source_DOCKER_VOLUME && v.HostPath == nil {
		m, err = p.namedVolumeMount(m, src.GetDockerVolume())
		return m, err
	}
	host, inSandbox, err := volumeSource(v)
	if err != nil {
		return m, err
	}
	if inSandbox == "" {
		m.Source = host
		return m, nil
	}
	m.Source = filepath.Join(s.Sandbox, inSandbox)
	m.CopyFromImage = p.docker != nil && slices.ContainsFunc(p.docker.Volumes, func(o dockerrun.Volume) bool {
		return o.Target == v.GetContainerPath() && !o.NoCopy // docker fills an anonymous volume like a named one
	})
	return m, nil
}

// maxParentDepth bounds the directories that the agent creates for one volume in a group's sandbox.
const maxParentDepth = 16

// parentMount completes m for a volume that is a directory in the sandbox of the task's group, and records in p that the
// directory must be created. dir may have several elements, as in Marathon's "volumes/NAME".
func (p *Plan) parentMount(m containerizer.Mount, dir string) (containerizer.Mount, error) {
	if p.groupSandbox == "" {
		return m, unsupported("source.sandbox_path.type PARENT: the task has no parent")
	}
	dir, err := cleanRelative("source.sandbox_path.path", dir)
	if err != nil {
		return m, err
	}
	m.Source = filepath.Join(p.groupSandbox, dir)
	top, _, isDeep := strings.Cut(dir, "/")
	switch {
	case top == workdir.Tasks:
		// This directory holds the sandboxes of the group's tasks. A task could replace one with a
		// symlink, which the agent would follow as root.
		return m, invalid("source.sandbox_path.path %q contains the sandboxes of the group: choose another name", top)
	case isDeep && redirect(m, m.Source, p.groupMounts)[0].Persistent:
		return m, nil // resolveAliases replaces the source
	case strings.Count(dir, "/") >= maxParentDepth:
		return m, invalid("source.sandbox_path.path has more than %d elements: choose a shorter path", maxParentDepth)
	}
	p.ParentDirs = append(p.ParentDirs, dir)
	return m, nil
}

// addPrivateTmp mounts a directory of the sandbox at /tmp, unless the container has an image or a
// volume at /tmp. Many programs name their temporary files after their process ID. Each container
// numbers its processes separately, so those names would collide in the host's /tmp. See
// docs/design/containers.md#tasks-without-an-image.
func (p *Plan) addPrivateTmp() {
	const tmp = "/tmp"
	if p.Spec.Image != "" || p.hasMountAt(tmp) {
		return
	}
	// It is the first mount, because others may be below it.
	p.Spec.Mounts = slices.Insert(p.Spec.Mounts, 0, containerizer.Mount{Source: filepath.Join(p.Spec.Sandbox, workdir.Tmp), Target: tmp})
	p.Dirs = append(p.Dirs, workdir.Tmp)
}

// volumeSource returns where a volume's data is: at a path of the host, or in a directory of the sandbox.
func volumeSource(v *v1.Volume) (host, inSandbox string, err error) {
	src := v.GetSource()
	switch {
	case v.GetImage() != nil:
		return "", "", unsupported("volumes from images are not supported, only from bundles (bundle://…)")
	case src == nil && v.HostPath == nil:
		return "", "", invalid("neither host_path nor source is set")
	case src != nil && v.HostPath != nil:
		return "", "", invalid("both host_path and source are set")
	case src == nil && !path.IsAbs(v.GetHostPath()):
		// As in Mesos, a relative host_path is below the sandbox.
		inSandbox, err = cleanRelative("host_path", v.GetHostPath())
		return "", inSandbox, err
	case src == nil:
		host, err = cleanAbsolute("host_path", v.GetHostPath())
		return host, "", err
	}
	switch src.GetType() {
	case v1.Volume_Source_HOST_PATH:
		if src.GetHostPath().GetMountPropagation().GetMode() != v1.MountPropagation_UNKNOWN {
			return "", "", unsupported("source.host_path.mount_propagation is not supported")
		}
		host, err = cleanAbsolute("source.host_path.path", src.GetHostPath().GetPath())
		return host, "", err
	case v1.Volume_Source_SANDBOX_PATH:
		inSandbox, err = cleanRelative("source.sandbox_path.path", src.GetSandboxPath().GetPath())
		return "", inSandbox, err
	default:
		return "", "", unsupported("source.type %s is not supported", src.GetType())
	}
}

// volumeTarget returns the mount point for container_path p. A relative path is below the sandbox.
func volumeTarget(s *containerizer.Spec, p string) (string, error) {
	if !path.IsAbs(p) {
		rel, err := cleanRelative("container_path", p)
		return path.Join(sandboxInContainer(s), rel), err
	}
	abs, err := cleanAbsolute("container_path", p)
	if err != nil {
		return "", err
	}
	for _, kernel := range []string{"/dev", "/proc", "/sys"} {
		if abs == "/" || abs == kernel || strings.HasPrefix(abs, kernel+"/") {
			return "", invalid("container_path %q must not be / or in /dev, /proc or /sys", p)
		}
	}
	return abs, nil
}

// cleanAbsolute returns the cleaned path p. It fails unless p is absolute and contains no "..".
func cleanAbsolute(field, p string) (string, error) {
	if !path.IsAbs(p) || strings.ContainsRune(p, 0) || hasDotDot(p) {
		return "", invalid("%s %q must be an absolute path without ..", field, p)
	}
	return path.Clean(p), nil
}

// cleanRelative returns the cleaned path p. It fails unless p is relative and strictly below its
// base directory. The check is lexical, so it does not detect symlinks.
func cleanRelative(field, p string) (string, error) {
	c := path.Clean(p)
	if p == "" || path.IsAbs(p) || c == "." || strings.ContainsRune(p, 0) || hasDotDot(p) {
		return "", invalid("%s %q must be a path below the sandbox", field, p)
	}
	return c, nil
}

func hasDotDot(p string) bool {
	for part := range strings.SplitSeq(p, "/") {
		if part == ".." {
			return true
		}
	}
	return false
}

// volumesOf returns the volumes of a container. If a DOCKER container names a volume driver, a host_path
// such as "mysql" is the name of a volume, unless one of the persistent volumes is mounted there.
//
// Source: mesos docker/docker.cpp, RunOptions::create.
func volumesOf(c *v1.ContainerInfo, persistent []Volume) []*v1.Volume {
	all := slices.Clone(c.GetVolumes())
	if !isDocker(c) || c.GetDocker().GetVolumeDriver() == "" {
		return all
	}
	for i, v := range all {
		isAlias := slices.ContainsFunc(persistent, func(p Volume) bool { return overlap(path.Clean(p.Container), v.GetHostPath()) })
		if v.Source == nil && !isAlias && dockerrun.CheckVolumeName(v.GetHostPath()) == nil {
			all[i] = &v1.Volume{ContainerPath: v.ContainerPath, Mode: v.Mode, Source: &v1.Volume_Source{
				Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: &v1.Volume_Source_DockerVolume{Name: v.HostPath},
			}}
		}
	}
	return all
}
