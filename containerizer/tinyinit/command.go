package tinyinit

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"syscall"
)

// A container's PID 1 is the init that it was launched with, so a later release of the agent talks to
// this one. The arguments, Name and Suspend must therefore keep their meanings.
const (
	// Name is the name that the init gives its process once it is ready to receive signals.
	Name = "mezzo-init"
	// Suspend (SIGRTMAX) makes the init send SIGSTOP to the command. SIGSTOP itself would stop the init.
	Suspend = syscall.Signal(64)
)

// Args returns the init's arguments, without its own name, for running command in the environment
// env. lifeline is the path of the lifeline, or empty for PID 1.
func Args(lifeline string, command, env []string) []string {
	return slices.Concat([]string{lifeline}, Candidates(command[0], env), []string{""}, command)
}

// maxCandidateBytes bounds the total size of the result of Candidates.
const maxCandidateBytes = 256 << 10

// Candidates returns the paths at which the init looks for a program, in order: the name itself if
// it contains a slash, and otherwise the name in each directory of env's PATH.
func Candidates(name string, env []string) (paths []string) {
	if strings.Contains(name, "/") {
		return []string{name}
	}
	var dirs string
	for _, kv := range env {
		if value, ok := strings.CutPrefix(kv, "PATH="); ok {
			dirs = value
		}
	}
	size := 0
	for dir := range strings.SplitSeq(dirs, ":") {
		candidate := cmp.Or(dir, ".") + "/" + name
		size += len(candidate)
		if size > maxCandidateBytes {
			break
		}
		paths = append(paths, candidate)
	}
	return paths
}

// Well-known programs that expect to be PID 1. "init" is too common a name to match in any directory.
var (
	initPaths = []string{"/init", "/sbin/init", "/usr/sbin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd"}
	initNames = []string{
		"tini", "tini-static", "dumb-init", "docker-init", "catatonit", "my_init", "systemd", "s6-svscan", "runit", "runit-init", "openrc-init",
	}
)

// IsInit reports whether command starts a well-known init, which should be PID 1 itself.
func IsInit(command []string) bool {
	// An entry point script usually ends by executing its arguments, as in `entrypoint.sh /sbin/init`.
	if slices.Contains(initPaths, command[len(command)-1]) {
		return true
	}
	name := command[0]
	if script, ok := shellScript(command); ok {
		if words := strings.Fields(script); len(words) > 1 && words[0] == "exec" {
			name = words[1]
		}
	}
	return name == "init" || slices.Contains(initPaths, name) || slices.Contains(initNames, path.Base(name))
}

// shellScript returns the script of a command of the form `sh -c SCRIPT`.
func shellScript(command []string) (script string, ok bool) {
	if len(command) < 3 || command[1] != "-c" || !slices.Contains([]string{"sh", "bash"}, path.Base(command[0])) {
		return "", false
	}
	return command[2], true
}
