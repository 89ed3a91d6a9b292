package security

import (
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/pkg/cap"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/errs"
	"mezzo/isolator"
)

// defaultCapabilities are the capabilities of root in a container: enough for images that start
// as root, own their files, and then switch to another user.
//
// Docker's default has four more. No service needs them, and each was used in attacks:
// AUDIT_WRITE (writes to the host's audit log), MKNOD (device nodes), NET_RAW (forged packets on
// the host's network; ping works without) and SETFCAP (file capabilities, needed to build
// images).
func defaultCapabilities() []string {
	return []string{
		"CAP_CHOWN",
		"CAP_DAC_OVERRIDE",
		"CAP_FOWNER",
		"CAP_FSETID",
		"CAP_KILL",
		"CAP_NET_BIND_SERVICE",
		"CAP_SETGID",
		"CAP_SETPCAP",
		"CAP_SETUID",
		"CAP_SYS_CHROOT",
	}
}

// capabilities returns the container's capability sets. It starts with the default capabilities,
// removes the dropped ones and then includes the added ones. AllCapabilities changes the starting
// point: adding it starts with all of the agent's capabilities and ignores other additions, and
// dropping it starts with none. If both lists contain it, adding wins.
//
// The inheritable and ambient sets stay empty, so a program run by a non-root user has no
// capabilities unless it has file capabilities.
func capabilities(added, dropped []string) (*specs.LinuxCapabilities, error) {
	known := cap.Known()
	for _, c := range slices.Concat(added, dropped) {
		if c != isolator.AllCapabilities && !slices.Contains(known, c) {
			return nil, fmt.Errorf("unknown capability %q: expected a name such as CAP_NET_ADMIN: %w",
				c, errs.Invalid)
		}
	}
	caps := defaultCapabilities()
	if slices.Contains(added, isolator.AllCapabilities) {
		agentCaps, err := cap.Current() // the agent can't grant more than it has
		if err != nil {
			return nil, fmt.Errorf("capabilities of the agent: %w", err)
		}
		caps, added = agentCaps, nil
	} else if slices.Contains(dropped, isolator.AllCapabilities) {
		caps = nil
	}
	caps = slices.DeleteFunc(slices.Clone(caps), func(c string) bool { return slices.Contains(dropped, c) })
	caps = append(caps, added...)
	slices.Sort(caps)
	caps = slices.Compact(caps)
	return &specs.LinuxCapabilities{
		Bounding:  caps,
		Effective: slices.Clone(caps),
		Permitted: slices.Clone(caps),
	}, nil
}
