package launch

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/dockerrun"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/isolator"
)

// docker applies a DockerInfo, except for its image, to the plan. It returns the
// volumes that its parameters name, and the parsed parameters for dockerCommand.
func docker(p *Plan, c *v1.ContainerInfo) (*dockerrun.Options, []*v1.Volume, error) {
	d := c.GetDocker()
	ps := make([]dockerrun.Parameter, 0, len(d.GetParameters()))
	for _, parameter := range d.GetParameters() {
		ps = append(ps, dockerrun.Parameter{Key: parameter.GetKey(), Value: parameter.GetValue()})
	}
	o, err := dockerrun.Parse(ps)
	if err != nil {
		return nil, nil, fmt.Errorf("container.docker.parameters: %w", err)
	}
	if o.NoNetwork, err = isolated(d, o.Network); err != nil {
		return nil, nil, err
	}
	if driver := d.GetVolumeDriver(); driver != "" && driver != "local" {
		return nil, nil, unsupported("container.docker.volume_driver %.40q is not supported, only local", driver)
	}
	if d.GetPrivileged() {
		o.Privileged = true
	}
	if err := dockerPermitted(p.permit, o); err != nil {
		return nil, nil, err
	}
	if err := amounts(&p.Spec.Limits, o, p.permit); err != nil {
		return nil, nil, fmt.Errorf("container.docker.parameters: %w", err)
	}
	p.Spec.Settings = o.Settings
	p.Spec.AlwaysPull = d.GetForcePullImage() || o.AlwaysPull
	p.Spec.WorkingDir, p.Spec.Hostname, p.Spec.StopSignal = o.WorkingDir, o.Hostname, o.StopSignal
	p.StopTimeout = o.StopTimeout
	for name, text := range o.Labels {
		p.Spec.Labels[name] = text
	}
	if o.Terminal {
		w := defaultWindow
		p.Spec.TTY = &w
	}
	if o.Stdin && !o.Terminal && c.GetTtyInfo() == nil {
		return nil, nil, unsupported("container.docker.parameters: --interactive: input is typed into a terminal: " +
			"add tty=true, or container.tty_info")
	}
	return o, dockerVolumes(o.Volumes), nil
}

// isolated reports whether a container has only the loopback device. Containers that ask for a bridge
// get the host's network, which works if all ports that they map have the same number inside and
// outside.
func isolated(d *v1.ContainerInfo_DockerInfo, named string) (bool, error) {
	mode := d.GetNetwork()
	switch named {
	case "host":
		mode = v1.ContainerInfo_DockerInfo_HOST
	case "none":
		mode = v1.ContainerInfo_DockerInfo_NONE
	}
	const fix = "tasks are on the host's network: ask for the network HOST, and let the program listen on a port that the task was given"
	switch mode {
	case v1.ContainerInfo_DockerInfo_NONE:
		if len(d.GetPortMappings()) > 0 {
			return false, invalid("container.docker.port_mappings: there are none with the network NONE")
		}
		return true, nil
	case v1.ContainerInfo_DockerInfo_USER:
		return false, unsupported("container.docker.network USER: there are no networks by name, %s", fix)
	case v1.ContainerInfo_DockerInfo_BRIDGE:
		if len(d.GetPortMappings()) == 0 {
			return false, unsupported("container.docker.network BRIDGE without port_mappings: there is no bridge that keeps others out, %s", fix)
		}
	case v1.ContainerInfo_DockerInfo_HOST:
	}
	for i, m := range d.GetPortMappings() {
		if m.GetHostPort() != m.GetContainerPort() {
			return false, unsupported("container.docker.port_mappings[%d]: port %d of the host can't lead to port %d of the container, %s",
				i, m.GetHostPort(), m.GetContainerPort(), fix)
		}
	}
	return false, nil
}

// dockerPermitted refuses options that give a task the whole machine, unless the agent permits them,
// and limits above the agent's own.
func dockerPermitted(p Permit, o *dockerrun.Options) error {
	const field = "container.docker.parameters: "
	if !p.Privileged {
		switch {
		case o.Privileged:
			return invalid("container.docker.privileged: %s", needsPrivileged)
		case len(o.Devices) > 0:
			return invalid(field+"--device %s: %s", o.Devices[0].Source, needsPrivileged)
		case o.Unconfined:
			return invalid(field+"--security-opt seccomp=unconfined: %s", needsPrivileged)
		case o.HostUsers:
			return invalid(field+"--userns host: %s", needsPrivileged)
		}
	}
	for _, l := range o.Rlimits {
		if err := p.rlimit(field+"--ulimit", l); err != nil {
			return err
		}
	}
	for name := range o.Sysctls {
		if strings.HasPrefix(name, "net.") && !o.NoNetwork {
			return invalid(field+"--sysctl %.60s affects the whole machine, whose network the task uses: "+
				"set it there, or ask for the network NONE", name)
		}
	}
	return p.capabilities(field+"--cap-add", o.AddedCapabilities)
}

// defaultPids is the isolators' default for the number of processes.
const defaultPids = 4096

// amounts lowers the task's limits. Options can't raise them: only resources and limits can, for which
// the master accounts.
func amounts(l *isolator.Limits, o *dockerrun.Options, p Permit) error {
	lower := func(option string, value int64, limit *int64, unit string) error {
		if value == 0 {
			return nil
		}
		if *limit != isolator.Unlimited && value > *limit {
			return invalid("--%s: %d %s are more than the task's %d: ask for more by its resources or limits", option, value, unit, *limit)
		}
		*limit = value
		return nil
	}
	shares := o.CPUShares * 1000 / 1024
	for _, err := range []error{
		lower("memory", o.MemoryBytes, &l.MemLimitBytes, "bytes"),
		lower("memory-reservation", o.ReservationBytes, &l.MemRequestBytes, "bytes"),
		lower("cpus", o.CPUMilli, &l.CPULimitMilli, "thousandths of a CPU"),
		lower("cpu-shares", shares, &l.CPURequestMilli, "thousandths of a CPU"),
	} {
		if err != nil {
			return err
		}
	}
	if l.MemLimitBytes != isolator.Unlimited {
		l.MemRequestBytes = min(l.MemRequestBytes, l.MemLimitBytes)
	}
	if l.CPULimitMilli != isolator.Unlimited {
		l.CPURequestMilli = min(l.CPURequestMilli, l.CPULimitMilli)
	}
	if o.Pids > defaultPids || o.Pids < 0 {
		if !p.Privileged {
			return invalid("--pids-limit %d: more than %d processes can bring the machine down, so the agent must run with --allow_privileged",
				o.Pids, defaultPids)
		}
	}
	l.PidsLimit = o.Pids
	return swap(l, o.MemorySwapBytes, p)
}

// swap sets the task's swap. As in docker, total is memory and swap together.
func swap(l *isolator.Limits, total int64, p Permit) error {
	extra := total - l.MemLimitBytes
	switch {
	case total == 0 || l.MemLimitBytes == isolator.Unlimited:
		return nil
	case total == dockerrun.Unlimited:
		extra = isolator.Unlimited
	case extra < 0:
		return invalid("--memory-swap: %d bytes are less than the task's memory, %d, which it includes", total, l.MemLimitBytes)
	}
	if (extra < 0 || extra > l.MemLimitBytes) && !p.Privileged {
		return invalid("--memory-swap: more swap than memory, %d bytes, slows the machine down for all, "+
			"so the agent must run with --allow_privileged", l.MemLimitBytes)
	}
	l.SwapLimitBytes = extra
	return nil
}

// dockerVolumes converts volumes of docker's options to those of the Mesos API.
func dockerVolumes(vs []dockerrun.Volume) (all []*v1.Volume) {
	for i, v := range vs {
		out := &v1.Volume{ContainerPath: &v.Target, Mode: v1.Volume_RW.Enum()}
		if v.ReadOnly {
			out.Mode = v1.Volume_RO.Enum()
		}
		switch {
		case v.HostPath != "":
			out.HostPath = &v.HostPath
		case v.Name != "":
			out.Source = &v1.Volume_Source{Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: &v1.Volume_Source_DockerVolume{Name: &v.Name}}
			if v.NoCopy {
				out.Source.DockerVolume.DriverOptions = &v1.Parameters{Parameter: []*v1.Parameter{{Key: proto.String(noCopy), Value: proto.String("")}}}
			}
		default:
			out.HostPath = proto.String(fmt.Sprintf("docker-volumes/%d", i)) // relative to the sandbox
		}
		all = append(all, out)
	}
	return all
}

// noCopy is the only driver option of named volumes.
const noCopy = "nocopy"

// named returns the mount of a named volume: a directory of the agent that outlives the task.
func named(p *Plan, m containerizer.Mount, v *v1.Volume_Source_DockerVolume) (_ containerizer.Mount, err error) {
	if d := v.GetDriver(); d != "" && d != "local" {
		return m, unsupported("source.docker_volume.driver %.40q is not supported, only local", d)
	}
	m.Make, m.Fill = true, true
	for _, o := range v.GetDriverOptions().GetParameter() {
		if o.GetKey() != noCopy {
			return m, unsupported("source.docker_volume.driver_options: %.40q is not supported", o.GetKey())
		}
		m.Fill = false
	}
	if strings.HasPrefix(v.GetName(), "/") { // for docker this is a path
		m.Make, m.Fill = false, false
		m.Source, err = absolute("source.docker_volume.name", v.GetName())
		return m, err
	}
	if err := dockerrun.CheckVolumeName(v.GetName()); err != nil {
		return m, fmt.Errorf("source.docker_volume.name: %w", err)
	}
	if p.NamedDir == "" {
		return m, unsupported("source.docker_volume: only tasks and executors can have named volumes")
	}
	if !slices.Contains(p.Named, v.GetName()) {
		p.Named = append(p.Named, v.GetName())
	}
	m.Source = NamedPath(p.NamedDir, v.GetName())
	return m, nil
}

// NamedVolumes returns the names of the named volumes that a container uses.
func NamedVolumes(c *v1.ContainerInfo) (names []string) {
	var ps []dockerrun.Parameter
	for _, parameter := range c.GetDocker().GetParameters() {
		ps = append(ps, dockerrun.Parameter{Key: parameter.GetKey(), Value: parameter.GetValue()})
	}
	vs := c.GetVolumes()
	if o, err := dockerrun.Parse(ps); err == nil { // else it was never launched
		vs = append(vs[:len(vs):len(vs)], dockerVolumes(o.Volumes)...)
	}
	for _, v := range vs {
		if name := v.GetSource().GetDockerVolume().GetName(); name != "" && !strings.HasPrefix(name, "/") {
			names = append(names, name)
		}
	}
	return names
}

// NamedPath returns where the data of a named volume is, below its owner's directory.
func NamedPath(owner, name string) string { return owner + "/" + name + "/data" }

// dockerCommand applies docker's options about the command to the spec.
func dockerCommand(s *containerizer.Spec, o *dockerrun.Options, c *v1.CommandInfo) error {
	if s.User == "" {
		s.User = o.User
	}
	for _, kv := range o.Env {
		name, _, _ := strings.Cut(kv, "=")
		if names(c, name) {
			continue
		}
		s.Env = slices.DeleteFunc(s.Env, func(had string) bool { return strings.HasPrefix(had, name+"=") })
		s.Env = append(s.Env, kv)
	}
	switch {
	case o.Entrypoint == nil:
	case s.Shell:
		return invalid("container.docker.parameters: --entrypoint: command.shell is true, and the shell is the entry point")
	case *o.Entrypoint != "":
		s.Value, s.Args = *o.Entrypoint, append([]string{*o.Entrypoint}, s.Args...)
	case len(s.Args) == 0:
		return invalid("container.docker.parameters: --entrypoint is empty, and there is no command")
	default:
		s.Value = s.Args[0]
	}
	return nil
}

// KillPolicy returns the task with the grace period of its docker options, unless the task sets one
// itself.
func (p Plan) KillPolicy(i *v1.TaskInfo) *v1.TaskInfo {
	if p.StopTimeout == nil || i.GetKillPolicy().GetGracePeriod() != nil {
		return i
	}
	i = proto.CloneOf(i)
	i.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(int64(*p.StopTimeout / time.Nanosecond))}}
	return i
}
