package containerizer

import (
	"path"
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/containerizer/imagescan"
	"mezzo/isolator"
)

// dockerOnlyCapabilities are in Docker's default set, but not in mezzo's.
var dockerOnlyCapabilities = []string{"CAP_AUDIT_WRITE", "CAP_MKNOD", "CAP_NET_RAW", "CAP_SETFCAP"}

// usesFileCapabilities reports whether p's user is not root, and its program has a file capability that p
// permits. The runtime must execute such a program itself. The user loses all capabilities by executing any
// other program, such as the init, and no_new_privs then keeps it from getting them back.
func usesFileCapabilities(p *specs.Process, programs []imagescan.Program) bool {
	if !isUnprivilegedUser(p) || p.Capabilities == nil {
		return false
	}
	permitted := func(name string) bool { return slices.Contains(p.Capabilities.Permitted, name) }
	return slices.ContainsFunc(programs, func(program imagescan.Program) bool {
		return program.Name == path.Base(p.Args[0]) && slices.ContainsFunc(program.Capabilities, permitted)
	})
}

// isUnprivilegedUser reports whether p is not root and can't gain privileges.
func isUnprivilegedUser(p *specs.Process) bool { return p.User.UID != 0 && p.NoNewPrivileges }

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
