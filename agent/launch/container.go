package launch

import (
	"fmt"
	"strings"

	v1 "mezzo/api/mesos/v1"
)

// maxHostname is the maximum length of a host name on Linux (sethostname(2)).
const maxHostname = 64

func checkHostname(name string) error {
	if len(name) > maxHostname || strings.ContainsAny(name, "/\x00") {
		return invalid("container.hostname %q is not a valid host name", name)
	}
	return nil
}

// applyContainer validates a ContainerInfo and applies it to the plan: image, host name, terminal,
// capabilities, seccomp, rlimits and volumes. If c is nil, the command runs on the host's file
// system.
func (p *Plan) applyContainer(c *v1.ContainerInfo) error {
	if c == nil {
		return nil
	}
	var optionVolumes []*v1.Volume // volumes from docker parameters such as --volume
	switch c.GetType() {
	case v1.ContainerInfo_MESOS:
		if err := checkMesos(c); err != nil {
			return err
		}
		p.Spec.AlwaysPull = !c.GetMesos().GetImage().GetCached()
	case v1.ContainerInfo_DOCKER:
		if c.GetDocker().GetImage() == "" {
			return invalid("container.docker.image is missing")
		}
		var err error
		if p.docker, optionVolumes, err = p.applyDocker(c); err != nil {
			return err
		}
	default:
		return invalid("container.type %s is not known", c.GetType())
	}
	if err := checkUnsupported(c); err != nil {
		return err
	}
	p.Spec.Image = imageOf(c)
	// DockerInfo has no field for a login, so this one applies to both types.
	if login := c.GetMesos().GetImage().GetDocker().GetConfig(); login != nil {
		var err error
		if p.Spec.ImageLogin, err = secretValue(login, p.secrets); err != nil {
			return fmt.Errorf("container.mesos.image.docker.config: %w", err)
		}
	}
	if c.GetHostname() != "" {
		p.Spec.Hostname = c.GetHostname()
	}
	if err := checkHostname(p.Spec.Hostname); err != nil {
		return err
	}
	if c.GetTtyInfo() != nil {
		w, err := Window(c.GetTtyInfo())
		if err != nil {
			return err
		}
		p.Spec.TTY = &w
	}
	requested, err := requestedCapabilities(c.GetLinuxInfo())
	if err != nil {
		return err
	}
	if err := p.permit.checkCapabilities("container.linux_info: capability", requested, p.network); err != nil {
		return err
	}
	p.Spec.Capabilities = requested
	if p.docker != nil { // a DOCKER container can also request capabilities with --cap-add
		p.Spec.Capabilities = append(requested, p.docker.AddedCapabilities...)
	}
	if err := p.applySeccomp(c.GetLinuxInfo().GetSeccomp()); err != nil {
		return err
	}
	limits, err := parseRlimits(c.GetRlimitInfo(), p.permit)
	if err != nil {
		return err
	}
	if len(limits) > 0 {
		p.Spec.Rlimits = limits
	}
	if mib := c.GetLinuxInfo().GetShmSize(); mib > 0 {
		p.Spec.ShmBytes = int64(mib) << 20
	}
	return p.addVolumes(append(volumesOf(c, p.Volumes), optionVolumes...))
}

// HasImage reports whether a container has a root file system of its own.
func HasImage(c *v1.ContainerInfo) bool { return imageOf(c) != "" }

// imageOf returns the reference of the container's image; empty if it has none.
func imageOf(c *v1.ContainerInfo) string {
	if isDocker(c) {
		return c.GetDocker().GetImage()
	}
	return c.GetMesos().GetImage().GetDocker().GetName()
}

func isDocker(c *v1.ContainerInfo) bool {
	return c != nil && c.GetType() == v1.ContainerInfo_DOCKER
}

// checkMesos validates the image of a container of type MESOS.
func checkMesos(c *v1.ContainerInfo) error {
	switch img := c.GetMesos().GetImage(); {
	case img == nil && c.GetDocker().GetImage() != "":
		return invalid("container.docker names an image, and container.type is MESOS: set it to DOCKER, or name the image in container.mesos")
	case img == nil:
		return nil
	case img.GetType() != v1.Image_DOCKER:
		return unsupported("container.mesos.image.type %s: only DOCKER is supported", img.GetType())
	case img.GetDocker().GetName() == "":
		return invalid("container.mesos.image.docker.name is missing")
	case img.GetDocker().GetCredential() != nil:
		return unsupported("container.mesos.image.docker.credential: use the secret docker.config instead")
	}
	return nil
}

// checkUnsupported rejects Linux settings that mezzo supports for neither container type.
func checkUnsupported(c *v1.ContainerInfo) error {
	switch l := c.GetLinuxInfo(); {
	case l.GetSharePidNamespace():
		return unsupported("container.linux_info.share_pid_namespace: each task has its own")
	case l.GetIpcMode() == v1.LinuxInfo_SHARE_PARENT:
		return unsupported("container.linux_info.ipc_mode SHARE_PARENT: the task has no parent")
	case l.GetBoundingCapabilities() != nil:
		return unsupported("container.linux_info.bounding_capabilities: use effective_capabilities instead")
	}
	return nil
}

// applySeccomp selects the seccomp profile. A task can only name a profile, which the agent's
// operator must have installed, or ask to run unconfined.
func (p *Plan) applySeccomp(s *v1.SeccompInfo) error {
	const field = "container.linux_info.seccomp"
	switch {
	case s.GetUnconfined() && s.ProfileName != nil:
		return invalid(field + ": both unconfined and profile_name are set")
	case s.GetUnconfined() && !p.permit.Privileged:
		return invalid(field+".unconfined: %s", needsPrivileged)
	case s.GetUnconfined():
		p.Spec.Unconfined = true
	case s.GetProfileName() != "":
		p.Spec.Seccomp = s.GetProfileName()
	}
	return nil
}

// requestedCapabilities returns the capabilities that a task requests in addition to the defaults.
func requestedCapabilities(l *v1.LinuxInfo) ([]string, error) {
	requested := l.GetEffectiveCapabilities()
	if requested == nil {
		requested = l.GetCapabilityInfo() // the deprecated field, which older clients set
	}
	var names []string
	for _, c := range requested.GetCapabilities() {
		if _, known := v1.CapabilityInfo_Capability_name[int32(c)]; !known || c == v1.CapabilityInfo_UNKNOWN {
			return nil, invalid("container.linux_info: capability %s is not known", c)
		}
		names = append(names, "CAP_"+c.String())
	}
	return names, nil
}
