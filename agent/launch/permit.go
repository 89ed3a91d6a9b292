package launch

import (
	"slices"
	"strings"

	"mezzo/access"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
)

// Permit is what tasks may ask for beyond the defaults.
type Permit struct {
	// Privileged permits settings that give a task the whole machine: docker's privileged, devices,
	// capabilities that reach out of a container, no filter of system calls.
	Privileged bool
	// Rlimits has the agent's own hard limits by name, such as RLIMIT_NOFILE. Tasks may raise theirs
	// up to these. A limit that is missing here has no bound.
	Rlimits map[string]uint64
	// Fixed says that the agent can't raise a limit above its own: it lacks
	// CAP_SYS_RESOURCE, as in most containers.
	Fixed bool
}

// needsPrivileged ends the errors about settings that need Permit.Privileged.
const needsPrivileged = "it gives a task the whole machine, so the agent must run with --allow_privileged"

// capabilities refuses capabilities that affect more than the container.
func (p Permit) capabilities(field string, names []string) error {
	for _, c := range names {
		if !p.Privileged && !slices.Contains(access.ContainedCapabilities, c) {
			return invalid("%s %s: %s", field, strings.TrimPrefix(c, "CAP_"), needsPrivileged)
		}
	}
	return nil
}

// bounded has the rlimits that a task may raise freely, because the container's limits on memory and
// CPU apply in any case.
var bounded = []string{
	"RLIMIT_AS", "RLIMIT_CORE", "RLIMIT_CPU", "RLIMIT_DATA", "RLIMIT_FSIZE", "RLIMIT_MEMLOCK", "RLIMIT_RSS", "RLIMIT_STACK",
}

// rlimit refuses a limit above the agent's own.
func (p Permit) rlimit(field string, l containerizer.Rlimit) error {
	most, known := p.Rlimits[l.Type]
	name := strings.TrimPrefix(l.Type, "RLIMIT_")
	switch {
	case !known || l.Hard <= most:
		return nil
	case p.Fixed:
		return invalid("%s: %s may be %d at most: the agent has this limit itself, and lacks the capability SYS_RESOURCE to raise it",
			field, strings.ToLower(name), most)
	case p.Privileged || slices.Contains(bounded, l.Type):
		return nil
	}
	return invalid("%s: %s may be %d at most, the agent's own hard limit: "+
		"raise that (systemd: Limit%s=), or run the agent with --allow_privileged",
		field, strings.ToLower(name), most, name)
}

// unlimited is RLIM_INFINITY.
const unlimited = ^uint64(0)

// rlimits returns the limits that a task asks for.
func rlimits(i *v1.RLimitInfo, p Permit) (all []containerizer.Rlimit, err error) {
	for _, r := range i.GetRlimits() {
		name := r.GetType().String()
		if _, known := v1.RLimitInfo_RLimit_Type_name[int32(r.GetType())]; !known || r.GetType() == v1.RLimitInfo_RLimit_UNKNOWN {
			return nil, invalid("container.rlimit_info: type %s is not known", name)
		}
		l := containerizer.Rlimit{Type: "RLIMIT_" + strings.TrimPrefix(name, "RLMT_"), Soft: unlimited, Hard: unlimited}
		if (r.Soft == nil) != (r.Hard == nil) {
			return nil, invalid("container.rlimit_info: %s needs both soft and hard, or neither for no limit", name)
		}
		if r.Soft != nil {
			l.Soft, l.Hard = r.GetSoft(), r.GetHard()
		}
		if l.Soft > l.Hard {
			return nil, invalid("container.rlimit_info: %s: soft %d is above hard %d", name, l.Soft, l.Hard)
		}
		if slices.ContainsFunc(all, func(o containerizer.Rlimit) bool { return o.Type == l.Type }) {
			return nil, invalid("container.rlimit_info: %s is listed twice", name)
		}
		if err := p.rlimit("container.rlimit_info", l); err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	return all, nil
}
