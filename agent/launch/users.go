package launch

import (
	"slices"

	"mezzo/access"
	"mezzo/agent/workdir"
	v1 "mezzo/api/mesos/v1"
)

// tenant returns the name of a container's tenant. Frameworks with the same principal and role are one
// tenant. The name is empty if root in the container must be root of the host.
func tenant(p *Plan, f *v1.FrameworkInfo, role string) string {
	s := &p.Spec
	if s.Privileged || len(s.Devices) > 0 || slices.ContainsFunc(s.Capabilities, ofHost) || p.docker != nil && p.docker.HostUsers {
		return ""
	}
	return role + " " + f.GetPrincipal() // a role has no space in it
}

// inNamespace has the capabilities that are useful in a user namespace, but would be dangerous without
// one.
var inNamespace = []string{"CAP_DAC_READ_SEARCH", "CAP_SETFCAP", "CAP_SYS_ADMIN"}

// ofHost reports whether a capability has no effect in a user namespace, because it is about the whole machine
// or its network. Only tasks that may have host access get one.
func ofHost(capability string) bool {
	return !slices.Contains(access.ContainedCapabilities, capability) && !slices.Contains(inNamespace, capability)
}

// roleOf returns the role for which a task runs.
func roleOf(t Task) string {
	if t.Role != "" {
		return t.Role
	}
	return workdir.RoleOf(t.Info.GetResources())
}
