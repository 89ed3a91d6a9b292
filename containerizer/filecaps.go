package containerizer

import (
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/containerizer/imagescan"
	"mezzo/isolator"
)

// dockerOnlyCapabilities are in Docker's default set, but not in mezzo's.
var dockerOnlyCapabilities = []string{"CAP_AUDIT_WRITE", "CAP_MKNOD", "CAP_NET_RAW", "CAP_SETFCAP"}

// letProgramsStart lets the image's programs with file capabilities start if they do under Docker.
//
// The kernel refuses to execute such a program, ping for example, unless its capabilities are in the
// bounding set. So they are added to that set, and to no other. The program still doesn't get them:
// with no_new_privs, execve never enlarges the permitted set.
//
// Source: capabilities(7), "Safety checking for capability-dumb binaries"; prctl(2).
func letProgramsStart(p *specs.Process, programs []imagescan.Program, dropped []string) {
	if !p.NoNewPrivileges || p.Capabilities == nil || slices.Contains(dropped, isolator.AllCapabilities) {
		return
	}
	for _, name := range dockerOnlyCapabilities {
		wanted := slices.ContainsFunc(programs, func(p imagescan.Program) bool { return slices.Contains(p.Capabilities, name) })
		if wanted && !slices.Contains(dropped, name) && !slices.Contains(p.Capabilities.Bounding, name) {
			p.Capabilities.Bounding = append(p.Capabilities.Bounding, name)
		}
	}
}
