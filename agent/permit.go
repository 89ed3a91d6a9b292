package agent

import (
	"slices"

	"github.com/containerd/containerd/v2/pkg/cap"
	"golang.org/x/sys/unix"

	"mezzo/agent/launch"
)

// rlimitNumbers are the limits of setrlimit(2) that tasks may name.
var rlimitNumbers = map[string]int{
	"RLIMIT_AS": unix.RLIMIT_AS, "RLIMIT_CORE": unix.RLIMIT_CORE, "RLIMIT_CPU": unix.RLIMIT_CPU, "RLIMIT_DATA": unix.RLIMIT_DATA,
	"RLIMIT_FSIZE": unix.RLIMIT_FSIZE, "RLIMIT_LOCKS": unix.RLIMIT_LOCKS, "RLIMIT_MEMLOCK": unix.RLIMIT_MEMLOCK,
	"RLIMIT_MSGQUEUE": unix.RLIMIT_MSGQUEUE, "RLIMIT_NICE": unix.RLIMIT_NICE, "RLIMIT_NOFILE": unix.RLIMIT_NOFILE,
	"RLIMIT_NPROC": unix.RLIMIT_NPROC, "RLIMIT_RSS": unix.RLIMIT_RSS, "RLIMIT_RTPRIO": unix.RLIMIT_RTPRIO,
	"RLIMIT_RTTIME": unix.RLIMIT_RTTIME, "RLIMIT_SIGPENDING": unix.RLIMIT_SIGPENDING, "RLIMIT_STACK": unix.RLIMIT_STACK,
}

// container permitOf returns what tasks may ask for, given the configuration and the agent's own limits.
func permitOf(c Config) launch.Permit {
	p := launch.Permit{Privileged: c.AllowPrivileged, Rlimits: make(map[string]uint64)}
	if own, err := cap.Current(); err == nil {
		p.Fixed = !slices.Contains(own, "CAP_SYS_RESOURCE")
	}
	for name, number := range rlimitNumbers {
		var own unix.Rlimit
		if err := unix.Getrlimit(number, &own); err == nil {
			p.Rlimits[name] = own.Max
		}
	}
	return p
}
