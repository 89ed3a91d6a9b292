package agent

import (
	"slices"

	"github.com/containerd/containerd/v2/pkg/cap"
	"golang.org/x/sys/unix"

	"mezzo/agent/launch"
)

// rlimitNumbers maps the names of the rlimits that tasks may set to their setrlimit(2) constants.
var rlimitNumbers = map[string]int{
	"RLIMIT_AS": unix.RLIMIT_AS, "RLIMIT_CORE": unix.RLIMIT_CORE, "RLIMIT_CPU": unix.RLIMIT_CPU, "RLIMIT_DATA": unix.RLIMIT_DATA,
	"RLIMIT_FSIZE": unix.RLIMIT_FSIZE, "RLIMIT_LOCKS": unix.RLIMIT_LOCKS, "RLIMIT_MEMLOCK": unix.RLIMIT_MEMLOCK,
	"RLIMIT_MSGQUEUE": unix.RLIMIT_MSGQUEUE, "RLIMIT_NICE": unix.RLIMIT_NICE, "RLIMIT_NOFILE": unix.RLIMIT_NOFILE,
	"RLIMIT_NPROC": unix.RLIMIT_NPROC, "RLIMIT_RSS": unix.RLIMIT_RSS, "RLIMIT_RTPRIO": unix.RLIMIT_RTPRIO,
	"RLIMIT_RTTIME": unix.RLIMIT_RTTIME, "RLIMIT_SIGPENDING": unix.RLIMIT_SIGPENDING, "RLIMIT_STACK": unix.RLIMIT_STACK,
}

// permitOf returns the privileges and rlimits that tasks may request on this agent. It records the
// agent's own hard limits, and whether the agent lacks the capability to exceed them.
func permitOf(c Config, cpus int) launch.Permit {
	p := launch.Permit{Privileged: c.AllowPrivileged, Devices: c.Devices, SharedPaths: c.SharedPaths, Rlimits: make(map[string]uint64)}
	p.CPUs = cpus
	if capabilities, err := cap.Current(); err == nil {
		p.CannotRaiseRlimits = !slices.Contains(capabilities, "CAP_SYS_RESOURCE")
	}
	for name, number := range rlimitNumbers {
		var limit unix.Rlimit
		if err := unix.Getrlimit(number, &limit); err == nil {
			p.Rlimits[name] = limit.Max
		}
	}
	return p
}
