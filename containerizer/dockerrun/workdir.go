package dockerrun

import (
	"slices"
	"strings"
)

// InDirectory returns a command line that enters dir, and then runs argv there. It implements the option workdir for a process
// without an image. If the user can't enter dir, the command line prints why, and exits with 125.
//
// The OCI spec's own working directory is not safe on the host's files: the runtime creates a missing directory as root, and it
// also enters the directory as root, so the user would get past a parent that is closed to that user.
func InDirectory(dir string, argv []string) []string {
	prefix := []string{"/usr/bin/env", "--chdir", dir, "--"}
	// env would take such a program for a variable. Other programs get no shell, because a shell drops variables such as "a.b".
	if len(argv) > 0 && strings.Contains(argv[0], "=") {
		prefix = append(prefix, "/bin/sh", "-c", `exec "$0" "$@"`)
	}
	return slices.Concat(prefix, argv)
}
