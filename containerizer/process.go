package containerizer

import (
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// defaultPath is PATH unless the image or the Spec sets it.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// defaultTerm is the terminal's type unless the caller sets TERM. Nearly all terminals understand
// it.
const defaultTerm = "xterm"

// argv returns the container's command line. s.Value is a shell command if s.Shell is set, and
// otherwise the program. Without either, the image's ENTRYPOINT and CMD apply.
func argv(s *Spec, c *ocispec.ImageConfig) ([]string, error) {
	switch {
	case s.Shell:
		return []string{"/bin/sh", "-c", s.Value}, nil
	case s.Value != "" && len(s.Args) > 0:
		// Mesos passes Args[0] as argv[0]. An OCI runtime can't set argv[0] separately from the
		// executable, so Args[0] is dropped.
		return append([]string{s.Value}, s.Args[1:]...), nil
	case s.Value != "":
		return []string{s.Value}, nil
	}
	// ENTRYPOINT is the program and CMD its arguments, which Spec.Args replaces. Without an
	// ENTRYPOINT, Mesos keeps the first word of CMD as the program, and Docker doesn't.
	program, programArgs := c.Entrypoint, c.Cmd
	if slices.Equal(program, []string{""}) { // how a Dockerfile clears the entry point of its base image
		program = nil
	}
	if len(program) == 0 && len(programArgs) > 0 && !s.Docker {
		program, programArgs = programArgs[:1], programArgs[1:]
	}
	if len(s.Args) > 0 {
		programArgs = s.Args
	}
	args := slices.Concat(program, programArgs)
	if len(args) == 0 || len(program) == 0 && !s.Docker {
		return nil, invalid("no command is given, and image %s has neither ENTRYPOINT nor CMD", s.Image)
	}
	for _, a := range args {
		if strings.ContainsRune(a, 0) {
			return nil, invalid("image %s: argument %q must not contain a NUL byte", s.Image, a)
		}
	}
	return args, nil
}

// environ returns the container's environment. From lowest to highest precedence, the variables come
// from the defaults, Spec.BaseEnv, the image and Spec.Env.
func environ(s *Spec, c *ocispec.ImageConfig, home string) []string {
	var env []string
	indexByKey := make(map[string]int)
	defaults := []string{"PATH=" + defaultPath, "HOME=" + home}
	if s.TTY != nil {
		defaults = append(defaults, "TERM="+defaultTerm)
	}
	ofImage := slices.DeleteFunc(slices.Clone(c.Env), func(kv string) bool {
		key, _, _ := strings.Cut(kv, "=")
		return slices.Contains(s.UnsetEnv, key)
	})
	for _, list := range [][]string{defaults, s.BaseEnv, ofImage, s.Env} {
		for _, kv := range list {
			key, _, ok := strings.Cut(kv, "=")
			if !ok || key == "" || strings.ContainsRune(kv, 0) {
				continue // malformed entry in the image; the Spec's variables were validated earlier
			}
			if i, seen := indexByKey[key]; seen {
				env[i] = kv
				continue
			}
			indexByKey[key] = len(env)
			env = append(env, kv)
		}
	}
	return env
}

// workingDir returns the directory in which the process starts.
func workingDir(s *Spec, c *ocispec.ImageConfig) (string, error) {
	switch {
	case s.WorkingDir != "":
		return s.WorkingDir, nil
	case s.Image == "":
		return s.Sandbox, nil // the sandbox's path on the host
	case c.WorkingDir != "":
		return c.WorkingDir, checkWorkingDir(c.WorkingDir)
	case s.DefaultWorkingDir != "":
		return s.DefaultWorkingDir, checkWorkingDir(s.DefaultWorkingDir)
	case s.Docker:
		return "/", nil
	}
	return SandboxPath, nil // where the sandbox is mounted in the container
}
