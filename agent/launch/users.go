package launch

import (
	"slices"

	"mezzo/access"
	"mezzo/agent/workdir"
	v1 "mezzo/api/mesos/v1"
)

// tenantOf returns the name of a container's tenant. If the container has an image, the tenant
// selects the range of host user IDs for its user namespace. Containers with the same principal and
// role belong to one tenant. The name is empty if root in the container must be root on the host.
func tenantOf(p *Plan, f *v1.FrameworkInfo, role string) string {
	s := &p.Spec
	if s.Privileged || len(s.Devices) > 0 || slices.ContainsFunc(s.Capabilities, needsHostUsers) || p.docker != nil && p.docker.HostUsers {
		return ""
	}
	return role + " " + f.GetPrincipal() // unambiguous, because a role can't contain a space
}

// namespacedCapabilities lists the capabilities that are useful in a user namespace, but would be
// dangerous without one.
var namespacedCapabilities = []string{"CAP_DAC_READ_SEARCH", "CAP_SETFCAP", "CAP_SYS_ADMIN"}

// needsHostUsers reports whether a capability works only without a user namespace, because it
// concerns the whole machine or its network. That is every capability except the harmless ones that
// affect only the container, and namespacedCapabilities. Only tasks that are allowed host access get
// such a capability.
func needsHostUsers(capability string) bool {
	return !slices.Contains(access.ContainedCapabilities, capability) && !slices.Contains(namespacedCapabilities, capability)
}

// roleOf returns the role for which a task runs: that of its parent container (t.Role), or else that of
// its resources.
func roleOf(t Task) string {
	if t.Role != "" {
		return t.Role
	}
	return workdir.RoleOf(t.Info.GetResources())
}
